"""
A worker that cannot do its work says so, and one that can is not held back by an earlier slowness or by the application's listeners.
"""

from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue
from tests.support.cli import done, run
from tests.support.failover import WRITE, demote, work_off_without_delays
from tests.support.internals import own_database
from tests.support.network import Network
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

pytestmark = pytest.mark.sampled

SERVERS = pytest.mark.databases("postgresql", "mysql", "mariadb")


def test_a_worker_that_cannot_settle_is_not_healthy_although_it_claims(queue, database, caplog):
    """N3 in the log and in the commands."""
    queue.job(name="note")(lambda: None)
    push(queue, "note")

    def refuse(connection, cursor, statement, *_):
        if "DELETE" in statement and "sqlqueue_jobs" in statement:
            raise sa.exc.TimeoutError("no connection")

    with SteppedWorker(queue) as worker:
        sa.event.listen(own_database(queue).engine, "before_cursor_execute", refuse)
        worker.advance(1)
        worker.stalled |= {"steering", "scheduling", "maintenance"}
        for seconds in range(5, 65, 5):
            worker.now += 5
            worker.advance(0.2)
            if seconds == 30:
                assert done("health", "--url", database.url) == "healthy\n"
        worker.services.outages.check()
        result = run("health", "--url", database.url)
        assert (result.exit_code, "it cannot settle" in result.output) == (1, True)
        assert "it cannot settle" in run("doctor", "--url", database.url).output
        assert "it cannot settle" in done("workers", "--url", database.url)
        assert "the worker is not healthy: it cannot settle" in caplog.text
        assert queue.workers()[0].alive
        sa.event.remove(own_database(queue).engine, "before_cursor_execute", refuse)
        worker.advance(0.2)
        worker.maintain(13)
        assert done("health", "--url", database.url) == "healthy\n"


def test_the_answers_of_other_threads_do_not_hide_a_wait(queue):
    with SteppedWorker(queue) as worker:
        outages = worker.services.outages
        with outages.asking("settle"):
            worker.now += 46
            worker.step("claimer")
            worker.maintain(13)
            assert outages.trouble == queue.workers()[0].trouble == "it cannot settle: the database does not answer"
        assert outages.trouble is None


@pytest.mark.integration
@pytest.mark.parametrize("options", [{}, {"fair_by": "tenant"}], ids=["plain", "fair"])
@pytest.mark.parametrize("slowness", [1, 20])
def test_after_slow_answers_a_job_that_was_due_yesterday_starts_within_seconds(queue, slowness, options):
    """N2: a pause that follows from a measured duration is bounded."""
    runs = []
    queue.job(name="note")(lambda: runs.append(1))

    def delay(*_):
        worker.now += slowness

    with SteppedWorker(queue) as worker:
        worker.stalled |= {"steering", "scheduling", "heartbeat", "maintenance"}
        push(queue, "note", **options)
        worker.advance(1)
        sa.event.listen(own_database(queue).engine, "after_cursor_execute", delay)
        worker.advance(75 * slowness)
        sa.event.remove(own_database(queue).engine, "after_cursor_execute", delay)
        worker.advance(0.5)
        push(queue, "note", available_at=datetime.now(UTC) - timedelta(days=1), **options)
        worker.run_until(lambda: len(runs) == 2, within=8)


@pytest.fixture(params=["the driver's", "its own"])
def errors_replaced(request):
    """The application's listener for all engines. Returns the errors that it has seen."""
    seen = []

    def replace(context):
        seen.append(context.original_exception)
        raise context.original_exception if request.param == "the driver's" else LookupError("the database")

    sa.event.listen(sa.Engine, "handle_error", replace)
    yield seen
    sa.event.remove(sa.Engine, "handle_error", replace)


@SERVERS
@pytest.mark.parametrize("source", [str, sa.create_engine], ids=["url", "engine"])
def test_a_worker_outlasts_an_outage_although_a_listener_replaces_errors(queue, database, errors_replaced, source):
    with Network(database.url) as network, Queue(source(network.url)) as far, SteppedWorker(far) as worker:
        worker.advance(1)
        network.close()
        worker.advance(1.2)
        assert "cannot be reached" in worker.services.outages.trouble
    assert errors_replaced


@SERVERS
def test_a_job_that_gets_no_connection_uses_no_attempt_although_a_listener_replaces_errors(queue, database, errors_replaced):
    with Network(database.url) as network:
        engine = sa.create_engine(network.url)
    with Queue(database.url, session_factory=lambda: Session(engine)) as far:

        @far.job(name="pay", max_attempts=1, backoff=Fixed(0))
        def pay(context: JobContext, session: Session): ...

        queue.job(name="pay", max_attempts=1)(lambda: None)
        (id,) = push(queue, "pay")
        with SteppedWorker(far) as worker:
            worker.run_until(worker.counts.total)
    assert (queue.get(id).attempts, queue.failed.count(), bool(errors_replaced)) == (0, 0, True)


@SERVERS
def test_a_failover_uses_no_attempt_although_a_listener_replaces_errors(queue, engine, observer, errors_replaced):
    demote(engine)

    @queue.job(name="note", max_attempts=1)
    def note(session: Session):
        session.execute(WRITE)

    with observer.execution_options(isolation_level="READ COMMITTED").begin() as connection:
        note.push(connection)
    work_off_without_delays(queue, observer)
    assert (queue.failed.count(), bool(errors_replaced)) == (0, True)
