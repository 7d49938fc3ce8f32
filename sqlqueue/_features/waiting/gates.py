"""
The kinds of gates, and the lock-free queries across all of them.
"""

from collections.abc import Collection, Sequence

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import wait_reason
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.grace import Grace, cautious_grace
from sqlqueue._model.key_kinds import KeyKind, is_limit

from .gate import Blocker, Gate, Key, RivalQueries, keys_of
from .holds import current_holds
from .limits.limits import Limits
from .old_snapshots import SnapshotWatch
from .order_keys.turns import Turns
from .replacements import Replacements
from .throttles.throttles import Throttles
from .throttles.timers import TimerSet

__all__ = [
    "GATES",
    "concerns_each_worker",
    "find_blockers",
    "is_awaited",
    "may_last",
    "name_of_gate",
    "open_gate",
    "rivals_of",
    "stalled_keys",
]

GATES: dict[str, type[Gate]] = {gate.kind: gate for gate in (Throttles, Replacements, Turns, Limits)}
"""In the order in which they are locked."""


def open_gate(
    kind: str,
    connection: sa.Connection,
    tables: Tables,
    watch: SnapshotWatch | None = None,
    timer_set: TimerSet | None = None,
    *,
    grace: Grace = cautious_grace,
) -> Gate:
    """
    Build the gate of this kind for one transaction. `Admission` describes the optional arguments.
    """
    if kind == Replacements.kind:
        return Replacements(connection, tables, grace)
    watch = watch or SnapshotWatch()
    if kind == Throttles.kind:
        return Throttles(connection, tables, watch, timer_set)
    if kind == Turns.kind:
        return Turns(connection, tables, watch, grace)
    return Limits(connection, tables, watch, grace)


def stalled_keys(
    connection: sa.Connection,
    tables: Tables,
    watch: SnapshotWatch,
    timer_set: TimerSet,
    in_use: Sequence[bool],
    *,
    grace: Grace,
) -> dict[Key, int]:
    """
    The stalled keys, each with a number that shows progress. `in_use` says which of `GATES` to search.
    """
    used = [kind for kind, is_used in zip(GATES, in_use, strict=True) if is_used]
    gates = [open_gate(kind, connection, tables, watch, timer_set, grace=grace) for kind in used]
    needs_holds = any(kind != Throttles.kind for kind in used)
    holds = current_holds(connection, tables, grace) if needs_holds else set()
    return {(gate.kind, key): state for gate in gates for key, state in gate.stalls(holds).items()}


def concerns_each_worker(kinds: Collection[str]) -> bool:
    """
    Whether workers may see different stalls in these kinds of gates, as each has its own code and per-worker rates.
    """
    return Throttles.kind in kinds


def may_last(key: Key) -> bool:
    """
    Whether the stall of this key outlasts repairs even if nothing is locked. A throttle's does while no slot is free.
    """
    return key[0] == Throttles.kind


def rivals_of(connection: sa.Connection, tables: Tables, member: Delivery) -> RivalQueries:
    ((kind, _),) = keys_of(member)
    return GATES[kind].rivals(connection, tables, member)


def is_awaited(holder: object) -> bool:
    """
    Whether `holder` names what a job waits for, and not a worker. Both are stored in one column.
    """
    return is_limit(holder) or KeyKind.WAITING_LIST.matches(str(holder)) or wait_reason(holder) is not None


def name_of_gate(awaited: str | None) -> str:
    return next(filter(None, (gate.name_of(awaited) for gate in GATES.values())), "another job")


def find_blockers(
    connection: sa.Connection, tables: Tables, row: sa.RowMapping, *, is_parked: bool, shows_keys: bool
) -> list[Blocker]:
    gates = (open_gate(kind, connection, tables) for kind in GATES)
    blockers = (gate.explain(row, is_parked=is_parked, shows_keys=shows_keys) for gate in gates)
    return [blocker for blocker in blockers if blocker is not None]
