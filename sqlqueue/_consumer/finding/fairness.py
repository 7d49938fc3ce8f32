"""
Serves the fair keys of a lane round-robin.

A lane is claimed in the plain order until its rows show fair keys, and again while only one key has due jobs. The
remembered keys only decide the order: the plain order fills the rest of a claim, so no job waits for its key while a
slot is free.
"""

import math
from collections import Counter, deque
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import islice
from typing import Any

import sqlalchemy as sa

from sqlqueue._consumer.lanes import Lane
from sqlqueue._consumer.requests import KeyLoad
from sqlqueue._consumer.screening import Screening
from sqlqueue._consumer.search_budget import FULL_SCAN, REGULAR, Budget
from sqlqueue._database import by_ready_index, database_of, now
from sqlqueue._database.schema import EARLIEST, Query, Tables, built_once, in_utc
from sqlqueue._driver.claim import ClaimedRow
from sqlqueue._driver.claim_filter import ClaimFilter, key_range
from sqlqueue._driver.states import outside_grace
from sqlqueue._model.jobs.stored_keys import fair_prefix

from .known_lanes import LATE_COMMIT
from .round_robin import Contender, QueueShares, share_out
from .search_steps import SearchStep, SearchSteps

__all__ = ["FairLane", "Fairness"]

MAX_KEYS_PER_CLAIM = 200  # each is a branch of a UNION, except on PostgreSQL
MAX_KEYS_PER_SEARCH = 2000
MAX_KEYS = 10_000  # remembered for one lane. With more, each gets one job whenever the search reaches it
MAX_LANES = 256
MAX_ROUNDS = 4  # of asking other keys in place of those that had no more jobs
SEARCH_EVERY = 0.05  # seconds
UNKNOWN_SECONDS = 10.0  # a key's jobs count as slow until one has ended

type Position = tuple[datetime, int]
"""The due time and id at which the read of a fair key's jobs starts."""
START: Position = (EARLIEST, 0)


