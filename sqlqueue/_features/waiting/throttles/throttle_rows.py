"""
The rows of a throttle in the table of keys, apart from the waiting list.

- Its *state* says when the next job may start. `permits.py` and `breakers.py` write it. A row whose `expires_at` has
  passed means the same as no row, so it may be deleted at any time.
- Its `ListInfo` exists while jobs wait. It has the throttle's settings, for workers that have run none of these jobs.

Under an old snapshot a busy row is continued in the journal. The state of a rate then has a time that is never earlier
than the true one, and is rewritten once a minute.
"""

import hashlib
import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import Database, database_of, now, read_by_keys
from sqlqueue._database.schema import EARLIEST, FAR, Query, Tables, built_once
from sqlqueue._features.waiting.journal import FORWARDED, OWNER, Entry, Journal
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.key_kinds import KeyKind, info_key, shared_key, split_key, throttle_of_info

__all__ = [
    "BREAKER_OPEN",
    "MARGIN",
    "THROTTLE",
    "ListInfo",
    "all_infos",
    "digest_of",
    "info_text",
    "infos_in",
    "lock_state",
    "next_free_of",
    "read_infos",
    "read_next_free",
    "set_state",
    "state_key",
    "update_info",
]

THROTTLE = "throttle"
BREAKER_OPEN = "closed"  # released versions store this word, although the breaker is open
"""In the column `owner` of a breaker's state: jobs pause until the row expires."""
MARGIN = timedelta(minutes=1)  # how much later than the journal's time the row's time may be
TRIES = 5  # to lock a state that a sweep deletes at the same time
# The index finds all `ListInfo` rows, as no other key expires between these times. Slots and locks expire later.
INFO_EXPIRY = datetime(9400, 1, 1, tzinfo=UTC)
EARLIEST_INFO_EXPIRY = datetime(5000, 1, 1, tzinfo=UTC)  # a test's clock moves all times back
SEVERAL = "*"


# --- the state --------------------------------------------------------------------------------------------------------


def state_key(throttle: Throttle, worker: str | None) -> str:
    """
    The key of the row that says when this worker may start the next job.
    """
    if not throttle.is_per_worker:
        return throttle.key
    name = split_key(throttle.key).text.rsplit("@", 1)[0]
    return shared_key(KeyKind.RATE, "", f"{name}@{worker}")


def lock_state(connection: sa.Connection, tables: Tables, key: str, list_key: str = "") -> sa.Row[Any]:
    """
    Lock the state of a throttle. A missing row is inserted as just expired.

    Returns `key`, `expires_at`, the count as `number`, `owner`, and the clock as `moment`. The text and count of the
    `ListInfo` row with the key `list_key`, which is not locked, are `info` and `waiter_cost`.
    """
    for _ in range(TRIES):
        row = connection.execute(_locking_state(tables), {"named": key, "info": list_key}).one_or_none()
        if row is not None:
            return row
        database_of(connection.dialect).insert_if_absent(connection, tables.keys, {"key": key, "expires_at": now()})
    raise RuntimeError("cannot lock a row of the keys table, because it keeps being deleted")


def set_state(
    connection: sa.Connection,
    tables: Tables,
    key: str,
    expires_at: datetime,
    *,
    count: int = 0,
    owner: str | None = None,
) -> None:
    connection.execute(_setting_state(tables), {"named": key, "expires_at": expires_at, "count": count, "owner": owner})


def next_free_of(state: sa.Row[Any], entry: Entry | None) -> datetime:
    """
    A rate's `next_free`, from its row, or from its entry in the journal if the row is forwarded.
    """
    stored: datetime = state.expires_at
    return stored if entry is None else entry.expires_at or stored - MARGIN


def read_next_free(
    connection: sa.Connection, tables: Tables, infos: Mapping[str, ListInfo], worker: str | None
) -> dict[str, datetime]:
    """
    By key, a rate's `next_free` or the end of a breaker's pause. It is `EARLIEST` if there is none.
    """
    state_keys = {key: state_key(info.throttle, worker) for key, info in infos.items()}
    query = _reading(tables, database_of(connection.dialect), lock=False)
    rows = read_by_keys(connection, query, set(state_keys.values()))
    journal = Journal(connection, tables, KeyKind.RATE)
    journal.read(row.key for row in rows if row.owner == OWNER)
    found = {}
    for row in rows:
        if row.owner == BREAKER_OPEN or not KeyKind.BREAKER.matches(row.key):
            found[row.key] = next_free_of(row, journal[row.key] if row.owner == OWNER else None)
    return {key: found.get(state, EARLIEST) for key, state in state_keys.items()}


