"""
A job that has replaced a started one waits until that has ended. Otherwise the old data could be written last.
A unique job's successor waits in the same way.

The push names the old job in a header, and the claim parks the new one. When the old job ends, it wakes the new owner
of its unique key.
"""

from collections.abc import Collection, Iterable, Sequence, Set

import sqlalchemy as sa

from sqlqueue._database import MAX_IDS_PER_STATEMENT, Database, by_primary_key, read_by_keys
from sqlqueue._database.schema import FAR, Query, Tables, built_once
from sqlqueue._driver.states import Reservation, has_lease, is_parked, is_successor, wait_mark, waits_for
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.endings import Ending
from sqlqueue._model.deliveries.grace import Grace
from sqlqueue._model.deliveries.own_headers import SUCCESSOR
from sqlqueue._model.key_kinds import LOCK, REPLACED_LIST, replaced_job_in, split_suffix
from sqlqueue._model.runs.steps import Kind

from .gate import Blocker, Gate, LockRows
from .holds import current_holds
from .waiting_lists import WaitingLists

__all__ = ["REPLACED", "Replacements"]

REPLACED = "replaced"


class Replacements(Gate):
    """
    Parks a job until the jobs that it replaces have ended. The keys of this gate are their ids, as strings.

    A suspended job holds up only its own successor, as it may wait for days. One that waits for its turn, which the new
    job may have, holds up none.
    """

    kind = REPLACED

    def __init__(self, connection: sa.Connection, tables: Tables, grace: Grace) -> None:
        super().__init__(connection, tables)
        self._grace = grace
        self._lists = WaitingLists(connection, tables)
        self._keys: set[str] = set()
        self._active: set[str] = set()
        """The old jobs that hold up their replacements."""

    def remove(self, ending: Ending) -> Iterable[str]:
        key = replaced_job_in(ending.waited_for)
        if key is None:
            return ()
        self._lists.discard(REPLACED_LIST + key, ending)
        return (key,)

    def lock(self, claimed: Sequence[Delivery], left: Set[str], *, settled: Set[tuple[int, str]], exist: bool) -> None:
        self._keys |= left
        self._lists.lock({REPLACED_LIST + key for key in left})
        active = self._read_active(left)
        if len(active) < len(left):  # read after the jobs, because a hold explains why a job's row is missing
            active |= {str(id) for id, _ in current_holds(self._connection, self._tables, self._grace)} & left
        self._active = (self._active - left) | active

    def blocks(self, delivery: Delivery) -> bool:
        key = next((str(id) for id in delivery.replaces if str(id) in self._active), None)
        if key is not None:
            self._lists.add(REPLACED_LIST + key, delivery)
            self.blocked[REPLACED_LIST + key].append(delivery.id)
        return key is not None

    def successors(self, *, is_repair: bool = False) -> dict[int, str]:
        ended = sorted(self._keys - self._active)
        return {row.id: key for key in ended for row in self._lists.first(REPLACED_LIST + key, MAX_IDS_PER_STATEMENT)}

    def flush(self, woken: Set[int]) -> None:
        self._lists.flush(woken)

    @staticmethod
    def in_use(tables: Tables) -> Query:
        keys = tables.keys.c
        return sa.select(keys.key).where(keys.expires_at > FAR, keys.key.like(f"{REPLACED_LIST}%{LOCK}"))

    @staticmethod
    def lock_rows(tables: Tables, keys: Collection[str]) -> LockRows:
        return tables.keys, WaitingLists.lock_rows([REPLACED_LIST + key for key in keys])

    def stalls(self, holds: Set[tuple[int, str]]) -> dict[str, int]:
        """
        The replaced jobs that block nothing any more, although their replacements are still parked.
        """
        rows = self._connection.scalars(self.in_use(self._tables)).all()
        keys = {key for row in rows if (key := replaced_job_in(split_suffix(row)[0]))}
        stalled = keys - self._read_active(keys) - {str(id) for id, _ in holds}
        return dict.fromkeys(sorted(stalled)[:MAX_IDS_PER_STATEMENT], 0)

    @staticmethod
    def name_of(awaited: str | None) -> str | None:
        key = replaced_job_in(awaited)
        return key and f"job {key}, which had its unique key"

    def explain(self, row: sa.RowMapping, *, is_parked: bool, shows_keys: bool) -> Blocker | None:
        key = replaced_job_in(Reservation.of(row).holder)
        if not is_parked or key is None:
            return None
        if SUCCESSOR.is_in(row["headers"]):
            return Blocker(f"it is the successor of job {key}, which has to end first", int(key))
        return Blocker(f"it replaces job {key}, which has started and has to end first", int(key))

    def _read_active(self, keys: Set[str]) -> set[str]:
        query = _active(self._tables, self._database)
        return {str(row.id) for row in read_by_keys(self._connection, query, map(int, keys))}


@built_once
def _active(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs
    awaited = sa.func.coalesce(waits_for(jobs), "")
    is_suspended = awaited.in_([wait_mark(kind) for kind in (Kind.SIGNAL, Kind.SLEEP, Kind.JOIN)])
    waits_for_turn = is_parked(jobs) & (awaited == "")
    keys = tables.keys.c
    new = jobs.alias("new_job")
    # Not joins, for which PostgreSQL reads all jobs if it last counted none.
    successor = sa.select(new.c.id).where(new.c.id == keys.job_id, is_successor(new)).correlate(tables.keys)
    of_key = sa.select(successor.scalar_subquery()).where(keys.key == jobs.c.unique_key, keys.job_id != jobs.c.id)
    has_successor = of_key.correlate(jobs).scalar_subquery().is_not(None)
    is_active = has_lease(jobs) | ~(is_suspended | waits_for_turn) | (is_suspended & has_successor)
    return by_primary_key(sa.select(jobs.c.id).where(database.among(jobs.c.id), is_active), jobs)
