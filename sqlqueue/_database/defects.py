"""
Finds what the tables lack of their version. A script that went on after an error may have recorded a version that it has not made.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Literal, NamedTuple

import sqlalchemy as sa

from .. import migrations
from ..migrations._catalog import Found, read_catalog
from . import database_of
from .schema import JOB_COLUMNS_SINCE_V2, JOB_COLUMNS_SINCE_V3, OWN_NAME, Tables

__all__ = ["HOW_TO_REPAIR", "Defect", "find_defects"]

HOW_TO_REPAIR = "to repair the tables, run «sqlqueue migrate»"


class Defect(NamedTuple):
    kind: Literal["table", "column", "index"]
    table: sa.Table
    name: str
    state: Literal["missing", "invalid", "that of an older version", "left over"] = "missing"

    def __str__(self) -> str:
        return f"the {self.kind} {f'{self.table.name}.' if self.kind == 'column' else ''}{self.name} is {self.state}"


def find_defects(connection: sa.Connection, tables: Tables, version: int | None) -> list[Defect]:
    """
    Args:
        version: what `table_version` says. Nothing is known about the tables of release 0.1, or of a later release.
    """
    if not version or version > migrations.VERSION:
        return []
    catalog = read_catalog(connection, tables.all)
    is_concurrent = database_of(connection.dialect).builds_indexes_concurrently
    later = (*(JOB_COLUMNS_SINCE_V2 if version < 2 else ()), *((*JOB_COLUMNS_SINCE_V3, tables.fair_index) if version < 3 else ()))
    defects: list[Defect] = []
    for table in tables.of_version(version):
        if not (found := catalog.get(table.name.lower())):
            if is_concurrent and table not in tables.of_version(1):  # MySQL also hides the tables that a user may not use
                defects.append(Defect("table", table, table.name))
            continue
        defects += (Defect("column", table, name) for name in table.c.keys() if name not in later and ("column", name) not in found)  # noqa: SIM118
        # A naming convention may have changed the names. Migrations do not always follow it, so such indexes cannot be judged.
        names = sorted(name for index in table.indexes if (name := str(index.name)) == index.info.get(OWN_NAME))
        for name in (name for name in names if name not in later):
            if (index := found.get(("index", name))) is None:
                defects.append(Defect("index", table, name))
            elif index.is_valid is False:
                defects.append(Defect("index", table, name, "invalid"))
        if is_concurrent and tables.ready_index in names:
            defects += _examine_replacement(tables, version, {name: index for (kind, name), index in found.items() if kind == "index"})
    return defects


def _examine_replacement(tables: Tables, version: int, indexes: dict[str, Found]) -> Iterator[Defect]:
    """
    The traces of version 3's change of the index of ready jobs.
    """
    jobs = tables.jobs
    ready = tables.ready_index
    lanes = f"{tables.jobs.name}_lanes"
    leftovers = [f"{ready}_old", f"{lanes}_old"]
    if version >= 3:  # until then, the migration sees to these
        leftovers.append(f"{ready}_new")
        if ready in indexes and indexes[ready].is_valid and not indexes[ready].is_partial:
            yield Defect("index", jobs, ready, "that of an older version")
        if lanes in indexes and indexes[lanes].is_valid is False:
            yield Defect("index", jobs, lanes, "invalid")
        elif lanes not in indexes and not (ready in indexes and indexes[ready].is_partial):
            yield Defect("index", jobs, lanes)  # or the repair of the other index would tell workers that all older ones are gone
    yield from (Defect("index", jobs, name, "left over") for name in leftovers if name in indexes and indexes[name].is_valid is not None)
