"""
Pushes the jobs of declared or stored schedules whose rows the caller has locked.
"""

import json
import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache
from typing import NamedTuple

import sqlalchemy as sa

from sqlqueue._database import database_of, first_line
from sqlqueue._database.schema import Tables
from sqlqueue._model.jobs.job import BoundJob, Pushed
from sqlqueue._model.jobs.workflows import Batch, Chain, Workflow, starting, with_headers
from sqlqueue._model.logs import log
from sqlqueue._producer.pusher import Pusher

from .planning import PAUSED, Plan, Skip

__all__ = ["RETRY_AFTER", "Firing", "LastRun", "describe_error", "fire", "log_error", "log_skips", "log_wait"]

RETRY_AFTER = timedelta(seconds=30)
UNFINISHED = "its last run had not finished"
KEY_TAKEN = "an earlier job held the unique key"


class LastRun(NamedTuple):
    """
    The job or batch that a schedule pushed last.
    """

    id: int | None
    is_batch: bool


@dataclass(slots=True)
class Firing:
    """
    A due schedule. `fire` records in it what was pushed or skipped.
    """

    name: str
    work: Workflow
    overlap: bool
    plan: Plan
    last: LastRun
    shift: timedelta
    """A test clock's offset. Handlers see unshifted due times, so that each fits the rule and none repeats."""
    has_pushed: bool = False
    skips: tuple[Skip, ...] = ()
    obstacle: int | None = None
    """The id of the job or batch that prevented the push, if known."""

    @property
    def result(self) -> Pushed:
        return Pushed((self.last.id if self.has_pushed else self.obstacle) or 0, created=self.has_pushed)

    def skip(self, due: datetime, reason: str, obstacle: int | None) -> None:
        self.skips = (*self.skips, Skip(due, due, reason))
        self.obstacle = obstacle


def fire(connection: sa.Connection, tables: Tables, pusher: Pusher, firings: Sequence[Firing]) -> None:
    """
    Push the jobs for the planned due times of at most 500 schedules.
    """
    stamp = cache(datetime.isoformat)
    for firing in firings:
        firing.skips = firing.plan.skips
    for index in range(max((len(firing.plan.times) for firing in firings), default=0)):
        due = [(firing, firing.plan.times[index]) for firing in firings if index < len(firing.plan.times)]
        unfinished = _unfinished(connection, tables, [firing.last for firing, _ in due if not firing.overlap])
        jobs = []
        for firing, time in due:
            if not firing.overlap and firing.last in unfinished:
                firing.skip(time, UNFINISHED, firing.last.id)
                continue
            work = with_headers(firing.work, {"schedule": firing.name, "scheduled_at": stamp(time + firing.shift)})
            if isinstance(work, Chain) and not firing.overlap:
                # Each link has a new id, and only a batch knows when the last has ended.
                work = Batch((work,), firing.name)
            first = work.links[0] if isinstance(work, Chain) else work
            if isinstance(first, BoundJob):
                jobs.append((firing, time, work))
            elif (id := _push_batch(connection, pusher, work)) is None:
                firing.skip(time, KEY_TAKEN, obstacle=None)
            else:
                firing.last = LastRun(id, is_batch=True)
                firing.has_pushed = True
        if jobs:
            _push_jobs(connection, tables, pusher, jobs)


def _unfinished(connection: sa.Connection, tables: Tables, runs: Sequence[LastRun]) -> set[LastRun]:
    among = database_of(connection.dialect).among
    jobs = tables.jobs.c
    batches = tables.batches.c
    found: set[LastRun] = set()
    for is_batch in {run.is_batch for run in runs}:
        query = sa.select(batches.id).where(batches.finished_at.is_(None)) if is_batch else sa.select(jobs.id)
        if ids := [run.id for run in runs if run.is_batch == is_batch and run.id is not None]:
            query = query.where(among(query.selected_columns.id))
            found |= {LastRun(id, is_batch) for id in connection.scalars(query, {"ids": ids})}
    return found


def _push_batch(connection: sa.Connection, pusher: Pusher, work: Workflow) -> int | None:
    """
    Push a batch and return its id.

    Returns None if the unique keys of all its members are taken: the batch would be empty, and succeed at once.
    """
    members = list(starting(work))
    if not members or not all(job.options.unique for job in members):
        pushed = pusher.push_workflows(connection, [work]).pushed
        return None if pushed is None else pushed.id
    # Not begin_nested(): a push refuses that on SQLite's stock driver, where drain() may run.
    database_of(connection.dialect).begin(connection)
    connection.exec_driver_sql("SAVEPOINT sqlqueue_schedule")
    written = pusher.push_workflows(connection, [work])
    is_empty = pusher.recipient(connection) is None and not any(job.options.unique for job, _ in written.created)
    if is_empty:
        connection.exec_driver_sql("ROLLBACK TO SAVEPOINT sqlqueue_schedule")
    connection.exec_driver_sql("RELEASE SAVEPOINT sqlqueue_schedule")
    return None if is_empty or written.pushed is None else written.pushed.id


def _push_jobs(
    connection: sa.Connection, tables: Tables, pusher: Pusher, runs: Sequence[tuple[Firing, datetime, Workflow]]
) -> None:
    works = [work for _, _, work in runs]
    holder = None
    ids: dict[str, int] = {}
    if len(runs) > 1:
        # A bulk insert returns no ids, so the new jobs are found by their header.
        jobs = tables.jobs.c
        highest = connection.scalar(sa.select(sa.func.max(jobs.id))) or 0
        pusher.push_workflows(connection, works)
        query = sa.select(jobs.id, jobs.headers).where(jobs.id > highest, jobs.headers.is_not(None)).order_by(jobs.id)
        for id, headers in connection.execute(query).all():
            with suppress(KeyError, TypeError, ValueError):  # somebody else's job
                ids[json.loads(headers)["schedule"]] = id
    elif (pushed := pusher.push_workflows(connection, works).pushed) is not None:
        ids = {runs[0][0].name: pushed.id} if pushed.created else {}
        holder = pushed.id
    for firing, time, _ in runs:
        if firing.name in ids:
            firing.last = LastRun(ids[firing.name], is_batch=False)
            firing.has_pushed = True
        else:
            firing.skip(time, KEY_TAKEN, holder)


def describe_error(error: Exception) -> str:
    """
    Why a schedule cannot push, in one line. An error's notes say where it comes from, such as a header function.
    """
    return first_line(error) + "".join(f" ({note})" for note in getattr(error, "__notes__", ()))


def log_skips(name: str, skips: Iterable[Skip]) -> None:
    """
    Log each range of a schedule's skipped due times.
    """
    for first, last, reason in skips:
        times = first.isoformat() if first == last else f"{first.isoformat()} to {last.isoformat()}"
        level = logging.INFO if reason == PAUSED else logging.WARNING
        log.log(level, "schedule %s skipped %s: %s", name, times, reason)


def log_wait(name: str) -> None:
    """
    Log that a schedule has begun to wait for a lock.
    """
    log.warning("schedule %s waits for another transaction, such as one that is pushing its unique job", name)


def log_error(name: str, error: str) -> None:
    """
    Log that a schedule has failed to push.
    """
    log.error("schedule %s cannot push its job, and tries again in %g s: %s", name, RETRY_AFTER.total_seconds(), error)
