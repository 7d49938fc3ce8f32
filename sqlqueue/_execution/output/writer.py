"""
Writes the output of a process's running jobs: a first value at once, and then those of all jobs together.
"""

import threading
import time
from contextlib import suppress
from weakref import WeakKeyDictionary

import sqlalchemy as sa

from sqlqueue._database import in_groups
from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import held_ids, lock_leases
from sqlqueue._model.retry_or_fail import RETRY_DELAY
from sqlqueue._model.runs.handler_run import HandlerRun, Host
from sqlqueue._model.telemetry.tracing import untraced
from sqlqueue._model.threads import start_thread

from .writing import write_locked

__all__ = ["writer_of"]

INTERVAL = 0.01
"""Seconds from the start of one write to the next, at least."""
IDLE_SECONDS = 1.0
"""The thread ends when no line has come for so long."""


class OutputWriter:
    """
    Only makes output visible sooner. What it cannot write stays with its run, which stores it before it ends.
    """

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._due: set[HandlerRun] = set()
        self._has_thread = False
        self._writing = threading.Lock()
        self._taken: set[HandlerRun] = set()

    def wake(self, run: HandlerRun, line: object = None) -> None:
        if run in self._due:
            return
        with self._changed:
            self._due.add(run)
            self._changed.notify()
            if not self._has_thread:
                with suppress(RuntimeError):  # no thread can be started
                    start_thread("sqlqueue-output", self._serve)
                    self._has_thread = True

    def await_write(self, run: HandlerRun) -> None:
        """
        Wait for a write that has begun for an ended run. It would otherwise use a connection after the worker's end.
        """
        if run in self._taken and self._writing.acquire(timeout=RETRY_DELAY):
            self._writing.release()

    def _serve(self) -> None:
        with untraced():
            while runs := self._take():
                began = time.monotonic()
                try:
                    with self._writing:
                        for part in in_groups([run for run in runs if _may_write(run)]):
                            self._write({run.delivery.id: run for run in part})
                    took = time.monotonic() - began
                    pause = max(INTERVAL - took, min(took, RETRY_DELAY))  # others need the locks too
                except Exception:  # the worker reports an outage, and the run's own write any other error
                    pause = RETRY_DELAY
                for run in runs:
                    if _has_lines(run):
                        self.wake(run)
                time.sleep(pause)

    def _take(self) -> set[HandlerRun]:
        with self._changed:
            self._has_thread = bool(self._changed.wait_for(lambda: self._due, IDLE_SECONDS))
            self._taken = self._due
            self._due = set()
            return self._taken

    def _write(self, runs: dict[int, HandlerRun]) -> None:
        def write(connection: sa.Connection, tables: Tables) -> dict[HandlerRun, int]:
            tokens = {id: run.delivery.token for id, run in runs.items()}
            ids = held_ids(lock_leases(connection, tables, tokens), tokens)
            return write_locked(connection, tables, [runs[id] for id in ids])

        store = next(iter(runs.values())).host.store
        assert store is not None
        for run, position in store.write(write).items():
            if (output := run.output) is not None:
                output.confirm(position)


def _may_write(run: HandlerRun) -> bool:
    """
    Whether to lock a run's job now. A renewal skips locked rows, so one that is overdue goes first.
    """
    held = run.held
    return _has_lines(run) and not (held.lost or held.has_lock()) and held.lease_left > held.delivery.lease_seconds / 2


def _has_lines(run: HandlerRun) -> bool:
    return (output := run.output) is not None and output.has_lines


_writers: WeakKeyDictionary[Host, OutputWriter] = WeakKeyDictionary()


def writer_of(host: Host) -> OutputWriter:
    """
    The writer of a worker or a child process.
    """
    return _writers.get(host) or _writers.setdefault(host, OutputWriter())
