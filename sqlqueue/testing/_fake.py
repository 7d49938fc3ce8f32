"""
`queue.fake()`: record pushes instead of writing them.
"""

import itertools
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from typing import Any, Literal

from sqlqueue._database.connections import zope
from sqlqueue._database.connections.sessions import sync_session
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.deliveries.own_headers import without_own_headers
from sqlqueue._model.jobs.job import BoundJob, Job, Pushed
from sqlqueue._model.jobs.options import NO_PUSH_OPTIONS, PushOptions
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.jobs.workflows import Batch, Chain, Workflow, jobs_in, replace_jobs, starting
from sqlqueue._model.runs.output import VALUE, Group, Output, encode_value, items_in, line_of
from sqlqueue._model.text.wording import type_name
from sqlqueue._producer.after_commit import OpenTransaction, follow_transaction
from sqlqueue._queue import Queue, parts_of
from sqlqueue._schedules.rules import shown_rule
from sqlqueue._schedules.values import Schedule

from ._records import PushedJob, Recorded, arguments_of

__all__ = ["IDS", "Pushes", "RecordedSchedule", "fake", "follow_unwritten"]

IDS = itertools.count(1)
MAX_LISTED = 20
SHOWN = (
    "queue",
    "priority",
    "delay",
    "available_at",
    "max_attempts",
    "unique",
    "deadline",
    "headers",
    "fair_by",
    "shard",
)

type Predicate = Callable[[Any], object]
AnyJob = Job[..., Any] | Chain | Batch | str


@dataclass(frozen=True, slots=True)
class RecordedSchedule:
    """
    What `queue.schedules.set` was given.
    """

    rule: str
    """As in "0 9 * * mon Europe/Berlin" or "every 300 s"."""
    jobs: tuple[PushedJob, ...]
    """Its job, or all jobs of its chain or batch."""
    catch_up: bool
    overlap: bool


