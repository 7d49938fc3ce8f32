"""
What differs on Windows. `nox -s windows` runs this under Wine.
"""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
import urllib.request
from contextlib import contextmanager

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_sessionmaker, create_async_engine

from sqlqueue import JobContext, NotConfigured, Queue, Worker
from tests.support.cli_process import environment
from tests.support.internals import quote_for_shell
from tests.support.workers import PATIENCE, eventually

pytestmark = [pytest.mark.skipif(sys.platform != "win32", reason="needs Windows"), pytest.mark.windows, pytest.mark.integration]
on_postgresql = pytest.mark.databases("postgresql")
on_sqlite = pytest.mark.databases("sqlite")


def with_factory(url, wrap):
    return Queue(url, session_factory=wrap(async_sessionmaker(create_async_engine(url, poolclass=sa.NullPool))))


ON_PSYCOPG = {
    "url": Queue,
    "engine": lambda url: Queue(create_async_engine(url, poolclass=sa.NullPool)),
    "sessionmaker": lambda url: with_factory(url, lambda maker: maker),
    "function": lambda url: with_factory(url, lambda maker: lambda: maker()),
    "shards": lambda url: Queue(shards={"eu": url}),
}


async def start_a_program():
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", "")
    await process.wait()


@on_postgresql
@pytest.mark.parametrize("kind", [AsyncSession, AsyncConnection])
@pytest.mark.parametrize("way", ON_PSYCOPG)
def test_a_handler_gets_an_async_session_on_psycopg(queue, database, way, kind):
    async def handle(session):
        await session.execute(sa.text("SELECT 1"))

    handle.__annotations__["session"] = kind
    queue.job(name="handle")(lambda: None).enqueue_now()
    with ON_PSYCOPG[way](database.url) as own:
        own.job(name="handle")(handle)
        worker = Worker(own, max_jobs=1)
        worker.run()
    assert worker.summary.counts == {"done": 1}


@on_postgresql
@pytest.mark.parametrize("way", ON_PSYCOPG)
def test_a_drain_chooses_the_loop_as_a_worker_does(queue, database, way):
    queue.job(name="handle")(lambda: None).enqueue_now()
    with ON_PSYCOPG[way](database.url) as own:

        @own.job(name="handle")
        async def handle(session: AsyncSession): ...

        own.drain().assert_all_done()


@on_postgresql
@pytest.mark.parametrize("make", [Queue, lambda url: Queue(create_async_engine(url.replace("psycopg", "asyncpg"), poolclass=sa.NullPool))])
def test_without_async_psycopg_a_handler_can_start_a_program(queue, database, make):
    with make(database.url) as own:
        own.job(name="start")(start_a_program).enqueue_now()
        own.drain().assert_all_done()


@on_postgresql
@pytest.mark.parametrize("loop", ["ProactorEventLoop", "SelectorEventLoop"])
def test_the_application_s_proactor_loop_is_refused_with_the_remedy(queue, database, loop):
    async def serve():
        async with Worker(own):
            assert await asyncio.to_thread(own.wait_empty, PATIENCE)

    with ON_PSYCOPG["engine"](database.url) as own, asyncio.Runner(loop_factory=getattr(asyncio, loop)) as runner:

        @own.job(name="handle")
        async def handle(session: AsyncSession): ...

        handle.enqueue_now()
        if loop == "SelectorEventLoop":
            runner.run(serve())
        else:
            with pytest.raises(NotConfigured, match=r"loop_factory=asyncio\.SelectorEventLoop"):
                runner.run(serve())


@on_postgresql
@pytest.mark.parametrize("way", ["url", "engine"])
def test_a_step_that_cannot_get_its_session_fails_with_the_remedy(queue, database, way):
    async def write(session: AsyncSession): ...

    with ON_PSYCOPG[way](database.url) as own:

        @own.job(name="handle", max_attempts=1)
        async def handle(context: JobContext):
            await context.step_async("write", write)

        handle.enqueue_now()
        worker = Worker(own, max_jobs=1)
        worker.run()
    assert worker.summary.counts == {"done" if way == "engine" else "failed": 1}
    assert way == "engine" or "give the queue an AsyncEngine" in queue.failed.list()[0].error_message


@on_sqlite
@pytest.mark.parametrize(("mebibytes", "reason"), [(1, "max memory"), (100_000, "empty")])
def test_the_limit_for_memory_applies(queue, mebibytes, reason):
    job = queue.job(name="job")(lambda: None)
    for _ in range(3):
        job.enqueue_now()
    worker = Worker(queue, max_memory=mebibytes, stop_when_empty=True)
    worker.run()
    assert worker.summary.reason.startswith(reason)


