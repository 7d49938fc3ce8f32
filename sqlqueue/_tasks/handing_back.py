"""
The database's side of `sqlqueue hand-back`, which moves tasks to a broker.

A task is published while its row is locked, so no worker can claim it, and the same transaction then deletes the row.
"""

import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import database_of, in_groups, now
from sqlqueue._database.schema import Query, Tables
from sqlqueue._driver.states import is_parked
from sqlqueue._lifecycle.cancelling import ending_of, reading
from sqlqueue._lifecycle.revoking import REVOKED, keys_in_entry, revoked_among
from sqlqueue._lifecycle.task_notices import NOTICE_NAMES
from sqlqueue._lifecycle.transition import Transition
from sqlqueue._model.arguments.encryption import MissingKey
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.arguments.task_payloads import PREFIX, StoredTask, read_task
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.outcomes import Status
from sqlqueue._model.jobs.task_ids import made_up_id
from sqlqueue._model.jobs.tasks import ADAPTER_JOBS, Task
from sqlqueue._model.text.failure import Failure, Reason
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import ArgumentError

from .groups import group_in
from .moving import RUN_HERE, OtherBroker, Report, Unmovable, WaitingTask

__all__ = ["HandBack"]

BATCH_SIZE = 50
"""Also the most tasks that a crash can double."""
MAX_LOCK_SECONDS = 1.0
PAUSE_SECONDS = 0.12
"""Writers that wait for SQLite's lock try again every 0.1 s."""
EXPIRED = Failure.from_text("the deadline passed before it was handed back", Reason.DEADLINE_EXCEEDED)

NOTICES = ("notices, which tell the library that a task has ended", RUN_HERE)
NATIVE = ("native jobs", RUN_HERE)
KEYED = ("tasks with a unique key or an order key, which a broker cannot honour", RUN_HERE)
BEHIND = ("tasks behind one of their message group that stays", "Run this again when that one has ended.")
LINKED = ("tasks in a native chain or batch, or with steps", RUN_HERE)
RUNNING = (
    "tasks that are running, or whose worker has died",
    "Keep a worker on the database until it has ended or returned them, then run this again.",
)
NO_KEY = ("tasks that need another encryption key", "Add it to encryption_keys, then run this again.")
UNREADABLE = (
    "tasks that are damaged, or from a newer version of sqlqueue",
    "Upgrade sqlqueue, or let a worker move them to the failed table.",
)
LATE = ("tasks that were sent or locked during the move", "Switch all senders to the broker, then run this again.")


@dataclass
class _Batch:
    """
    The tasks that one transaction moves. It records which are published, so a retried transaction skips them.
    """

    ids: Sequence[int]
    published: set[int] = field(default_factory=set)
    postponed: Sequence[int] = ()
    error: BaseException | None = None