@dataclass(eq=False)
class FairLane:
    """
    The fair keys of one lane that had due jobs. Threads may share it: each access to `_keys` is one atomic call.
    """

    _tables: Tables
    _clock: Callable[[], float]
    _budget: Budget
    _queue: str
    _priority: int

    def __post_init__(self) -> None:
        self._keyless = fair_prefix(self._queue, self._priority)
        self._keys: dict[str, Position] = {}
        """In the order in which they are served."""
        self._last_found = ""
        """Where the next search continues, if there are more keys than one search returns."""
        self._searched: Lane | None = None
        self._searched_at = -math.inf

    @property
    def is_contended(self) -> bool:
        return len(self._keys) > 1

    def key_of(self, row: ClaimedRow) -> str:
        """
        The row's fair key. A key of another lane, which remains when plain SQL moves a job, is ignored.
        """
        return row.fair_key if row.fair_key and row.fair_key.startswith(self._keyless) else self._keyless

    def search(
        self, connection: sa.Connection, lane: Lane, *, is_eager: bool, leased: Sequence[ClaimedRow] = ()
    ) -> None:
        """
        Find the fair keys with due jobs, unless that was done too recently. New keys go last, longest waiting first.

        Args:
            is_eager: if it is cheap, also search whenever the lanes were read anew.
            leased: rows that the caller may put back. Their keys come first.
        """
        began = self._clock()
        before = self._searched
        is_eager = is_eager and lane is not self._searched
        search = ("keys", self._keyless)
        full_scan = ("keyless", self._keyless)
        if len(self._keys) > MAX_KEYS or not self._may_run(search, REGULAR, began, is_eager):
            return
        low, high = key_range(self._queue, self._priority)
        database = database_of(connection.dialect)
        keys = database.find_fair_keys(connection, self._tables, self._last_found or low, high, MAX_KEYS_PER_SEARCH)
        self._last_found = keys[-1][0] if len(keys) == MAX_KEYS_PER_SEARCH else ""
        found = [((in_utc(first), 0), key) for key, first in keys]
        # Jobs without a key have no index of their own. The whole backlog is read seldom, and otherwise what has become
        # due since.
        is_full = before is None or self._may_run(full_scan, FULL_SCAN, began, is_eager)
        if before is not None and not is_full and self._keyless not in self._keys:
            found += self._find_keyless(connection, max(before.searched, EARLIEST + LATE_COMMIT) - LATE_COMMIT)
        self._searched_at = self._clock()
        self._budget.spend(search, self._searched_at - began)
        if is_full:
            found += self._find_keyless(connection, EARLIEST)
            self._budget.spend(full_scan, self._clock() - self._searched_at)
        first = {self.key_of(row): (in_utc(row.due), 0) for row in leased[::-1]}
        positions = {key: position for position, key in sorted(found)}
        self._keys.update({self.key_of(row): START for row in leased} | positions | first)
        self._searched = lane

    def _may_run(self, search: tuple[str, str], factor: int, now: float, is_eager: bool) -> bool:
        is_due = now - self._searched_at >= SEARCH_EVERY and not self._budget.pause(search, factor=factor)
        return is_due or (is_eager and self._budget.cost(search) < SEARCH_EVERY)

    def rewind(self, row: ClaimedRow) -> None:
        """
        Move the read position of a fair key back to this row, whose lease was undone.
        """
        key = self.key_of(row)
        self._keys[key] = min(self._keys.get(key, START), (in_utc(row.due), 0))

    def _find_keyless(self, connection: sa.Connection, since: datetime) -> list[tuple[Position, str]]:
        rows = connection.execute(_keyless(self._tables, locks=False), self._keyless_values((since, 0), 1, ()))
        return [((row.available_at, row.id), self._keyless) for row in rows]

    def _keyless_values(self, position: Position, count: int, skip: Sequence[int]) -> dict[str, Any]:
        low, high = key_range(self._queue, self._priority)
        lane = {"queue": self._queue, "priority": self._priority, "low": low, "high": high}
        return lane | {"after": position[0], "after_id": position[1], "count": count, "skip": skip}

    def take(
        self, connection: sa.Connection, lane: Lane, wanted: ClaimFilter, load: KeyLoad, screening: Screening
    ) -> SearchSteps[list[int]]:
        """
        Lock the first jobs of the next fair keys, yield filters that lease them, and count them in `load`.

        It stops when only one key is left.

        Returns the ids of the leased rows, in the order in which they should start.
        """
        # A key whose job the filter refuses stays next, or it might be next only in claims that prefetch. But
        # abandoned jobs may be refused for long, and their keys would be in the way of all others.
        keeps_positions = not screening.takes_no_abandoned
        ids: list[int] = []
        exhausted: set[str] = set()
        for _ in range(MAX_ROUNDS):
            window = list(islice(self._keys, MAX_KEYS_PER_CLAIM + len(exhausted)))
            keys = [key for key in window if key not in exhausted][:MAX_KEYS_PER_CLAIM]
            if len(ids) == wanted.limit or not keys or not self.is_contended:
                break
            picks = share_out(wanted.limit - len(ids), _contenders(keys, load))
            shares = Counter(picks)
            locked = self._lock(connection, shares, screening.skip, screening.grace)
            by_id = replace(wanted, limit=len(locked), after=None, ids=list(locked), only_due=True)
            step = SearchStep(lane, by_id)
            if locked:
                yield step
            lines: dict[str, deque[ClaimedRow]] = {key: deque() for key in shares}
            for row in step.rows:
                lines[locked[row.id]].append(row)
            load.held.update({key: len(line) for key, line in lines.items()})
            exhausted.update(key for key, line in lines.items() if len(line) < shares[key])
            keyless = lines.get(self._keyless)
            if keyless and self._keyless not in exhausted:
                self._keys[self._keyless] = in_utc(keyless[-1].due), keyless[-1].id
            found = Counter(locked.values())
            self._rotate([key for key in picks if not keeps_positions or len(lines[key]) == found[key]], shares - found)
            ids += [lines[key].popleft().id for key in picks if lines[key]]
        return ids

    def _lock(self, connection: sa.Connection, wanted: Counter[str], skip: Sequence[int], grace: int) -> dict[int, str]:
        """
        Lock the first jobs of these fair keys. Returns each job's key by id.

        Jobs whose lease ended within `grace` seconds are not locked, or their workers' renewals would skip them.
        """
        database = database_of(connection.dialect)
        condition = outside_grace(database, grace) if grace else None
        locked: dict[int, str] = {}
        shares = [(key, self._keys.get(key, START)[0], count) for key, count in wanted.items() if key != self._keyless]
        if shares:
            lane = (self._queue, self._priority)
            locked.update(database.lock_fair_shares(connection, self._tables, lane, shares, skip, condition=condition))
        if count := wanted[self._keyless]:
            values = self._keyless_values(self._keys.get(self._keyless, START), count, skip)
            query = _keyless(self._tables, database.locks_rows and not grace)  # MariaDB locks all that it reads
            ids = connection.scalars(query.where(sa.text(condition)) if condition else query, values)
            locked.update(dict.fromkeys(ids, self._keyless))
        return locked

    def _rotate(self, picks: Sequence[str], empty: Container[str]) -> None:
        """
        Move the served fair keys to the end of the round-robin, and forget those without more jobs.

        At `MAX_KEYS`, forget served keys too, to make room for new ones.
        """
        for key in reversed(dict.fromkeys(reversed(picks))):
            position = self._keys.pop(key, None)
            if position is not None and key not in empty and len(self._keys) < MAX_KEYS:
                self._keys[key] = position


