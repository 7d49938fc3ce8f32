"""
The connections of an isolated job's process.
"""

import pytest

from tests.support.accounts import account  # noqa: F401  # a fixture
from tests.support.workers import eventually, failures, jobs

pytestmark = [pytest.mark.databases("postgresql", "mysql", "mariadb"), pytest.mark.slow]

JOBS = """
import time
from pathlib import Path
from sqlalchemy import event
from sqlalchemy.engine import Engine
from sqlalchemy.orm import Session
from sqlqueue import JobContext, Queue
from tests.support.internals import pools

queue, errors = Queue(), []
pools.MAX_IDLE = 1.5

@queue.job(name="write", isolated=True)
def write(session: Session):
    queue.paused()

def note(context):
    errors.append(context)
    if len(errors) > 5:  # more than a transaction tries by itself
        Path("refused").touch()

@queue.job(name="long", isolated=True)
def long(context: JobContext):
    event.listen(Engine, "handle_error", note)
    Path("started").touch(exist_ok=False)
    while not Path("go").exists():
        time.sleep(0.01)
    context.checkpoint(1)
"""


@pytest.fixture
def program(host, account):  # noqa: F811
    (host.folder / "jobs.py").write_text(JOBS)
    return host.work(f"--app jobs:queue --url {account.url}")


def test_an_idle_child_closes_its_connections(host, program, account, queue, observer):  # noqa: F811
    host.push("write", {})
    eventually(lambda: not jobs(observer, queue))
    eventually(lambda: len(account.sessions()) <= (2 if account.administrator.postgresql else 1))
    assert program.stop() == 0


def test_a_checkpoint_waits_for_a_connection(host, program, account, queue, observer):  # noqa: F811
    host.push("long", {}, max_attempts=1)
    eventually((host.folder / "started").exists)
    with account.full():
        (host.folder / "go").touch()
        eventually((host.folder / "refused").exists)
    eventually(lambda: not jobs(observer, queue))
    assert not failures(observer, queue)
    assert program.stop() == 0