class HandBack:
    """
    Moves the tasks of one library from one database or shard to the broker.
    """

    def __init__(self, queue: Queue, library: str, broker: OtherBroker, report: Report) -> None:
        parts = parts_of(queue)
        self._database = parts.database
        self._tables = parts.database.tables
        self._registry = parts.registry
        self._controls = parts.admin.controls
        self._library = library
        self._broker = broker
        self._report = report
        self._refused: dict[int, tuple[str, str]] = {}
        self._order_keys: dict[int, str] = {}
        self._blocked: set[str] = set()
        """The order keys of which a task stays, so that the later ones must stay too."""

    def run(self, queues: Sequence[str], *, dry_run: bool) -> None:
        """
        Args:
            queues: empty for all.
        """
        if not dry_run:
            for queue in queues or self._queues():
                self._move(queue)
        for queue in queues or self._queues():
            self._report_rest(queue, dry_run=dry_run)
        self._mention_failed(queues)
        if queues and (others := [self._label(queue) for queue in self._queues() if queue not in queues]):
            self._report.add_note(f"These queues were not named, and have jobs in the database: {', '.join(others)}.")

    # --- moving

    def _move(self, queue: str) -> None:
        waiting = deque(self._task_ids(queue))  # read once, so that the move ends under steady sends
        blocks_writers = not database_of(self._database.engine.dialect).locks_rows
        paused_at = time.monotonic()
        while waiting:
            batch = _Batch([waiting.popleft() for _ in range(min(BATCH_SIZE, len(waiting)))])
            ended = self._controls.transition(partial(self._move_batch, queue=queue, batch=batch))
            waiting.extendleft(reversed(batch.postponed))
            self._report.ended += ended
            if batch.published:
                self._report.add_moved(self._label(queue), len(batch.published))
            if batch.error is not None:
                raise batch.error
            if blocks_writers and time.monotonic() - paused_at > MAX_LOCK_SECONDS:
                time.sleep(PAUSE_SECONDS)
                paused_at = time.monotonic()

    def _move_batch(self, transition: Transition, queue: str, batch: _Batch) -> int:
        """
        Publish a group of tasks and delete their rows. Returns how many were revoked or expired instead.
        """
        connection = transition.connection
        query = database_of(connection.dialect).lock_by_key(_reading(self._tables), self._tables.jobs)
        until = time.monotonic() + MAX_LOCK_SECONDS
        moved = []
        ended = []
        postponed = []
        has_time = True
        for row, verdict in self._judge(connection, query, queue, batch.ids):
            if isinstance(verdict, Ending):
                ended.append(verdict)
            elif callable(verdict):
                if row.id not in batch.published and batch.error is None:
                    if has_time:
                        self._publish(row.id, verdict, batch)
                        has_time = time.monotonic() < until
                    else:
                        postponed.append(row.id)
                if row.id in batch.published:
                    moved.append(ending_of(row, row.priority)._replace(is_task=False))  # so it gets no notice
        batch.postponed = postponed
        transition.remove(moved + ended)
        return len(ended)

    def _publish(self, id: int, publish: Callable[[], object], batch: _Batch) -> None:
        try:
            publish()
        except Unmovable as refusal:
            self._refused[id] = (refusal.what, refusal.advice)
        except BaseException as error:  # raised after the commit, or the tasks before this one would be doubled
            batch.error = error
        else:
            batch.published.add(id)

    # --- deciding

    def _judge(
        self, connection: sa.Connection, query: Query, queue: str, ids: Sequence[int]
    ) -> Iterator[tuple[Any, Callable[[], object] | Ending | Unmovable]]:
        """
        Yield each row with a call that publishes it, its ending if it is revoked or expired, or why it cannot move.
        """
        rows = {row.id: row for row in connection.execute(query, {"ids": sorted(ids)}) if row.queue == queue}
        read_at = datetime.now(UTC)
        tasks = {}
        for id in ids:
            try:
                if id in rows:  # otherwise it is locked, or has ended
                    tasks[id] = self._open(rows[id])
            except Unmovable as refusal:
                yield rows[id], refusal
        keys = {id: keys_in_entry(task.entry) for id, task in tasks.items()}
        revoked = revoked_among(connection, self._tables, keys)
        for id in ids:
            verdict = self._verdict(rows[id], tasks[id], read_at, is_revoked=id in revoked) if id in tasks else None
            if id in self._order_keys and not (callable(verdict) or isinstance(verdict, Ending)):
                self._blocked.add(self._order_keys[id])
            if verdict is not None:
                yield rows[id], verdict

    def _verdict(
        self, row: Any, task: StoredTask, read_at: datetime, *, is_revoked: bool
    ) -> Callable[[], object] | Ending | Unmovable:
        if is_revoked:
            return ending_of(row, row.priority, REVOKED)._replace(status=Status.DISCARDED)
        if row.deadline is not None and row.deadline <= row.now:
            discards = self._registry.handler_options(row.name).on_deadline == "discard"
            return ending_of(row, row.priority, EXPIRED)._replace(
                status=Status.DISCARDED if discards else Status.FAILED
            )
        if row.ordered_by in self._blocked:
            return Unmovable(*BEHIND)
        try:
            return self._broker.prepare(self._waiting(row, task, read_at))
        except Unmovable as refusal:
            return refusal

    def _open(self, row: Any) -> StoredTask:
        if row.id in self._refused:
            raise Unmovable(*self._refused[row.id])
        if row.lease_end is not None:
            raise Unmovable(*RUNNING)
        is_in_group = self._broker.has_groups and group_in(row.queue, row.ordered_by or "") is not None
        if row.unique_key is not None or not (row.ordered_by is None or is_in_group):
            raise Unmovable(*KEYED)
        if row.batch_id is not None or row.is_chained or ending_of(row, row.priority).has_steps:
            raise Unmovable(*LINKED)
        try:
            task = read_task(self._registry.keyring.decrypt(from_json(row.whole_payload)))
        except MissingKey:
            raise Unmovable(*NO_KEY) from None
        except ArgumentError:
            raise Unmovable(*UNREADABLE) from None
        if "ending" in task.entry:  # an `on_failure` job has the payload of the task that failed
            raise Unmovable(*NATIVE)
        job = self._registry.find(row.name) if self._registry.knows(row.name) else None
        library = task.entry.get("library", job.library if isinstance(job, Task) else None)
        if library != self._library:
            raise Unmovable(f"tasks of {library}", f"Run this with their application and --library {library}.")
        return task

    def _waiting(self, row: Any, task: StoredTask, read_at: datetime) -> WaitingTask:
        return WaitingTask(
            name=row.name,
            id=task.entry.get("id") or made_up_id(self._database.shard, row.name, row.id),
            stored=task,
            queue=row.queue,
            priority=row.priority,
            # By this host's clock, as in a send: the library's workers do not know that of the database.
            due_at=read_at + (row.due - row.now) if row.due > row.now else None,
            deadline=row.deadline,
            has_started_over=row.attempts < (task.message or {}).get("attempt", 0),
            group=group_in(row.queue, row.ordered_by or ""),
        )

    # --- finding and reporting

    def _rows(self, query: Query) -> Sequence[Any]:
        return self._database.read(lambda connection: connection.execute(query).all())

    def _queues(self) -> list[str]:
        return sorted(row.queue for row in self._rows(sa.select(self._tables.jobs.c.queue).distinct()))

    def _is_task(self, table: sa.Table, chosen: sa.ColumnElement[bool]) -> sa.ColumnElement[bool]:
        """
        SQL for "is a task". Known names go by their code, as a native job can take over a name; others by payload.
        """
        names = [row.name for row in self._rows(sa.select(table.c.name).where(chosen).distinct())]
        names = [name for name in names if not name.startswith(ADAPTER_JOBS)]
        tasks = [name for name in names if self._registry.is_task(name)]
        unknown = [name for name in names if not self._registry.knows(name)]
        return table.c.name.in_(tasks) | (table.c.name.in_(unknown) & table.c.payload.startswith(PREFIX))

    def _task_ids(self, queue: str) -> list[int]:
        """
        The ids of a queue's tasks, in claim order. Those with an order key come last, in push order.
        """
        jobs = self._tables.jobs
        chosen = jobs.c.queue == queue
        query = sa.select(jobs.c.id, jobs.c.ordered_by).where(chosen, self._is_task(jobs, chosen))
        rows = self._rows(query.order_by(jobs.c.priority.desc(), _due(jobs), jobs.c.id))
        self._order_keys = {row.id: row.ordered_by for row in rows if row.ordered_by is not None}
        self._blocked = set()
        return [*(row.id for row in rows if row.ordered_by is None), *sorted(self._order_keys)]

    def _report_rest(self, queue: str, *, dry_run: bool) -> None:
        jobs = self._tables.jobs
        label = self._label(queue)
        for ids in in_groups(self._task_ids(queue), BATCH_SIZE):
            for verdict in self._database.read(partial(self._preview, queue, ids)):
                if isinstance(verdict, Unmovable):
                    self._report.add_left(label, verdict.what, verdict.advice)
                elif not dry_run:
                    self._report.add_left(label, *LATE)
                elif isinstance(verdict, Ending):
                    self._report.ended += 1
                    self._report.add_left(label, *NOTICES)  # its ending pushes one
                else:
                    self._report.add_moved(label)
        chosen = jobs.c.queue == queue
        others = sa.select(jobs.c.name, sa.func.count()).where(chosen, ~self._is_task(jobs, chosen))
        for name, count in self._rows(others.group_by(jobs.c.name)):
            what, advice = NOTICES if name in NOTICE_NAMES.values() else NATIVE
            self._report.add_left(label, what, advice, count)
        if queue in self._controls.paused():
            self._report.add_note(f"The queue {label} is paused, which does not hold its tasks back on the broker.")

    def _preview(self, queue: str, ids: Sequence[int], connection: sa.Connection) -> list[object]:
        query = _reading(self._tables).where(database_of(connection.dialect).among(self._tables.jobs.c.id))
        return [verdict for _, verdict in self._judge(connection, query, queue, ids)]

    def _mention_failed(self, queues: Sequence[str]) -> None:
        failed = self._tables.failed
        chosen = failed.c.queue.in_(queues) if queues else sa.true()
        query = sa.select(failed.c.queue, sa.func.count()).where(chosen, self._is_task(failed, chosen))
        query = query.where(failed.c.reason != Reason.CANCELLED.value)
        for queue, count in self._rows(query.group_by(failed.c.queue).order_by(failed.c.queue)):
            self._report.add_note(
                f"The failed tasks of {self._label(queue)} ({count:,}) stay in the database. "
                "To move them, use «sqlqueue failed retry», then run this again."
            )

    def _label(self, queue: str) -> str:
        return queue if self._database.shard is None else f"{queue} on shard {self._database.shard}"


def _due(jobs: sa.Table) -> sa.ColumnElement[datetime]:
    return sa.case((is_parked(jobs), jobs.c.due_at), else_=jobs.c.available_at)


def _reading(tables: Tables) -> Query:
    jobs = tables.jobs
    return reading(tables).add_columns(
        jobs.c.queue,
        jobs.c.deadline,
        jobs.c.payload.label("whole_payload"),
        jobs.c.chain.is_not(None).label("is_chained"),
        _due(jobs).label("due"),
        now().label("now"),
    )