# --- the list info ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ListInfo:
    """
    The stored description of a throttle's waiting list.
    """

    throttle: Throttle
    """The settings of the last request, with the cost of the next waiter as far as it is known."""
    queue: str
    """A digest of the queue of all its waiters so far, or `SEVERAL`."""
    fair_key: str
    """The same for their fair keys."""
    is_outdated: bool = False
    """A worker's code declares other settings. The next request for a permit corrects the state."""
    has_costs: bool = False
    """Some waiter so far has asked for another number of permits than one."""
    woken: int | None = None
    """The last job that was woken."""
    floor: int = 0
    """No waiter has a lower rank. Only the journal keeps it."""
    entry: Entry | None = None
    """Its entry in the journal, if the row is forwarded."""

    @classmethod
    def begin(cls, throttle: Throttle, job: Delivery) -> ListInfo:
        return cls(throttle, digest_of(job.queue), digest_of(job.fair_key or ""), has_costs=throttle.cost != 1)

    @classmethod
    def from_text(cls, key: str, text: str) -> ListInfo:
        interval, burst, is_per_worker, is_outdated, queue, fair_key = json.loads(text)
        throttle = Throttle(key, timedelta(microseconds=interval), burst, bool(is_per_worker))
        return cls(throttle, queue, fair_key, bool(is_outdated))

    @property
    def has_several_queues(self) -> bool:
        return self.queue == SEVERAL

    @property
    def has_several_fair_keys(self) -> bool:
        return self.fair_key == SEVERAL

    def with_cost(self, cost: int) -> ListInfo:
        return replace(self, throttle=self.throttle._replace(cost=cost), has_costs=True)

    def without_next(self) -> ListInfo:
        """
        After the next waiter may have left. The lowest cost brings a tick soon, which reads the real one.
        """
        return self.with_cost(0) if self.has_costs else self

    def joined_by(self, job: Delivery, cost: int) -> ListInfo:
        alone = ListInfo.begin(self.throttle, job)
        queue = self.queue if self.queue == alone.queue else SEVERAL
        fair_key = self.fair_key if self.fair_key == alone.fair_key else SEVERAL
        joined = replace(self, queue=queue, fair_key=fair_key)
        # It may be next, which the next tick finds out.
        return joined.with_cost(min(cost, self.throttle.cost)) if self.has_costs or cost != 1 else joined

    def to_text(self) -> str:
        _, interval, burst, is_per_worker, _ = self.throttle
        numbers = interval // timedelta.resolution, burst, int(is_per_worker), int(self.is_outdated)
        return json.dumps([*numbers, self.queue, self.fair_key], separators=(",", ":"))

    def to_row(self, *, is_forwarded: bool) -> dict[str, Any]:
        job_id = FORWARDED if is_forwarded else self.woken
        row = {"key": info_key(self.throttle.key), "job_id": job_id, "owner": self.to_text()}
        # Not in the text, of which release 1.0 reads exactly six values.
        return row | {"expires_at": INFO_EXPIRY, "count": self.throttle.cost if self.has_costs else None}


def digest_of(text: str) -> str:
    """
    A queue or a fair key as a `ListInfo` stores it.
    """
    return hashlib.sha256(text.encode()).hexdigest()[:8]


def read_infos(
    connection: sa.Connection, tables: Tables, keys: Collection[str], journal: Journal, *, lock: bool
) -> tuple[dict[str, ListInfo], datetime]:
    """
    The `ListInfo` of each of these throttles that has waiters, and the database's time if there are any.
    """
    query = _reading(tables, database_of(connection.dialect), lock)
    return infos_in(read_by_keys(connection, query, map(info_key, keys)), journal)


def infos_in(rows: Iterable[sa.Row[Any]], journal: Journal) -> tuple[dict[str, ListInfo], datetime]:
    """
    Parse the rows of `all_infos`. Returns each throttle's `ListInfo`, and the database's time.
    """
    by_key = {throttle_of_info(row.key): row for row in rows}
    journal.read(key for key, row in by_key.items() if row.job_id == FORWARDED)
    infos = {}
    for key, row in by_key.items():
        info = ListInfo.from_text(key, row.owner)
        if row.number is not None:
            info = info.with_cost(row.number)
        if row.job_id == FORWARDED:
            entry = journal[key]
            infos[key] = replace(info, woken=entry.job_id, floor=int(entry.owner or 0), entry=entry)
        else:
            infos[key] = replace(info, woken=row.job_id)
    return infos, max((row.moment for row in by_key.values()), default=EARLIEST)


def update_info(connection: sa.Connection, tables: Tables, throttle: Throttle, text: str | None) -> bool:
    """
    Store a request's settings in the `ListInfo` that has this text. Returns whether it was marked as outdated.
    """
    seen = None if text is None else ListInfo.from_text(throttle.key, text)
    if seen is None or (seen.throttle == throttle and not seen.is_outdated):
        return False
    keys = tables.keys.c
    updated = replace(seen, throttle=throttle, is_outdated=False)
    unchanged = keys.key == info_key(throttle.key), keys.owner == text  # else the next request stores the settings
    connection.execute(sa.update(tables.keys).where(*unchanged).values(owner=updated.to_text()))
    return seen.is_outdated


@built_once
def all_infos(tables: Tables) -> Query:
    keys = tables.keys.c
    is_info = sa.or_(*(keys.key.like(f"{kind}:%") for kind in (KeyKind.RATE_INFO, KeyKind.BREAKER_INFO)))
    return _rows(tables).where(keys.expires_at.between(EARLIEST_INFO_EXPIRY, FAR), is_info)


def info_text(tables: Tables) -> sa.Label[str]:
    """
    The text of the `ListInfo` whose key is the parameter `info`.
    """
    return _of_info(tables, "owner").label("info")


def _of_info(tables: Tables, column: str) -> sa.ScalarSelect[Any]:
    infos = tables.keys.alias("infos").c
    return sa.select(infos[column]).where(infos.key == sa.bindparam("info")).scalar_subquery()


def _rows(tables: Tables) -> Query:
    keys = tables.keys.c
    return sa.select(
        keys.key, keys.job_id, keys.owner, keys.expires_at, keys.count.label("number"), now().label("moment")
    )


@built_once
def _reading(tables: Tables, database: Database, lock: bool) -> Query:
    if lock:
        return database.lock_by_key(_rows(tables), tables.keys, wait=True)
    return _rows(tables).where(database.among(tables.keys.c.key))


@built_once
def _locking_state(tables: Tables) -> Query:
    keys = tables.keys.c
    query = _rows(tables).add_columns(info_text(tables), _of_info(tables, "count").label("waiter_cost"))
    return query.where(keys.key == sa.bindparam("named")).with_for_update()


@built_once
def _setting_state(tables: Tables) -> sa.Update:
    return sa.update(tables.keys).where(tables.keys.c.key == sa.bindparam("named"))
