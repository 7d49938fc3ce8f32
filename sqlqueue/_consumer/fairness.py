"""
Lets the keys of a lane take turns.

A lane is claimed in the plain order until its rows show that it has keys, and again while only one key has due jobs. What is remembered
here only decides the order: the plain order fills whatever the keys leave, so no job waits for it while a slot is free.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from itertools import islice
from types import MappingProxyType
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._database import by_ready_index, database_of, now
from .._database.dialects.claim_filter import key_range
from .._database.schema import EARLIEST, Query, Tables, built_once, in_utc
from .._jobs.stored_keys import fair_prefix
from .lanes import LATE_COMMIT
from .leases import ClaimedRow, Lane
from .pacing import pause_after
from .shares import Contender, QueueShares, share_out

__all__ = ["FairLane", "Fairness", "KeyLoad"]

MAX_KEYS_PER_CLAIM = 200  # each is a branch of a UNION, except on PostgreSQL
MAX_KEYS_PER_SEARCH = 2000
MAX_KEYS = 10_000  # remembered for one lane. With more, each has one turn whenever the search comes by
MAX_LANES = 256
ROUNDS = 4  # of asking other keys in place of those that had no more jobs
SEARCH_EVERY = 0.05  # seconds
CHEAP_CLAIM, ASKING_SHARE = 0.01, 15
UNKNOWN_SECONDS = 10.0  # a key's jobs count as slow until one has ended
KEYS_SHARE, KEYLESS_SHARE = 10, 50  # a search may follow after so many times as long as the last one took

Position = tuple[datetime, int]
"""The due time and id from which on the jobs of a key are read."""
START: Position = (EARLIEST, 0)


class KeyLoad(NamedTuple):
    """
    What a worker knows about keys, as they are stored. Jobs without one count under the prefix of their lane.
    """

    held: Counter[str]
    """The jobs that run or wait for a slot."""
    seconds: Mapping[str, float] = MappingProxyType({})
    """How long their jobs take."""
    slots: int = 1

    def contenders(self, keys: Sequence[str]) -> list[Contender]:
        """
        Each key gets as many slots, and as many seconds of prefetched work. In equal numbers, slow jobs would soon fill all slots.
        """
        even_share = math.ceil(self.slots / len(keys))
        return [Contender(key, self.held[key], 1 / self.seconds.get(key, UNKNOWN_SECONDS), even_share) for key in keys]


@dataclass(slots=True)
class _Throttle:
    share: int
    ended: float = -math.inf
    took: float = 0.0

    def allows(self, now: float, *, is_eager: bool) -> bool:
        return (is_eager and self.took < SEARCH_EVERY) or now - self.ended >= max(pause_after(self.took, self.share), SEARCH_EVERY)

    def note(self, began: float, ended: float) -> None:
        self.ended, self.took = ended, ended - began


@dataclass(eq=False)
class FairLane:
    """
    The keys of one lane that had due jobs. Threads may share it: each access to `_keys` is one atomic call.
    """

    _tables: Tables
    _clock: Callable[[], float]
    _queue: str
    _priority: int

    def __post_init__(self) -> None:
        self._keyless = fair_prefix(self._queue, self._priority)
        self._keys: dict[str, Position] = {}
        """The first is next."""
        self._last_found = ""
        """Where the search goes on, if there are more keys than one finds."""
        self._searches, self._full_searches = _Throttle(KEYS_SHARE), _Throttle(KEYLESS_SHARE)
        self._searched: Lane | None = None

    @property
    def is_contended(self) -> bool:
        return len(self._keys) > 1

    def key_of(self, row: ClaimedRow) -> str:
        """
        The key of another lane counts as none. It is left when SQL or an older release moves a job.
        """
        return row.fair_key if row.fair_key and row.fair_key.startswith(self._keyless) else self._keyless

    def search(self, connection: sa.Connection, lane: Lane, *, is_eager: bool, leased: Sequence[ClaimedRow] = ()) -> None:
        """
        Find the keys that have due jobs, if it is time to. New ones come last, the longest waiting first.

        Args:
            is_eager: also after each search for lanes, if that is cheap.
            leased: rows that the caller may put back. Their keys come first.
        """
        began, before, is_eager = self._clock(), self._searched, is_eager and lane is not self._searched
        if len(self._keys) > MAX_KEYS or not self._searches.allows(began, is_eager=is_eager):
            return
        low, high = key_range(self._queue, self._priority)
        database = database_of(connection.dialect)
        keys = database.find_fair_keys(connection, self._tables, self._last_found or low, high, MAX_KEYS_PER_SEARCH)
        self._last_found = keys[-1][0] if len(keys) == MAX_KEYS_PER_SEARCH else ""
        found = [((in_utc(first), 0), key) for key, first in keys]
        # Jobs without a key have no index of their own. The whole backlog is read seldom, and otherwise what has become due since.
        is_full = before is None or self._full_searches.allows(began, is_eager=is_eager)
        if before is not None and not is_full and self._keyless not in self._keys:
            found += self._find_keyless(connection, max(before.searched, EARLIEST + LATE_COMMIT) - LATE_COMMIT)
        self._searches.note(began, self._clock())
        if is_full:
            found += self._find_keyless(connection, EARLIEST)
            self._full_searches.note(self._searches.ended, self._clock())
        first = {self.key_of(row): (in_utc(row.due), 0) for row in leased[::-1]}
        positions = {key: position for position, key in sorted(found)}
        self._keys.update({self.key_of(row): START for row in leased} | positions | first)
        self._searched = lane

    def rewind(self, row: ClaimedRow) -> None:
        """
        A leased row was put back at its position.
        """
        key = self.key_of(row)
        self._keys[key] = min(self._keys.get(key, START), (in_utc(row.due), 0))

    def _find_keyless(self, connection: sa.Connection, since: datetime) -> list[tuple[Position, str]]:
        rows = connection.execute(_keyless(self._tables, False), self._keyless_values((since, 0), 1, ()))
        return [((row.available_at, row.id), self._keyless) for row in rows]

    def _keyless_values(self, position: Position, count: int, skip: Sequence[int]) -> dict[str, Any]:
        low, high = key_range(self._queue, self._priority)
        lane = {"queue": self._queue, "priority": self._priority, "low": low, "high": high}
        return lane | {"after": position[0], "after_id": position[1], "count": count, "skip": skip}

    def take(
        self,
        connection: sa.Connection,
        count: int,
        load: KeyLoad,
        skip: Sequence[int],
        lease: Callable[[list[int]], list[ClaimedRow]],
        *,
        keeps_places: bool,
    ) -> list[ClaimedRow]:
        """
        Lease up to so many jobs in turns, and add them to `load`. It stops when only one key is left.

        Args:
            lease: leases those of the locked jobs that the claim may take.
            keeps_places: a key with a job that the claim may not take stays next. Or its turns might all fall to claims that prefetch.
        """
        rows: list[ClaimedRow] = []
        exhausted: set[str] = set()
        for _ in range(ROUNDS):
            window = list(islice(self._keys, MAX_KEYS_PER_CLAIM + len(exhausted)))
            keys = [key for key in window if key not in exhausted][:MAX_KEYS_PER_CLAIM]
            if len(rows) == count or not keys or not self.is_contended:
                break
            turns = share_out(count - len(rows), load.contenders(keys))
            wanted = Counter(turns)
            locked = self._lock(connection, wanted, skip)
            lines: dict[str, deque[ClaimedRow]] = {key: deque() for key in wanted}
            for row in lease(list(locked)) if locked else ():
                lines[locked[row.id]].append(row)
            load.held.update({key: len(line) for key, line in lines.items()})
            exhausted.update(key for key, line in lines.items() if len(line) < wanted[key])
            if (keyless := lines.get(self._keyless)) and self._keyless not in exhausted:
                self._keys[self._keyless] = in_utc(keyless[-1].due), keyless[-1].id
            found = Counter(locked.values())
            self._rotate([key for key in turns if not keeps_places or len(lines[key]) == found[key]], wanted - found)
            rows += [lines[key].popleft() for key in turns if lines[key]]
        return rows

    def _lock(self, connection: sa.Connection, wanted: Counter[str], skip: Sequence[int]) -> dict[int, str]:
        """
        Lock the first jobs of these keys. Returns their keys by id.
        """
        database, locked = database_of(connection.dialect), dict[int, str]()
        if shares := [(key, self._keys.get(key, START)[0], count) for key, count in wanted.items() if key != self._keyless]:
            locked.update(database.lock_fair_shares(connection, self._tables, (self._queue, self._priority), shares, skip))
        if count := wanted[self._keyless]:
            values = self._keyless_values(self._keys.get(self._keyless, START), count, skip)
            locked.update(dict.fromkeys(connection.scalars(_keyless(self._tables, database.locks_rows), values), self._keyless))
        return locked

    def _rotate(self, turns: Sequence[str], empty: Container[str]) -> None:
        """
        Move the keys that had a turn to the end, and forget those without more jobs. If the search has more to find, make room for those.
        """
        for key in reversed(dict.fromkeys(reversed(turns))):
            if (position := self._keys.pop(key, None)) is not None and key not in empty and len(self._keys) < MAX_KEYS:
                self._keys[key] = position


@dataclass(eq=False)
class Fairness:
    """
    Whose turn it is, for one consumer.
    """

    _tables: Tables
    _clock: Callable[[], float]
    queues: QueueShares = field(default_factory=QueueShares)
    _lanes: dict[tuple[str, int], FairLane] = field(default_factory=dict)
    _ask_at: float = -math.inf

    @contextmanager
    def asking(self, *, is_eager: bool) -> Iterator[bool]:
        """
        Whether the claim in the block should ask if its lane has keys. Under an old snapshot that passes over all finished jobs with keys.
        """
        asks = (began := self._clock()) >= self._ask_at or is_eager
        yield asks
        if asks and (took := self._clock() - began) > CHEAP_CLAIM:
            self._ask_at = began + took + pause_after(took, ASKING_SHARE - 1)

    def contended(self, lane: Lane) -> FairLane | None:
        found = self._lanes.get((lane.queue, lane.priority))
        return found if found is not None and found.is_contended else None

    def of(self, lane: Lane) -> FairLane:
        name = lane.queue, lane.priority
        if name not in self._lanes and len(self._lanes) >= MAX_LANES:  # most may be gone long since
            self._lanes.clear()
        return self._lanes.get(name) or self._lanes.setdefault(name, FairLane(self._tables, self._clock, *name))


@built_once
def _keyless(tables: Tables, locks: bool) -> Query:
    jobs, after = tables.jobs.c, sa.bindparam("after", type_=tables.jobs.c.available_at.type)
    query = sa.select(jobs.id, jobs.available_at).where(
        jobs.queue == sa.bindparam("queue"),
        jobs.priority == sa.bindparam("priority"),
        jobs.available_at.between(after, now()),
        (jobs.available_at > after) | (jobs.id >= sa.bindparam("after_id")),
        ~sa.func.coalesce(jobs.fair_key, "").between(sa.bindparam("low"), sa.bindparam("high")),
        jobs.id.not_in(sa.bindparam("skip", expanding=True)),
    )
    query = by_ready_index(query.order_by(jobs.available_at, jobs.id).limit(sa.bindparam("count", type_=sa.Integer())), tables)
    return query.with_for_update(skip_locked=True) if locks else query
