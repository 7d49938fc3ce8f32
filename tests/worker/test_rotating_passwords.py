"""
A login that has worked fails for a while, because a password has changed or the service that issues tokens is down.
"""

from contextlib import suppress

import pytest
import sqlalchemy as sa

from sqlqueue import UnusableDatabase, Worker
from tests.support.accounts import account
from tests.support.internals import outage_clock
from tests.support.workers import PATIENCE, Gate, eventually, push, run_beside

__all__ = ["account"]  # a fixture

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")
faults = pytest.mark.parametrize("fault", ["stale token", "error"])


class Vault:
    """Gives an engine its passwords."""

    def __init__(self, account):
        self.fault = None
        self.failures = 0
        self._account = account
        self.engine = sa.create_engine(sa.make_url(account.url).set(password="unused"))
        account.exit.callback(self.engine.dispose)
        sa.event.listen(self.engine, "do_connect", self._give_password)

    def fail(self, fault):
        self.fault = fault
        administrator = self._account.administrator
        for session in self._account.sessions():
            with suppress(sa.exc.DBAPIError):
                administrator.run(f"SELECT pg_terminate_backend({session})" if administrator.postgresql else f"KILL {session}")

    def _give_password(self, dialect, record, arguments, options):
        self.failures += self.fault is not None
        if self.fault == "error":
            raise RuntimeError("the vault is sealed")
        options["password"] = "stale" if self.fault else "plain"


@pytest.fixture
def vault(account):
    return Vault(account)


@faults
def test_a_worker_and_its_running_job_outlast_it(account, vault, queue, fault):
    gate = Gate()
    rotating = account.queue(vault.engine)
    rotating.job(name="report", max_attempts=1)(gate.pass_through)
    push(rotating, "report")
    worker = Worker(rotating, poll_max=0.05)
    ended = run_beside(worker)
    gate.await_arrivals()
    vault.fail(fault)
    eventually(lambda: (vault.failures > 3 and worker.status.startswith("no database")) or ended.done())
    gate.open()
    failures = vault.failures
    eventually(lambda: vault.failures > failures + 3 or ended.done())
    vault.fault = None
    assert queue.wait_empty(PATIENCE)
    worker.stop()
    assert (ended.result(PATIENCE), worker.summary.counts["done"]) == (0, 1)


@faults
def test_a_worker_gives_up_after_five_minutes(account, vault, monkeypatch, fault):
    skipped = outage_clock(monkeypatch)
    worker = Worker(account.queue(vault.engine), poll_max=0.05)
    ended = run_beside(worker)
    eventually(lambda: worker.status == "running")
    vault.fail(fault)
    eventually(lambda: skipped.append(10) or ended.done())
    with pytest.raises(UnusableDatabase, match="no statement has succeeded for"):
        ended.result()


@pytest.mark.parametrize(("fault", "error"), [("stale token", UnusableDatabase), ("error", RuntimeError)])
def test_a_login_that_has_never_worked_ends_the_worker_at_once(account, vault, fault, error):
    vault.fault = fault
    with pytest.raises(error, match=r"denied access|sealed"):
        Worker(account.queue(vault.engine)).run()
    assert vault.failures == 1
