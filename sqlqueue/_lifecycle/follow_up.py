"""
After jobs have ended: let the next job of each `ordered_by` key run, and count the jobs in their batches.

This happens after the end of a job is committed, in short transactions of its own. If a worker dies in between, another one does it within
a minute.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

from .._database import first_line
from .._database.controls import CANCEL, list_controls
from .._database.schema import Tables
from .._database.transactions import Run
from .._jobs.logs import log
from .._waiting.turns import GROUP, pass_turns, stuck_turns, unpark
from .._workflows.batches import fold, unfolded_batches

__all__ = ["follow_up", "follow_up_all"]

T = TypeVar("T")


def follow_up(
    write: Run,
    tables: Tables,
    *,
    ordered: Iterable[tuple[int, str | None]] = (),
    batches: Iterable[int | None] = (),
    following: Iterable[int] = (),
) -> None:
    """
    Let the next ordered jobs run, and push the callbacks of batches that are due. Errors are logged.

    Args:
        ordered: the ids of jobs that have ended, and their `ordered_by`.
        batches: the batches of jobs that have ended.
        following: the ids of ordered jobs whose turn has come.
    """
    turns, waiting = [(id, key) for id, key in ordered if key is not None], {id for id in batches if id is not None}
    free = list(following)
    with _logging_errors():
        for start in range(0, len(turns), GROUP):
            free += write(lambda connection, group=dict(turns[start : start + GROUP]): pass_turns(connection, tables, group))  # type: ignore[misc]
        for start in range(0, len(free), GROUP):
            write(lambda connection, group=free[start : start + GROUP]: unpark(connection, tables, group))  # type: ignore[misc]
    while waiting:
        id: Any = waiting.pop()
        with _logging_errors():  # one that cannot be read must not keep the others waiting
            if (outer := write(lambda connection, id=id: fold(connection, tables, id))) is not None:  # type: ignore[misc]
                waiting.add(outer)


@contextmanager
def _logging_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # the jobs have ended all the same
        log.warning("the next ordered jobs and the callbacks of batches come within a minute: %s", first_line(error))


def follow_up_all(write: Run, tables: Tables) -> None:
    """
    Do what dead workers have left.
    """
    (ended, following), batches = write(lambda connection: (stuck_turns(connection, tables), unfolded_batches(connection, tables)))
    if ended:  # the handler of a cancelled job may still run, and its worker passes the turn on
        controls = write(lambda connection: list_controls(connection, tables))
        ended = {id: key for id, key in ended.items() if f"{CANCEL}{id}" not in controls}
    follow_up(write, tables, ordered=ended.items(), batches=batches, following=following)