def test_a_schedule_can_have_a_time_zone():
    queue = Queue()
    queue.schedule("nightly", "0 3 * * *", queue.job(name="job")(lambda: None).bind(), timezone="Europe/Berlin")
    installed = subprocess.check_output([sys.executable, "-c", "from importlib.metadata import *; print(requires('sqlqueue-outbox'))"])
    assert b"tzdata" in installed  # other packages of the tests bring it too


@contextmanager
def running(folder, line, **variables):
    options = {"cwd": folder, "env": environment() | variables, "text": True, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-m", *line.split()], **options) as process:
        try:
            yield process
        finally:
            process.kill()


def await_line(process, pattern):
    return next(found for line in process.stderr if (found := re.search(pattern, line)))


APPLICATION = """
import os
from prometheus_client import Gauge
from sqlqueue import Queue

queue = Queue(os.environ["DATABASE_URL"])
Gauge("shop_open", "", multiprocess_mode="livesum").set(1)

@queue.job(name="speak", max_attempts=1)
def speak():
    print("hello", flush=True)
"""


@on_sqlite
def test_a_scrape_of_metrics_in_files_ends_no_process(queue, database, tmp_path):
    (tmp_path / "shop.py").write_text(APPLICATION)
    variables = {"DATABASE_URL": database.url, "PROMETHEUS_MULTIPROC_DIR": str(tmp_path)}
    subprocess.run([sys.executable, "shop.py"], cwd=tmp_path, env=os.environ | variables, check=True)  # its gauge has ended
    with running(tmp_path, "sqlqueue work -A shop --metrics-port 0", **variables) as worker:
        port = await_line(worker, r"on port (\d+)")[1]
        await_line(worker, "at once")
        for _ in range(2):
            with urllib.request.urlopen(f"http://127.0.0.1:{port}", timeout=PATIENCE) as answer:
                assert b"shop_open 1.0" in answer.read()
        queue.restart_workers()
        await_line(worker, r"stopped \(restart\)")


@on_sqlite
def test_a_handler_can_print_after_the_reader_has_gone(queue, database, tmp_path):
    (tmp_path / "shop.py").write_text(APPLICATION)
    with running(tmp_path, "sqlqueue work -A shop --max-jobs 1", DATABASE_URL=database.url) as worker:
        await_line(worker, "at once")
        worker.stdout.close()
        queue.job(name="speak")(lambda: None).enqueue_now()
        assert ": 1 done" in worker.stderr.read()
        assert worker.wait(PATIENCE) == 0


CELERY = """
import os
from celery import Celery
from sqlqueue import Queue
from sqlqueue.celery import attach

app = Celery("shop")
attach(app, Queue(os.environ["DATABASE_URL"]))

@app.task(name="touch")
def touch():
    open("touched", "w").close()
"""


@on_sqlite
@pytest.mark.parametrize("pool", ["solo", "threads"])
def test_celery_s_default_pool_is_refused_and_the_named_ones_work(queue, database, tmp_path, pool):
    (tmp_path / "shop.py").write_text(CELERY)
    with running(tmp_path, "celery -A shop worker", DATABASE_URL=database.url) as worker:
        assert f"-P {pool}" in "".join(worker.communicate(timeout=PATIENCE))
    with running(tmp_path, "celery -A shop call touch", DATABASE_URL=database.url) as sender:
        sender.communicate(timeout=PATIENCE)
    with running(tmp_path, f"celery -A shop worker -P {pool}", DATABASE_URL=database.url):
        eventually((tmp_path / "touched").exists)


@on_sqlite
@pytest.mark.parametrize("option", ["--processes 2", "--reload", "--isolated"])
def test_child_processes_are_refused(queue, database, tmp_path, option):
    (tmp_path / "shop.py").write_text(APPLICATION)
    with running(tmp_path, f"sqlqueue work -A shop {option}", DATABASE_URL=database.url) as worker:
        assert "need a POSIX system" in worker.communicate(timeout=PATIENCE)[1]
        assert worker.returncode == 2


@on_sqlite
@pytest.mark.parametrize("text", ["$OS", "%OS%", "*", "~"])
def test_arguments_are_not_expanded(queue, database, tmp_path, text):
    command = [sys.executable, "-m", "sqlqueue", "signal", text, "1", "--url", database.url]
    subprocess.run(command, cwd=tmp_path, env=environment() | {"OS": "Windows_NT"}, check=True)
    assert [signal.key for signal in queue.untaken_signals()] == [text]


@pytest.mark.parametrize(
    "word", ["plain", "", "two words", '{"id": 7}', "C:\\My Projects\\", 'a\\"b', "shop:create()", "a&b", "it's", "100%", 'a"b&echo x', '"']
)
def test_a_quoted_word_reaches_the_program_unchanged(word):
    line = f'"{sys.executable}" -c "import sys; print(ascii(sys.argv[1:]))" {quote_for_shell(word)}'
    assert subprocess.check_output(line, shell=True, text=True).strip() == ascii([word])
