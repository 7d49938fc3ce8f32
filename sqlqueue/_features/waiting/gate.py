"""
The protocol of everything that parks a job.
"""

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence, Set
from typing import Any, ClassVar, NamedTuple

import sqlalchemy as sa

from sqlqueue._database import database_of
from sqlqueue._database.schema import Query, Tables
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.endings import Ending

__all__ = ["LIMIT", "TURN", "Blocker", "Gate", "Key", "LockRows", "RivalQueries", "gated", "keys_of", "lines_of"]

TURN = "turn"
LIMIT = "limit"
type Key = tuple[str, Any]
"""The kind of a gate, and one of its keys."""
type RivalQueries = tuple[list[str], dict[str, Any]]
type LockRows = tuple[sa.Table, list[dict[str, Any]]]


def keys_of(delivery: Delivery) -> list[Key]:
    turns: list[Key] = [] if delivery.ordered_by is None else [(TURN, delivery.ordered_by)]
    return turns + [(LIMIT, limit.key) for limit in delivery.limits]


def gated(deliveries: Iterable[Delivery]) -> list[Delivery]:
    """
    The deliveries that have an order key or a limit. It takes a whole list, so that a plain job costs no call.
    """
    return [job for job in deliveries if job.ordered_by is not None or job.limits]


def lines_of(deliveries: Iterable[Delivery]) -> dict[int, Key]:
    """
    The order key of each job that has one, by id. It must not overtake that key's earlier jobs.
    """
    return {job.id: (TURN, job.ordered_by) for job in deliveries if job.ordered_by is not None}


class Blocker(NamedTuple):
    """
    Why a job waits, for operators.
    """

    reason: str
    job: int | None = None
    """The job that it waits for."""


class Gate(ABC):
    """
    One kind of gate in one transaction, with the keys it has locked.

    `Admission` calls these methods in the order in which they stand here.

    Each key has a row that claims and settlements lock. A job that `blocks` refuses is parked, so the transaction that
    makes room for it has to name it in `successors`. If nobody does, because a worker has died, `stalls` has to show
    its key.
    """

    kind: ClassVar[str]

    def __init__(self, connection: sa.Connection, tables: Tables) -> None:
        self.blocked: defaultdict[str | None, list[int]] = defaultdict(list)
        """The ids of the jobs to park, by the limit or the list that they wait for, or by None."""
        self._connection = connection
        self._tables = tables
        self._database = database_of(connection.dialect)

    def release(self, delivery: Delivery, *, stays: bool) -> Iterable[str]:
        """
        Note the end of a run that held keys of this gate. `stays` is whether its job stays in the jobs table. Returns
        the keys that may have room now.
        """
        return ()

    @abstractmethod
    def remove(self, ending: Ending) -> Iterable[str]:
        """
        Note that a job was removed without a settlement. Returns the keys that may have room now.
        """

    def restore(self, row: sa.Row[Any]) -> Iterable[str]:
        """
        Note that a failed job is queued again under its old id. Returns the keys to lock for that.
        """
        return ()

    @abstractmethod
    def lock(self, claimed: Sequence[Delivery], left: Set[str], *, settled: Set[tuple[int, str]], exist: bool) -> None:
        """
        Lock keys in sorted order, and free the turns or slots of jobs that are gone.

        Args:
            claimed: jobs that want to run. They may have keys of other kinds only.
            left: keys that may have room.
            settled: leases (id, token) whose handlers have certainly ended.
            exist: the keys' rows are expected to be there.
        """

    def blocks(self, delivery: Delivery) -> bool:
        """
        Whether a claimed job with a key of this kind has to wait. Then it is added to `blocked`.
        """
        return False

    def admit(self, delivery: Delivery) -> None:  # noqa: B027 (a gate may have nothing to write)
        """
        Record that this job, which no gate blocks, is going to run.
        """

    def followers(self, delivery: Delivery, count: int) -> Sequence[sa.Row[Any]]:
        """
        Up to `count` jobs that may run directly after an admitted one, under its turn or slot.

        The rows have `id`, `name`, `queue` and `priority`. For a turn they have all columns of `read_line`.
        """
        return ()

    def block_backlog(self) -> int:
        """
        Mark unclaimed jobs for parking, if it is known without reading them that they are blocked. Returns how many.
        """
        return 0

    @abstractmethod
    def successors(self, *, is_repair: bool = False) -> dict[int, str]:
        """
        The ids of the jobs to wake because there is room, with their keys. Not all need be parked.
        """

    @abstractmethod
    def flush(self, woken: Set[int]) -> None:
        """
        Write the locked keys' rows. `woken` are the successors that were leased or unparked.

        Call `replicate_locks` for the keys at which jobs were parked. Otherwise another Galera node could record that
        no job waits there, and neither a settlement nor `stalls` would find the jobs.
        """

    # --- without locks

    @staticmethod
    @abstractmethod
    def in_use(tables: Tables) -> Query:
        """
        A query that returns a row if any key is in use.
        """

    @staticmethod
    @abstractmethod
    def lock_rows(tables: Tables, keys: Collection[str]) -> LockRows:
        """
        The rows that `lock` locks or inserts for these keys.
        """

    @staticmethod
    def rivals(connection: sa.Connection, tables: Tables, member: Delivery) -> RivalQueries:
        """
        Scalar queries for waiting jobs that may have precedence over the rest of this series, and their parameters.
        """
        return [], {}

    @abstractmethod
    def stalls(self, holds: Set[tuple[int, str]]) -> dict[str, int]:
        """
        The keys that need a repair, each with a number that changes when it makes progress.

        A key that one of the `holds` keeps needs none.
        """

    @staticmethod
    @abstractmethod
    def name_of(awaited: str | None) -> str | None:
        """
        A few words for what a parked job waits for, if that is a gate of this kind.
        """

    @abstractmethod
    def explain(self, row: sa.RowMapping, *, is_parked: bool, shows_keys: bool) -> Blocker | None:
        """
        Why this row's job waits at this gate, if it does.
        """
