"""
A proxy with its own cancel keys looks like a transaction pooler. If it keeps sessions, a worker listens through it on request.
"""

from __future__ import annotations

from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.internals import own_database
from tests.support.network import Network
from tests.support.pgbouncer import state_left
from tests.support.servers import find_pgbouncer, needed, pooler_before
from tests.support.waking import Runs, asleep, from_elsewhere

pytestmark = pytest.mark.databases("postgresql")


@pytest.fixture(params=["stand-in", "PgBouncer in session mode"])
def proxied(request, queue, database):
    with ExitStack() as stack:
        if request.param == "stand-in":
            url = stack.enter_context(Network(database.url, own_cancel_key=True)).url
        else:
            needed(find_pgbouncer(), "pgbouncer", database.name)
            url = stack.enter_context(pooler_before(database, {"pool_mode": "session"})).pool_of(2).url
        yield stack.enter_context(Queue(url))


def test_a_worker_polls_and_names_the_option_with_which_pushes_wake_it(proxied, engine, caplog):
    caplog.set_level("INFO", "sqlqueue")
    runs = Runs(proxied)
    with asleep(proxied):
        assert "--force-listen" in caplog.text
    with asleep(proxied, force_listen=True) as worker:
        from_elsewhere(engine, proxied)
        runs.await_wakeups(worker)


@pytest.mark.parametrize("proxied", ["stand-in"], indirect=True)
def test_a_claim_on_the_listening_connection_has_the_settings_of_any_other(proxied, engine):
    """It runs in autocommit, so it does not get those that go with each transaction behind a pooler."""
    runs, seen = Runs(proxied), set()

    def look(connection, *_):
        if connection.get_execution_options().get("isolation_level") == "AUTOCOMMIT":
            seen.add(connection.connection.cursor().execute("SHOW enable_seqscan").fetchone())

    with asleep(proxied, force_listen=True) as worker:
        sa.event.listen(own_database(proxied).engine, "before_cursor_execute", look)
        from_elsewhere(engine, proxied)
        runs.await_wakeups(worker)
    assert seen == {("off",)}


@pytest.mark.parametrize("round_robin", ["0", "1"])
def test_the_request_leaves_nothing_in_the_sessions_of_a_transaction_pooler(queue, database, engine, caplog, round_robin):
    needed(find_pgbouncer(), "pgbouncer", database.name)
    with pooler_before(database, {"pool_mode": "transaction", "server_round_robin": round_robin}) as pooler:
        two = pooler.pool_of(2)
        other = sa.create_engine(two.url, poolclass=sa.NullPool)
        with other.connect() as first, other.connect() as second:  # starts both sessions
            first.execute(sa.select(1)), second.execute(sa.select(1))
        before = state_left(two) | {"session": None}
        with Queue(two.url) as pooled:
            runs = Runs(pooled)
            with asleep(pooled, force_listen=True) as worker:
                assert "shares the server's sessions" in caplog.text
                from_elsewhere(engine, pooled)
                worker.run_until(lambda: runs.count, within=1)
        assert [state_left(two) | {"session": None} for _ in range(2)] == [before, before]
