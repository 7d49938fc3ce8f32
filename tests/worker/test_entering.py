"""
`async with Worker(queue)` raises for a wrong configuration, and does not wait for the database.
"""

import asyncio
import os
import socket
import sys

import pytest
from sqlalchemy import create_engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from sqlqueue import NotConfigured, OptionError, Queue, RegistrationError, Worker
from tests.support.workers import Gate


def with_async_handler(url):
    queue = Queue(create_engine(url))

    @queue.job(name="handle")
    async def handle(session: AsyncSession): ...

    return queue


def with_isolated_job(url):
    queue = Queue(url)
    queue.job(name="handle", isolated=True)(lambda: None)
    return queue


@pytest.mark.parametrize(
    ("make", "error", "words"),
    [
        (lambda url: Queue(), NotConfigured, "has no database"),
        (lambda url: Queue(url, imports=["no_such_module"]), Exception, "no_such_module"),
        (with_async_handler, NotConfigured, "AsyncEngine"),
        (with_isolated_job, RegistrationError, "global variable") if os.name == "posix" else (with_isolated_job, OptionError, "POSIX"),
        (lambda url: Queue(create_async_engine("postgresql+asyncpg://", async_creator=lambda: None)), NotConfigured, "cannot copy"),
    ],
    ids=["no database", "import", "no async engine", "isolation", "creator"],
)
async def test_a_wrong_configuration_raises_on_entry(tmp_path, caplog, make, error, words):
    worker = Worker(make(f"sqlite:///{tmp_path}/queue.db"))
    with pytest.raises(error, match=words):
        async with worker:
            pytest.fail("the application has started")
    assert worker.status.startswith("stopped: ")
    assert "the worker has stopped" not in caplog.text


async def test_entry_does_not_wait_for_the_tables(tmp_path):
    with Queue(f"sqlite:///{tmp_path}/queue.db") as queue:
        async with Worker(queue) as worker:
            assert worker.status.startswith(("starting", "no database"))


async def test_entry_does_not_wait_for_a_silent_server():
    with socket.create_server(("127.0.0.1", 0)) as server:
        engine = create_async_engine(f"postgresql+asyncpg://shop@127.0.0.1:{server.getsockname()[1]}/shop")
        async with Worker(Queue(engine)) as worker:
            assert worker.status == "starting"
            server.close()


async def test_an_entry_that_is_cancelled_leaves_no_worker(tmp_path, monkeypatch):
    # The worker is held in an import. If it finished its checks first, the entry might complete without waiting at all.
    gate = Gate()
    monkeypatch.setitem(sys.modules, "import_gate", gate)
    (tmp_path / "slow_jobs.py").write_text("import sys; sys.modules['import_gate'].pass_through()")
    monkeypatch.syspath_prepend(tmp_path)
    with Queue(f"sqlite:///{tmp_path}/queue.db") as queue, queue.begin() as session:
        queue.metadata.create_all(session.connection())  # or the worker may miss them before it is stopped, and say so in its status
    with Queue(f"sqlite:///{tmp_path}/queue.db", imports=["slow_jobs"]) as queue:
        worker = Worker(queue)
        entering = asyncio.create_task(worker.__aenter__())
        await asyncio.to_thread(gate.await_arrivals)
        entering.cancel()
        gate.open()
        with pytest.raises(asyncio.CancelledError):
            await entering
        assert worker.status == "stopped"
    del sys.modules["slow_jobs"]
