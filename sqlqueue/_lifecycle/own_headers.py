"""
Stores the findings of jobs, and why they were put back, in headers. Those survive claims and parking.
"""

from collections.abc import Mapping
from contextlib import suppress

import sqlalchemy as sa

from sqlqueue._database import Database, by_primary_key, database_of
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._driver.edit import store_json
from sqlqueue._model.arguments.serialization import from_json, to_json
from sqlqueue._model.deliveries.findings import NO_FINDINGS, Findings
from sqlqueue._model.deliveries.own_headers import FINDINGS
from sqlqueue.errors import ArgumentError

__all__ = ["findings_entry", "store_own_headers"]


def findings_entry(findings: Findings) -> dict[str, str]:
    return {FINDINGS.name: "" if findings == NO_FINDINGS else FINDINGS.encode(findings)}


def store_own_headers(connection: sa.Connection, tables: Tables, entries: Mapping[int, Mapping[str, str]]) -> None:
    """
    Set some headers of jobs. One with an empty value is removed.

    Args:
        entries: by the ids of at most 500 jobs that this transaction has locked.
    """
    if not entries:
        return
    changes = {}
    # A delivery does not show all headers, and a checkpoint may have added one.
    query = _reading(tables, database_of(connection.dialect))
    for id, text in connection.execute(query, {"ids": sorted(entries)}).all():
        with suppress(ArgumentError):  # a damaged row stays as it is
            merged = from_json(text or "{}") | dict(entries[id])
            headers = {name: value for name, value in merged.items() if entries[id].get(name) != ""}
            changes[id] = to_json(headers) if headers else None
    store_json(connection, tables, "headers", changes)


@built_once
def _reading(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs.c
    return by_primary_key(sa.select(jobs.id, jobs.headers).where(database.among(jobs.id)), tables.jobs)