class Pushes(Recorded[PushedJob]):
    """
    The recorded pushes in order, and assertions about them.

    A predicate gets the job's `Arguments`: `lambda a: a.order_id == 1 and a.delay == 60`.
    """

    takes_any_session: bool = True

    def __init__(self, registry: Registry) -> None:
        super().__init__()
        self._registry = registry
        self.schedules: dict[str, RecordedSchedule] = {}
        """The schedules that were set and not deleted again, by name."""
        self.deleted_schedules: list[str] = []
        """The names that `queue.schedules.delete` was called with."""
        self.deleted: list[PushedJob] = []
        """The recorded pushes that `delete` has removed again."""
        self.signals: dict[str, Any] = {}
        """The values that `queue.signal` has accepted, by their keys."""
        self.posts: dict[str, list[Any]] = {}
        """The values that `queue.post` has added, by the keys of their mailboxes."""
        self.output: dict[int, list[Any]] = {}
        """Put values here, by job id, for `queue.follow` to yield."""
        self._guard = threading.Lock()
        self._keys: dict[tuple[str | None, str], int] = {}
        """The ids of unique jobs, by shard and key."""
        self._once_keys: list[tuple[str | None, str]] = []
        self._uncommitted: set[int] = set()
        self._workflows: list[tuple[Workflow, list[PushedJob]]] = []
        """Chains and batches, with those of their jobs that a real push would have written."""

    def __repr__(self) -> str:
        return f"<Pushes: {self._listed()}>"

    def recipient(self, session: object, /) -> Pushes:
        """
        Take all pushes. The queue calls this.
        """
        return self

    def push(self, session: object, job: BoundJob, /) -> Pushed:
        """
        Record a push that has passed all checks. The queue calls this.
        """
        with self._guard:
            key = None if job.key is None else (job.options.shard, job.key)
            holder = None if key is None else self._keys.get(key)
            if holder is not None:
                if job.options.on_conflict == "replace":
                    replacement = self._record(holder, job)
                    self._records = [replacement if record.id == holder else record for record in self._records]
                return Pushed(holder, created=False)
            id = next(IDS)
            self._records.append(self._record(id, job))
            if key is not None:
                self._keys[key] = id
        if (opened := follow_unwritten(session, job)) is not None:
            opened.if_forgotten.append(lambda: self._uncommitted.add(id))
        return Pushed(id, created=True)

    def push_workflow(self, session: object, workflow: Workflow, /) -> Pushed:
        """
        Record a chain or a batch. Only the jobs that can start at once count as pushed. The queue calls this.
        """
        first = len(self._records)
        pushed = [self.push(session, job) for job in starting(workflow)]
        self._workflows.append((_without_options(workflow), self._records[first:]))
        return Pushed(next(IDS), created=True) if isinstance(workflow, Batch) or not pushed else pushed[0]

    def delete(self, session: object, wanted: int | str, shard: str | None = None, /) -> bool:
        """
        Remove a recorded push by its id or stored key. The queue calls this.
        """
        with self._guard:
            ids = {wanted} if isinstance(wanted, int) else {id for (_, key), id in self._keys.items() if key == wanted}
            # The shard of a mock is not known, and may be any.
            on_shard = (job for job in self._records if shard is None or job.shard in (None, shard))
            id = next((job.id for job in on_shard if job.id in ids), None)
            found = [record for record in self._records if record.id == id]
            self._records = [record for record in self._records if record.id != id]
            self._keys = {key: holder for key, holder in self._keys.items() if holder != id}
            self.deleted += found
        return bool(found)

    def signal(
        self, session: object, key: str, value: Any, shard: str | None = None, /
    ) -> Literal["accepted", "duplicate"]:
        """
        Record `queue.signal`. The queue calls this.
        """
        with self._guard:
            is_new = key not in self.signals
            self.signals.setdefault(key, value)
        return "accepted" if is_new else "duplicate"

    def post(self, session: object, key: str, value: Any, shard: str | None = None, /) -> None:
        """
        Record `queue.post`. The queue calls this.
        """
        with self._guard:
            self.posts.setdefault(key, []).append(value)

    def output_of(self, id: int, /) -> list[Output]:
        """
        Answer `queue.follow`. The queue calls this.
        """
        lines = [line_of(VALUE, None, encode_value(value)) for value in self.output.get(id, ())]
        groups = [Group(position, line, is_sensitive=False) for position, line in enumerate(lines, 1)]
        return list(items_in(groups, logs=False))

    def set_schedule(self, schedule: Schedule, /) -> None:
        """
        Record `queue.schedules.set`. The queue calls this.
        """
        jobs = tuple(self._record(id=0, job=job) for job in jobs_in(schedule.work()))
        rule = shown_rule(schedule.rule.text)
        self.schedules[schedule.name] = RecordedSchedule(rule, jobs, schedule.catch_up, schedule.overlap)

    def delete_schedule(self, name: str, /) -> bool:
        """
        Record `queue.schedules.delete`. The queue calls this.
        """
        self.deleted_schedules.append(name)
        return self.schedules.pop(name, None) is not None

    def _record(self, id: int, job: BoundJob) -> PushedJob:
        options: dict[str, Any] = {name: getattr(job.options, name) for name in PushOptions.__dataclass_fields__}
        options |= {"delay": job.options.delay or 0.0, "headers": without_own_headers(job.options.headers or {})}
        arguments = arguments_of(self._registry, job.name, from_json(job.payload), options)
        return PushedJob(id, job.name, arguments, **{name: options[name] for name in SHOWN})

    def once(self, session: object, key: str, expire_after: float | None = None, shard: str | None = None, /) -> bool:
        """
        Answer `queue.once`. The queue calls this.
        """
        with self._guard:
            first = (shard, key) not in self._once_keys
            if first:
                self._once_keys.append((shard, key))
        return first

    @property
    def once_keys(self) -> list[str]:
        """
        The keys that `queue.once` was called with, without repetitions.
        """
        return list(dict.fromkeys(key for _, key in self._once_keys[:]))

    def of(self, job: AnyJob, predicate: Predicate | None = None, /) -> list[PushedJob]:
        """
        Return the pushes of a job, or of a job's name, for which the predicate is true.

        For a chain or a batch, return the jobs that start at once.
        """
        if isinstance(job, Chain | Batch):
            wanted = _without_options(job)
            return [record for workflow, records in self._workflows if workflow == wanted for record in records]
        name = _name_of(job)
        named = [record for record in self._records[:] if record.name == name]
        return [record for record in named if predicate is None or predicate(record.arguments)]

    def clear(self) -> None:
        """
        Forget all pushes, signals and schedules so far, unique keys, and the keys of `queue.once`.
        """
        with self._guard:
            self._records.clear()
            self._workflows.clear()
            self.deleted.clear()
            self.signals.clear()
            self.posts.clear()
            self.output.clear()
            self.schedules.clear()
            self.deleted_schedules.clear()
            self._keys.clear()
            self._once_keys.clear()

    def assert_pushed(
        self, job: AnyJob, predicate: Predicate | None = None, /, *, times: int | None = None
    ) -> list[PushedJob]:
        """
        Check that the job was pushed: exactly so many times, or at least once. Returns the pushes that were found.

        Give a chain or a batch to check that one with the same jobs and arguments was pushed:
        `assert_pushed(chain(build.bind(1), …))`.

        It fails for a push whose session was closed without a commit. A session that is still open may commit later.
        """
        __tracebackhide__ = True
        found = self.of(job, predicate)
        name = _name_of(job)
        count = len(found)
        if isinstance(job, Chain | Batch):
            count = [workflow for workflow, _ in self._workflows].count(_without_options(job))
        matching = "" if predicate is None else " with matching arguments"
        if times is None and not count:
            self._fail(f"{name} was not pushed{matching}")
        if times is not None and count != times:
            self._fail(f"{name} was pushed {_times(count)}{matching}, not {_times(times)}")
        if any(record.id in self._uncommitted for record in found):
            self._fail(f"{name} was pushed, but never committed: the session was closed without session.commit()")
        return found

    def assert_pushed_once(self, job: AnyJob, predicate: Predicate | None = None, /) -> PushedJob:
        """
        Check that the job was pushed exactly once. Returns that push.
        """
        __tracebackhide__ = True
        return self.assert_pushed(job, predicate, times=1)[0]

    def assert_not_pushed(self, job: AnyJob, predicate: Predicate | None = None, /) -> None:
        """
        Check that the job was not pushed.
        """
        __tracebackhide__ = True
        self.assert_pushed(job, predicate, times=0)

    def assert_nothing_pushed(self) -> None:
        """
        Check that no job was pushed.
        """
        __tracebackhide__ = True
        if self._records:
            self._fail("something was pushed")

    def _fail(self, what: str) -> None:
        __tracebackhide__ = True
        raise AssertionError(f"{what}; pushed jobs: {self._listed()}")

    def _listed(self) -> str:
        records = self._records[:]
        more = f"\n  … and {len(records) - MAX_LISTED} more" if len(records) > MAX_LISTED else ""
        return "".join(f"\n  {record}" for record in records[:MAX_LISTED]) + more or "none"


