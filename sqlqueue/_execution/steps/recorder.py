"""
Lets the steps that finish at the same time in one process share a statement, a commit and a connection.
"""

import threading
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from weakref import WeakKeyDictionary

from sqlqueue._database import DATABASE_ERRORS
from sqlqueue._execution.run_writes import write_when_connected
from sqlqueue._features.steps.finishing import FinishedStep, insert_finished_step, insert_finished_steps
from sqlqueue._model.runs.handler_run import HandlerRun, Host

__all__ = ["Recorded", "recorder_of"]

MAX_WAIT = 0.01
"""Seconds that a step waits for the statement before its own, which may be blocked or far away."""


class Recorded(Enum):
    YES = auto()
    NO = auto()
    MAYBE = auto()
    """The shared statement has raised, possibly because of another step, or after its commit."""


@dataclass(slots=True)
class _Entry:
    finished: FinishedStep
    is_taken: bool = False
    is_answered: bool = False
    answer: Recorded = Recorded.MAYBE


class StepRecorder:
    """
    Stores finished steps in groups. While one thread writes, others wait, and then one of them writes for all.
    """

    def __init__(self) -> None:
        self._changed = threading.Condition(threading.Lock())
        self._waiting: list[_Entry] = []
        self._writers = 0

    def record(self, run: HandlerRun, finished: FinishedStep) -> Recorded:
        entry = _Entry(finished)
        with self._changed:
            self._waiting.append(entry)
            self._changed.wait_for(lambda: entry.is_taken or not self._writers, MAX_WAIT)
            if entry.is_taken:
                self._changed.wait_for(lambda: entry.is_answered)
                return entry.answer
            group = self._waiting
            self._waiting = []
            self._writers += 1
            for member in group:
                member.is_taken = True
        try:
            _write(run, group)
        finally:
            with self._changed:
                self._writers -= 1
                for member in group:
                    member.is_answered = True
                self._changed.notify_all()
        return entry.answer


def _write(run: HandlerRun, group: list[_Entry]) -> None:
    if len(group) == 1:
        insert_one = partial(insert_finished_step, finished=group[0].finished)
        group[0].answer = Recorded.YES if write_when_connected(run, insert_one, autocommit=True) else Recorded.NO
        return
    with suppress(*DATABASE_ERRORS):  # each step then tries alone, and gets its own error
        insert = partial(insert_finished_steps, group=[entry.finished for entry in group])
        stored = write_when_connected(run, insert, autocommit=True)
        for number, entry in enumerate(group):
            entry.answer = Recorded.YES if number in stored else Recorded.NO


_recorders: WeakKeyDictionary[Host, StepRecorder] = WeakKeyDictionary()


def recorder_of(host: Host) -> StepRecorder:
    """
    The recorder of a worker or a child process. It is created at the first step.
    """
    return _recorders.get(host) or _recorders.setdefault(host, StepRecorder())
