"""
`sqlqueue work` as a real process, under real signals.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from sqlalchemy import Engine, select

from sqlqueue import Queue
from tests.support.cli_process import Process, environment, program
from tests.support.internals import tables_of
from tests.support.servers import Database
from tests.support.workers import PATIENCE

SHOP = """
    import time
    from pathlib import Path

    from sqlqueue import Queue

    queue = Queue()
    here = Path(__file__).parent

    @queue.job(name="note")
    def note(text: str) -> None:
        with open(here / "notes", "a") as file:
            file.write(text + chr(10))

    @queue.job(name="bad", max_attempts=1)
    def bad(secret: str) -> None:
        raise ValueError("escape" + chr(27) + chr(10) + "second line")

    @queue.job(name="slow")
    def slow() -> None:
        (here / "started").touch()
        while not (here / "go").exists():
            time.sleep(0.05)
        (here / "finished").touch()

    @queue.job(name="heavy", queue="heavy")
    def heavy() -> None: ...
"""

IMPORT_TIME = """
    import time
    from pathlib import Path

    try:
        Path("importing").touch()
        time.sleep(3600)
    except BaseException:
        time.sleep(3600)
"""

LOGGED = """
    import logging.config

    from shop import queue

    formatters = {"mine": {"format": "mine %(levelname)s %(message)s"}}
    handlers = {"mine": {"class": "logging.StreamHandler", "formatter": "mine"}}
    loggers = {OWN}
    logging.config.dictConfig(
        {"version": 1, "formatters": formatters, "handlers": handlers, "loggers": loggers, "root": {"handlers": ["mine"]}}
    )
"""
OWN_LOGGER = '"sqlqueue": {"handlers": ["mine"], "level": "INFO", "propagate": False}'


def wait_for(condition: Callable[[], bool]) -> None:
    until = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < until, "waited in vain"
        time.sleep(0.02)


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., Process]]:
    """Start the program in the test's directory, where the shop is."""
    (tmp_path / "shop.py").write_text(textwrap.dedent(SHOP))
    processes: list[Process] = []

    def start(*arguments: str) -> Process:
        processes.append(Process(tmp_path, *arguments))
        return processes[-1]

    yield start
    for started in processes:
        if started.process.poll() is None:
            started.process.kill()
            started.process.communicate()


def push(queue: Queue, engine: Engine, *names: str, **payload: object) -> None:
    with engine.begin() as connection:
        for name in names:
            queue.push_named(connection, name, payload, max_attempts=1 if name == "bad" else 5)


def test_a_worker_drains_its_queue_and_stops(
    start: Callable[..., Process], database: Database, engine: Engine, queue: Queue, tmp_path: Path
) -> None:
    push(queue, engine, *["note"] * 20, text="hello")
    push(queue, engine, "bad", secret="s3cret-value")
    code, lines = start("work", "--app", "shop:queue", "--url", database.url, "--stop-when-empty", "--verbose").wait()
    assert code == 0
    assert (tmp_path / "notes").read_text() == "hello\n" * 20
    assert queue.stats() == []
    assert re.fullmatch(
        r"\d\d:\d\d:\d\d sqlqueue [\d.]+: \w+ [\d.]+ \(.+\), \d+ registered jobs, all queues, 10 at once, worker [^ ;]+", lines[0]
    )
    assert sum(" done " in line for line in lines[:-1]) == 20
    (failure,) = [line for line in lines if " failed " in line and " bad" in line]
    assert r"ValueError: escape\x1b" in failure
    assert re.search(r" stopped \(empty\) after [\d.]+ s: 20 done, 1 failed$", lines[-1])
    assert "s3cret" not in "".join(lines)


@pytest.mark.any_database
@pytest.mark.integration
def test_a_running_job_finishes_after_the_first_signal(
    start: Callable[..., Process], database: Database, engine: Engine, queue: Queue, tmp_path: Path
) -> None:
    push(queue, engine, "slow")
    worker = start("work", "--app", "shop:queue", "--url", database.url)
    wait_for((tmp_path / "started").exists)
    worker.send(signal.SIGTERM)
    worker.await_words("no more jobs are taken")
    (tmp_path / "go").touch()
    code, lines = worker.wait()
    assert code == 0
    assert (tmp_path / "finished").exists()
    assert queue.stats() == []
    assert "stopped (SIGTERM)" in lines[-1]


