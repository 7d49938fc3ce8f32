"""
Query plans, and how many rows or pages a statement reads.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from sqlalchemy import Connection, Engine, event

from sqlqueue import Queue
from tests.support.internals import own_database
from tests.support.rows import listening
from tests.support.servers import Server

BOUND = 100
"""Rows that a statement may read for a handful of jobs."""
PREPARING = ("SET ", "BEGIN", "PRAGMA", "SELECT set_config")


def pages_read(queue: Queue, operation: Callable[[], object], kind: str = "UPDATE") -> int:
    return sum(plan["Shared Hit Blocks"] + plan["Shared Read Blocks"] for plan in plans_of(queue, operation, kind))


def plans_of(queue: Queue, operation: Callable[[], object], kind: str = "UPDATE") -> list[dict[str, Any]]:
    """Of the statements with this word. Explained for real, and undone."""
    found: list[dict[str, Any]] = []
    names = itertools.count()

    def explain(connection: Connection, cursor: object, statement: str, parameters: Any, *rest: object) -> None:
        if kind not in statement or "FROM" not in statement:
            return
        driver: Any = connection.connection.dbapi_connection
        point = f"measured_{next(names)}"
        driver.execute(f"SAVEPOINT {point}")
        (plans,) = driver.execute("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) " + statement, parameters).fetchone()
        driver.execute(f"ROLLBACK TO SAVEPOINT {point}")
        found.append((json.loads(plans) if isinstance(plans, str) else plans)[0]["Plan"])

    with listening(own_database(queue).engine, "before_cursor_execute", explain):
        operation()
    assert found
    return found


@dataclass
class Crowd:
    """A database with many jobs that are not due, and a few that are."""

    queue: Queue
    observer: Engine
    server: Server


def analyze(crowd: Crowd, table: str = "sqlqueue_jobs") -> None:
    statement = f"ANALYZE TABLE {table}" if crowd.server.name in ("mysql", "mariadb") else "ANALYZE"
    with crowd.observer.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        connection.exec_driver_sql(statement)


@dataclass
class Reading:
    statement: str
    rows: int = 0
    sorted_rows: int = 0
    scans: list[str] = field(default_factory=list)
    compared_rows: int = 0
    """What PostgreSQL's joins reject, and what its functions return."""


@contextmanager
def metering(crowd: Crowd) -> Iterator[list[Reading]]:
    """What each statement of the queue's own connections reads."""
    readings: list[Reading] = []
    engine = own_database(crowd.queue).engine
    meter = {"postgresql": explain_analyze, "sqlite": explain_plan}.get(engine.dialect.name)

    def before(connection: Connection, cursor: object, statement: str, parameters: Any, *rest: object) -> None:
        if not statement.startswith(PREPARING):
            driver: Any = connection.connection.dbapi_connection
            if meter is None:
                driver.cursor().execute("FLUSH STATUS")
            else:
                # What is sent for many rows is the same for each of them.
                readings.append(meter(driver, statement, parameters[0] if isinstance(parameters, list) else parameters))

    def afterwards(connection: Connection, cursor: object, statement: str, *rest: object) -> None:
        if meter is None and not statement.startswith(PREPARING):
            readings.append(count_reads(connection.connection.dbapi_connection, statement))

    event.listen(engine, "before_cursor_execute", before)
    event.listen(engine, "after_cursor_execute", afterwards)
    try:
        yield readings
    finally:
        event.remove(engine, "before_cursor_execute", before)
        event.remove(engine, "after_cursor_execute", afterwards)


def count_reads(driver: Any, statement: str) -> Reading:
    cursor = driver.cursor()
    cursor.execute("SHOW SESSION STATUS WHERE Variable_name LIKE 'Handler_read%' OR Variable_name = 'Sort_rows'")
    counters = {name: int(value) for name, value in cursor.fetchall()}
    sorted_rows = counters.pop("Sort_rows")
    return Reading(statement, sum(counters.values()), sorted_rows)


def explain_analyze(driver: Any, statement: str, parameters: Any) -> Reading:
    with driver.transaction(force_rollback=True):  # a savepoint, unless the connection is outside a transaction
        (plans,) = driver.execute("EXPLAIN (ANALYZE, FORMAT JSON) " + statement, parameters).fetchone()
    reading = Reading(statement)

    def walk(node: dict[str, Any]) -> None:
        rows = (node["Actual Rows"] + node.get("Rows Removed by Filter", 0)) * node["Actual Loops"]
        if "Relation Name" in node and "Scan" in node["Node Type"]:
            reading.rows += int(rows)
            if node["Node Type"] == "Seq Scan" and node["Relation Name"] == "sqlqueue_jobs":
                reading.scans.append(node["Relation Name"])
        listed = node["Actual Rows"] if node["Node Type"] == "Function Scan" else 0
        reading.compared_rows += int((listed + node.get("Rows Removed by Join Filter", 0)) * node["Actual Loops"])
        if node["Node Type"] == "Sort":
            reading.sorted_rows += int(rows)
        for child in node.get("Plans", ()):
            walk(child)

    walk((json.loads(plans) if isinstance(plans, str) else plans)[0]["Plan"])
    return reading


def explain_plan(driver: Any, statement: str, parameters: Any) -> Reading:
    steps = [row[3] for row in driver.execute("EXPLAIN QUERY PLAN " + statement, parameters)]
    reading = Reading(statement)
    if statement.startswith("SELECT EXISTS"):  # whether these tables have any row ends at the first
        steps = [step for step in steps if not step.startswith(("SCAN sqlqueue_turns", "SCAN sqlqueue_batch_changes"))]
    reading.scans = [step for step in steps if step.startswith("SCAN sqlqueue") or "TEMP B-TREE" in step]
    return reading
