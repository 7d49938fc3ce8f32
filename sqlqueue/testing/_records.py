"""
Records for tests: a job that was pushed, and a job that has run.
"""

import reprlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, ClassVar, overload

from sqlqueue._model.arguments.serialization import read_value, without_reserved
from sqlqueue._model.deliveries.outcomes import Status
from sqlqueue._model.jobs.options import Key
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.runs.output import Output
from sqlqueue._model.text.failure import Reason
from sqlqueue._model.text.wording import plain_number
from sqlqueue.errors import SqlQueueError

__all__ = ["Arguments", "JobRun", "PushedJob", "Recorded", "arguments_of", "result_of"]


class Arguments:
    """
    The arguments of a job as its handler gets them, defaults included.

    Read `a.invoice_id` or `a["invoice_id"]`, or compare them with a dict. The options of the push are attributes too:
    `a.queue`, `a.delay`. A parameter with the same name hides the option.
    """

    __slots__ = ("_hidden", "_options", "_values")

    def __init__(
        self, values: Mapping[str, Any], hidden: Iterable[str] = (), options: Mapping[str, Any] | None = None
    ) -> None:
        self._values = dict(values)
        self._hidden = frozenset(hidden)
        self._options = options or {}

    def __getattr__(self, name: str) -> Any:
        if name in Arguments.__slots__:  # a copy that is not filled yet
            raise AttributeError(name)
        for found in (self._values, self._options):
            if name in found:
                return found[name]
        raise AttributeError(f"there is no argument or option {name!r}; arguments: {', '.join(self._values) or 'none'}")

    def __getitem__(self, name: str) -> Any:
        return self._values[name]

    def __contains__(self, name: object) -> bool:
        return name in self._values

    def __iter__(self) -> Iterator[tuple[str, Any]]:
        return iter(self._values.items())

    def __len__(self) -> int:
        return len(self._values)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Arguments):
            return self._values == other._values
        return self._values == other if isinstance(other, Mapping) else NotImplemented

    __hash__: ClassVar[None]  # type: ignore[assignment]  # the values may be lists

    def __repr__(self) -> str:
        shown = {name: "[redacted]" if name in self._hidden else reprlib.repr(value) for name, value in self}
        return ", ".join(f"{name}={text}" for name, text in shown.items())


def arguments_of(
    registry: Registry, name: str, payload: Mapping[str, Any], options: Mapping[str, Any] | None = None
) -> Arguments:
    """
    Restore the arguments in a payload. If the job is not registered, they stay JSON values and none of them is printed.
    """
    try:
        payload = registry.keyring.decrypt(payload)
        signature = registry.find(name).signature
        return Arguments(signature.complete(signature.decode(payload)), signature.sensitive, options)
    except SqlQueueError:
        return Arguments(without_reserved(payload), payload, options)


def result_of(registry: Registry, job: HeldJob, status: str) -> Any:
    """
    The return value of a run, after a round trip through JSON.
    """
    if status != Status.DONE or job.report.result is None:
        return None
    serializer = registry.find(job.delivery.name).signature.result_serializer()
    return serializer.decode(read_value(job.report.result, "result"))


@dataclass(frozen=True, slots=True)
class PushedJob:
    """
    A push that `queue.fake()` has recorded.
    """

    id: int
    """A number that no job in the database has."""
    name: str
    arguments: Arguments
    queue: str
    priority: int
    delay: float
    """Seconds. 0 for a job that is due at once, or at `available_at`."""
    available_at: datetime | None
    max_attempts: int
    unique: str | Key | bool | None = field(repr=False)
    deadline: datetime | float | None
    """A timestamp, or seconds from the push."""
    headers: Mapping[str, str] = field(repr=False)
    fair_by: str | None = None
    shard: str | None = field(default=None, repr=False)
    """None if the queue has no shards, or if neither the options nor the session identify one."""

    def __str__(self) -> str:
        due = ""
        if self.available_at:
            due = f", available_at={self.available_at.isoformat()}"
        elif self.delay:
            due = f", delay={plain_number(self.delay)}"
        priority = f", priority={self.priority}" if self.priority else ""
        return f"{self.name}({self.arguments!r}) on queue {self.queue}{priority}{due}"


@dataclass(frozen=True, slots=True)
class JobRun:
    """
    One run of a job, and how it ended.
    """

    id: int
    name: str
    queue: str
    attempt: int
    arguments: Arguments
    status: str
    """
    `done`, `retrying`, `failed`, `released`, `discarded`, `lost` if its lease ended first, or `died` with its worker.
    """
    note: str = ""
    error: BaseException | None = field(default=None, repr=False)
    """What the handler raised, if the run failed."""
    reason: Reason | str | None = None
    """Why the job failed without being run."""
    result: Any = field(default=None, repr=False, hash=False)
    """What `Queue.result` would return. None unless the job is done and its result is kept."""
    shard: str | None = field(default=None, repr=False)
    output: Sequence[Output] = field(default=(), repr=False, compare=False)
    """What this run has added to the job's output, log records included."""

    def __str__(self) -> str:
        note = f" ({self.note})" if self.note else ""
        return f"{self.name}({self.arguments!r}), attempt {self.attempt}: {self.status}{note}"


class Recorded[T](Sequence[T]):
    """
    A list of records that a test can read and not change.
    """

    def __init__(self, records: list[T] | None = None) -> None:
        self._records = [] if records is None else records

    @overload
    def __getitem__(self, place: int) -> T: ...
    @overload
    def __getitem__(self, place: slice) -> list[T]: ...
    def __getitem__(self, place: int | slice) -> T | list[T]:
        return self._records[place]

    def __len__(self) -> int:
        return len(self._records)