@pytest.mark.any_database
@pytest.mark.integration
def test_a_second_signal_hands_the_running_job_back(
    start: Callable[..., Process], database: Database, engine: Engine, queue: Queue, tmp_path: Path
) -> None:
    push(queue, engine, "slow")
    worker = start("work", "--app", "shop:queue", "--url", database.url)
    wait_for((tmp_path / "started").exists)
    worker.send(signal.SIGTERM)
    worker.await_words("no more jobs are taken")  # two pending signals would be delivered as one
    worker.send(signal.SIGINT)
    code, _ = worker.wait()
    assert code == 1
    assert not (tmp_path / "finished").exists()
    (row,) = queue.stats()
    assert (row.delayed, row.reserved, row.total) == (1, 0, 1)
    jobs = tables_of(queue).jobs
    with engine.connect() as connection:
        assert connection.execute(select(jobs.c.attempts)).scalar_one() == 0


@pytest.mark.integration
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_during_a_slow_import_ends_the_process_at_once(
    start: Callable[..., Process], tmp_path: Path, number: signal.Signals
) -> None:
    (tmp_path / "slow_app.py").write_text(textwrap.dedent(IMPORT_TIME))
    worker = start("work", "--app", "slow_app:queue")
    wait_for((tmp_path / "importing").exists)
    worker.send(number)
    code, lines = worker.wait()
    assert (code, lines) == (0, [f"stopped ({number.name})"])


@pytest.mark.parametrize(("command", "expected"), [("work", 0), ("status", 128 + signal.SIGINT)])
def test_ctrl_c_while_the_program_itself_is_loaded_prints_no_traceback(tmp_path: Path, command: str, expected: int) -> None:
    (tmp_path / "click.py").write_text(textwrap.dedent(IMPORT_TIME))  # as on a slow disk
    code = "import sys; sys.path.insert(0, ''); from sqlqueue.__main__ import main; main()"
    process = subprocess.Popen([sys.executable, "-c", code, command], cwd=tmp_path, env=environment(), stderr=subprocess.PIPE, text=True)
    wait_for((tmp_path / "importing").exists)
    process.send_signal(signal.SIGINT)
    assert process.communicate(timeout=20)[1] == ("stopped (SIGINT)\n" if command == "work" else "")
    assert process.returncode == expected


CAN_BE_FIRST = shutil.which("unshare") is not None and os.name == "posix" and os.geteuid() == 0
needs_container = pytest.mark.skipif(not CAN_BE_FIRST, reason="needs root and unshare, to be the first process of a container")


