"""
Which rows a claim takes, and what it reads of them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from ..._jobs.stored_keys import fair_prefix
from ..schema import FAR

__all__ = ["ABANDONED", "CLAIMED", "LEASED", "MAX_PREFETCH_BYTES", "ClaimFilter", "key_range"]


ABANDONED = "abandoned"
"""The token of a job that was parked after its worker died. Otherwise its ended lease shows that, but a parked row has none."""
MAX_PREFETCH_BYTES = 16 * 1024
"""Bytes of a payload that may wait in a worker's memory."""
CLAIMED = (
    *("id", "name", "payload", "attempts", "max_attempts", "headers", "deadline", "unique_key", "last_error"),
    *("batch_id", "ordered_by", "chained", "due", "reserved_until", "reserved_by", "reserved_token"),
)
"""
What a claim reads of a row. `chained` is whether other links of a chain follow, and `due` is `available_at` as it was before the claim. The
clock follows as `now`, and then `created`: the time of the push, or NULL if it equals `due`, as it does for most jobs. Last come
the row's new `place`, which only PostgreSQL has, and its `fair_key`.
"""

LEASED = (*CLAIMED, "now", "created", "place", "fair_key")
"""All columns of a leased row."""


def key_range(queue: str, priority: int) -> tuple[str, str]:
    """
    The fair keys of a lane lie between these.
    """
    prefix = fair_prefix(queue, priority)
    return prefix, prefix[:-1] + chr(ord(prefix[-1]) + 1)


@dataclass(frozen=True, slots=True)
class ClaimFilter:
    """
    Which due jobs a claim takes.
    """

    queue: str
    priority: int
    limit: int
    after: tuple[Any, int] | None = None
    """The due time and id of the first row to read. Rows before it are gone or taken."""
    fresh_only: bool = False
    """No jobs whose last worker died."""
    prefetch: bool = False
    """The jobs are going to wait in memory: only small ones that have another attempt if the worker dies."""
    plain: bool = False
    """No jobs that hold a unique key, belong to a batch or have to run in order."""
    never_rerun: Collection[str] = ()
    """The names of jobs that are not repeated when their worker dies. They must not be prefetched."""
    skip: Collection[int] = ()
    """The ids of jobs to leave."""
    ids: Sequence[int] = ()
    """Only these jobs, also if they are parked."""
    name: str | None = None
    """Only jobs of this name, to fill a chunk."""
    max_bytes: int | None = None
    """No larger payloads."""
    only_due: bool = False
    """Of `ids`, take those that a claim of the lane could take."""
    reads_keys: bool = False
    """The tables have fair keys."""
    asks_for_keys: bool = True

    @property
    def unparks(self) -> bool:
        return bool(self.ids) and not self.only_due

    @property
    def due_column(self) -> str:
        """
        The position of a row in its lane.
        """
        return "due_at" if self.unparks else "available_at"

    @property
    def values(self) -> dict[str, Any]:
        """
        The parameters of a statement.
        """
        values = {"queue": self.queue, "priority": self.priority, "limit": self.limit, "name": self.name}
        values["low"], values["high"] = key_range(self.queue, self.priority)
        return values if self.after is None else values | {"after": self.after[0], "after_id": self.after[1]}

    def is_due(self, now: str, column: str = "available_at") -> str:
        return f"({column} <= {now} OR {column} > '{FAR:%Y-%m-%d}')" if self.unparks else f"{column} <= {now}"

    def fair_key(self, column: str, jobs: str) -> str:
        """
        The row's key. With `asks_for_keys`, an empty string instead of none if its lane has keys, which saves a statement.
        """
        any_key = f"(SELECT '' FROM {jobs} WHERE fair_key > :low AND fair_key < :high ORDER BY fair_key LIMIT 1)"
        if not (self.reads_keys and self.asks_for_keys):
            return column if self.reads_keys else "NULL"
        return f"COALESCE({column}, {repr('') if self.only_due else any_key})"  # with `only_due`, keys take turns already

    def conditions(self, length_in_bytes: str, among_ids: str = "") -> Iterator[str]:
        """
        The conditions as SQL. Only numbers and checked names are written into it.
        """
        if self.ids:
            yield among_ids or f"id IN ({', '.join(map(str, self.ids))})"
            yield "COALESCE(queue, '') = :queue AND priority + 0 = :priority"  # so that no planner reads the lane's index instead
        else:
            yield "queue = :queue AND priority = :priority"
        if self.name is not None:
            yield "name = :name"
        if self.max_bytes is not None:
            yield f"{length_in_bytes}(payload) <= {self.max_bytes}"
        if self.unparks or self.fresh_only or self.prefetch:
            yield f"reserved_until IS NULL AND COALESCE(reserved_token, '') <> '{ABANDONED}'"
        if self.prefetch:
            yield f"attempts < max_attempts - 1 AND {length_in_bytes}(payload) <= {MAX_PREFETCH_BYTES}"
            if self.never_rerun:
                yield f"name NOT IN ({', '.join(repr(name) for name in sorted(self.never_rerun))})"
        if self.plain:
            yield "unique_key IS NULL AND batch_id IS NULL AND ordered_by IS NULL"
        if self.skip:
            yield f"id NOT IN ({', '.join(map(str, sorted(self.skip)))})"
