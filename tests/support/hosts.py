"""
`sqlqueue work` on the jobs of apps/host_app.py.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from sqlqueue import Queue
from tests.support.paths import ROOT
from tests.support.servers import Database
from tests.support.startup import python_path
from tests.support.startup.preloaded import start_python
from tests.support.workers import PATIENCE, eventually


class Program:
    def __init__(self, log: Path, url: str, *arguments: str, program: str | None = None, **overrides: Any) -> None:
        self._log = log
        settings = {"PYTHONPATH": python_path(ROOT), "SQLQUEUE_APP": "tests.support.apps.host_app:queue", "SQLQUEUE_URL": url}
        with log.open("ab") as file:
            options = {"cwd": log.parent, "env": os.environ | settings, "stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
            options |= overrides
            if program is not None:
                self.process = subprocess.Popen([program, *arguments], **options)
            elif arguments[:2] == ("-m", "sqlqueue") or arguments[0] == "-c":
                self.process = start_python(*arguments, **options)
            else:  # these tests are about the main module and the interpreter's flags
                self.process = subprocess.Popen([sys.executable, *arguments], **options)

    @property
    def log(self) -> str:
        return self._log.read_text()

    def await_log(self, pattern: str, count: int = 1) -> list[str]:
        eventually(lambda: len(re.findall(pattern, self.log)) >= count or self.process.poll() is not None, pattern)
        found = re.findall(pattern, self.log)
        assert len(found) >= count
        return found

    def await_workers(self, count: int = 1) -> list[int]:
        """The pids of the workers that have started so far."""
        return [int(pid) for pid in self.await_log(r"at once, worker [^:]+:(\d+):", count)]

    def wait(self) -> int:
        return self.process.wait(PATIENCE)

    def stop(self, number: int = signal.SIGTERM) -> int:
        self.process.send_signal(number)
        return self.wait()


class Host:
    """A directory and a database, and the programs that run there."""

    def __init__(self, queue: Queue, url: str, folder: Path) -> None:
        self.queue = queue
        self.folder = folder
        self._url = url
        self._programs: list[Program] = []

    def python(self, *arguments: str, **overrides: Any) -> Program:
        """Overrides are arguments of `Popen`, or `program` for another one than Python."""
        self._programs.append(Program(self.folder / f"{len(self._programs)}.log", self._url, *arguments, **overrides))
        return self._programs[-1]

    def work(self, options: str = "", **overrides: Any) -> Program:
        return self.python("-m", "sqlqueue", "work", *options.split(), **overrides)

    def push(self, name: str, payload: dict[str, Any] | None = None, **options: Any) -> int:
        with self.queue.begin() as session:
            return self.queue.push_named(session, name, payload or {}, **options).id

    def notes(self, name: str, at_least: int = 1) -> list[str]:
        path = self.folder / f"{name}.notes"
        path.touch()
        eventually(lambda: path.read_text().count("\n") >= at_least, f"{at_least} notes of {name}")
        return path.read_text().splitlines()

    def await_failure(self, id: int) -> Any:
        return eventually(lambda: self.queue.failed.get(id), f"job {id} fails")

    def close(self) -> None:
        for program in self._programs:
            program.stop(signal.SIGKILL)
            print(program.log)  # shown if the test has failed


def is_alive(pid: int | str) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except FileNotFoundError, ProcessLookupError:
        return False


def descendants_of(pid: int) -> list[int]:
    """Each before its own children."""
    children = []
    for listing in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):  # it has ended
            children += map(int, listing.read_text().split())
    return [found for child in children for found in (child, *descendants_of(child))]


@contextmanager
def frozen(pid: int) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def await_death(*pids: int | str) -> None:
    eventually(lambda: not any(map(is_alive, pids)), f"the processes {pids} end")


@pytest.fixture
def host(queue: Queue, database: Database, tmp_path: Path) -> Iterator[Host]:
    if sys.platform != "linux":
        pytest.skip("looks for processes in /proc")
    with closing(Host(queue, database.url, tmp_path)) as host:
        yield host