@contextmanager
def first_process(directory: Path, *arguments: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """The program as the first process of a container: what started that, which ends as it does, and its process id out here."""
    command = ["unshare", "--pid", "--fork", "--kill-child", *program(), *arguments]
    with (directory / "log").open("wb") as log:
        outer = subprocess.Popen(command, cwd=directory, env=environment(), stderr=log)
    try:
        children = Path(f"/proc/{outer.pid}/task/{outer.pid}/children")
        wait_for(lambda: children.read_text() != "")
        first = int(children.read_text())
        # Before Python itself runs our first line nothing can be done: wait until it has set its handler.
        wait_for(lambda: _handles(first, signal.SIGTERM))
        yield outer, first
    finally:
        outer.kill()
        outer.wait()


@pytest.mark.integration
@needs_container
@pytest.mark.parametrize("delay", [0.0, 0.1, 0.3, 0.6])
def test_the_first_process_of_a_container_hears_a_signal_while_it_still_loads(tmp_path: Path, delay: float) -> None:
    (tmp_path / "slow_app.py").write_text(textwrap.dedent(IMPORT_TIME))
    with first_process(tmp_path, "work", "--app", "slow_app:queue") as (outer, first):
        time.sleep(delay)
        os.kill(first, signal.SIGTERM)
        assert outer.wait(timeout=PATIENCE) == 0


@pytest.mark.integration
@needs_container
@pytest.mark.databases("sqlite")
def test_the_first_process_of_a_container_finishes_its_job_when_it_is_told_to_stop(
    start: Callable[..., Process], database: Database, engine: Engine, queue: Queue, tmp_path: Path
) -> None:
    push(queue, engine, "slow")
    push(queue, engine, "note", text="too late")
    with first_process(tmp_path, "work", "--app", "shop:queue", "--url", database.url, "--concurrency", "1") as (outer, first):
        wait_for((tmp_path / "started").exists)
        os.kill(first, signal.SIGTERM)
        wait_for(lambda: b"no more jobs are taken" in (tmp_path / "log").read_bytes())
        (tmp_path / "go").touch()
        assert outer.wait(timeout=PATIENCE) == 0
    assert (tmp_path / "finished").exists()
    assert not (tmp_path / "notes").exists()
    (row,) = queue.stats()
    assert (row.pending, row.reserved, row.total) == (1, 0, 1)


def _handles(process: int, number: int) -> bool:
    caught = re.search(r"SigCgt:\s+(\w+)", Path(f"/proc/{process}/status").read_text())
    return caught is not None and bool(int(caught[1], 16) >> (number - 1) & 1)


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_a_job_that_never_ends_does_not_outlive_a_second_signal(
    start: Callable[..., Process], database: Database, engine: Engine, queue: Queue, tmp_path: Path
) -> None:
    # A pool's threads keep a process from ending, and this one waits for ever.
    (tmp_path / "stuck.py").write_text(
        textwrap.dedent("""
            import threading
            from concurrent.futures import ThreadPoolExecutor
            from pathlib import Path

            from shop import queue

            @queue.job(name="stuck")
            def stuck() -> None:
                with ThreadPoolExecutor() as pool:
                    pool.submit(lambda: (Path("started").touch(), threading.Event().wait())).result()
        """)
    )
    push(queue, engine, "stuck")
    worker = start("work", "--app", "shop:queue", "--url", database.url, "--import", "stuck")
    wait_for((tmp_path / "started").exists)
    worker.send(signal.SIGINT)
    worker.await_words("no more jobs are taken")  # two pending signals would be delivered as one
    worker.send(signal.SIGINT)
    assert worker.wait()[0] == 1


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_an_application_that_sets_up_logging_keeps_its_own(
    start: Callable[..., Process], database: Database, engine: Engine, queue: Queue, tmp_path: Path
) -> None:
    push(queue, engine, "note", text="hello")
    for own in ("", OWN_LOGGER):
        (tmp_path / "logged.py").write_text(textwrap.dedent(LOGGED).replace("OWN", own))
        push(queue, engine, "note", text="hello")
        code, lines = start("work", "--app", "logged:queue", "--url", database.url, "--stop-when-empty", "-v").wait()
        assert code == 0
        jobs = [line for line in lines if " note" in line and "registered jobs" not in line]
        assert jobs
        assert all(line.startswith("mine INFO done ") for line in jobs)


@pytest.mark.slow
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("options", ["--reload", "--processes 1 --isolated"])
def test_child_processes_prefer_the_current_directory_but_not_to_our_libraries(
    start: Callable[..., Process], queue: Queue, database: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: str
) -> None:
    for name in ("site-packages/shop.py", "alembic/__init__.py", "sqlqueue.py", "click.py", "csv.py"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"raise ImportError('{name}')")
    (tmp_path / "shop.py").write_text(f"import csv, alembic.config{textwrap.dedent(SHOP)}")
    launcher = "import sys; sys.path.append('site-packages'); from sqlqueue.__main__ import main; main()"
    monkeypatch.setattr("tests.support.cli_process.program", lambda: [sys.executable, "-P", "-c", launcher])
    with queue.begin() as session:
        queue.push_named(session, "note", {"text": "here"})
    worker = start("work", "--app", "shop:queue", "--url", database.url, "--stop-when-empty", *options.split())
    assert worker.wait()[0] == 0
    assert (tmp_path / "notes").read_text() == "here\n"