@contextmanager
def fake(queue: Queue) -> Iterator[Pushes]:
    """
    See `Queue.fake`.
    """
    pushes = Pushes(parts_of(queue).registry)
    with ExitStack() as stack:
        for target in (queue, *parts_of(queue).shards.values()):
            stack.enter_context(parts_of(target).pusher.intercepted_by(pushes))
        yield pushes


def follow_unwritten(session: object, job: BoundJob) -> OpenTransaction | None:
    """
    Begin and track a session's transaction as a real push would, to detect a missing commit.
    """
    if (own := sync_session(session)) is None:
        return None
    if not own.in_transaction():
        own.begin()
    zope.mark_changed(own)
    if (opened := follow_transaction(own)) is not None:
        opened.add(job.name)
    return opened


def _name_of(job: AnyJob) -> str:
    if isinstance(job, Job):
        return job.name
    if isinstance(job, str):
        return job
    if isinstance(job, Chain | Batch):
        names = ", ".join(dict.fromkeys(member.name for member in jobs_in(job)))
        return f"a {type(job).__name__.lower()} of {names or 'nothing'}"
    raise TypeError(f"expected a job or its name, got {type_name(job)}")


def _without_options(workflow: Workflow) -> Workflow:
    return replace_jobs(workflow, lambda job: replace(job, options=NO_PUSH_OPTIONS))


def _times(number: int) -> str:
    return "once" if number == 1 else f"{number} times"
