"""
The leases of cancelled jobs whose handlers may still run.

Such a job is in the failed table already, but keeps its turn and its slots until its settlement arrives or its lease ends. The lease lives
on as a control, whose value is its length in seconds.
"""

from __future__ import annotations

from collections.abc import Iterable

import sqlalchemy as sa

from .._database import database_of, in_groups, now
from .._database.controls import set_control
from .._database.schema import Query, Tables, built_once
from .journal import OWNER

__all__ = ["cancelled_leases", "delete_ended_leases", "end_cancelled_leases", "keep_lease", "renew_cancelled_leases"]

PREFIX = "stopping:"


def keep_lease(connection: sa.Connection, tables: Tables, lease: tuple[int, str], seconds: float) -> None:
    """
    Let the lease (id, token) of a job that is being cancelled last for another `seconds`.
    """
    set_control(connection, tables, _name(lease), str(seconds))


def renew_cancelled_leases(connection: sa.Connection, tables: Tables, leases: Iterable[tuple[int, str]], seconds: float) -> None:
    is_ours = tables.controls.c.name.in_([_name(lease) for lease in leases])
    connection.execute(sa.update(tables.controls).where(is_ours).values(value=str(seconds), created_at=now()))


def end_cancelled_leases(connection: sa.Connection, tables: Tables, leases: Iterable[tuple[int, str]]) -> None:
    for names in in_groups(sorted(map(_name, leases))):
        connection.execute(database_of(connection.dialect).delete_by_key(tables.controls), {"ids": names})


def cancelled_leases(connection: sa.Connection, tables: Tables) -> set[tuple[int, str]]:
    """
    Those that have not ended.
    """
    return {lease for lease, left in _seconds_left(connection, tables).items() if left > 0}


def delete_ended_leases(connection: sa.Connection, tables: Tables) -> None:
    """
    Not the journal's fence, which a worker may be renewing at this moment.
    """
    ended = [(id, token) for (id, token), left in _seconds_left(connection, tables).items() if left <= 0 and token != OWNER]
    end_cancelled_leases(connection, tables, ended)


def _seconds_left(connection: sa.Connection, tables: Tables) -> dict[tuple[int, str], float]:
    found = {}
    for row in connection.execute(_reading(tables)):
        _, id, token = row.name.split(":", 2)
        found[int(id), token] = float(row.value) - (row.now - row.created_at).total_seconds()
    return found


def _name(lease: tuple[int, str]) -> str:
    return f"{PREFIX}{lease[0]}:{lease[1]}"


@built_once
def _reading(tables: Tables) -> Query:
    return sa.select(tables.controls, now().label("now")).where(tables.controls.c.name.like(f"{PREFIX}%"))