@dataclass(eq=False)
class Fairness:
    """
    Which fair key and which weighted queue is next, for one consumer.
    """

    _tables: Tables
    _clock: Callable[[], float]
    _budget: Budget
    queues: QueueShares = field(default_factory=QueueShares)
    _lanes: dict[tuple[str, int], FairLane] = field(default_factory=dict)

    def contended(self, lane: Lane) -> FairLane | None:
        found = self._lanes.get((lane.queue, lane.priority))
        return found if found is not None and found.is_contended else None

    def of(self, lane: Lane) -> FairLane:
        name = lane.queue, lane.priority
        if name not in self._lanes and len(self._lanes) >= MAX_LANES:  # most may be long gone
            self._lanes.clear()
        if found := self._lanes.get(name):
            return found
        return self._lanes.setdefault(name, FairLane(self._tables, self._clock, self._budget, *name))


def _contenders(keys: Sequence[str], load: KeyLoad) -> list[Contender]:
    """
    Weight fair keys so that all get the same number of slots, and the same seconds of prefetched work.

    If all got the same number of jobs, slow jobs would soon fill every slot.
    """
    even_share = math.ceil(load.slots / len(keys))
    return [Contender(key, load.held[key], 1 / load.seconds.get(key, UNKNOWN_SECONDS), even_share) for key in keys]


@built_once
def _keyless(tables: Tables, locks: bool) -> Query:
    jobs = tables.jobs.c
    after = sa.bindparam("after", type_=tables.jobs.c.available_at.type)
    query = sa.select(jobs.id, jobs.available_at).where(
        jobs.queue == sa.bindparam("queue"),
        jobs.priority == sa.bindparam("priority"),
        jobs.available_at.between(after, now()),
        (jobs.available_at > after) | (jobs.id >= sa.bindparam("after_id")),
        ~sa.func.coalesce(jobs.fair_key, "").between(sa.bindparam("low"), sa.bindparam("high")),
        jobs.id.not_in(sa.bindparam("skip", expanding=True)),
    )
    query = query.order_by(jobs.available_at, jobs.id).limit(sa.bindparam("count", type_=sa.Integer()))
    query = by_ready_index(query, tables)
    return query.with_for_update(skip_locked=True) if locks else query
