"""
Finds the workers that have missed a heartbeat.
"""

from datetime import datetime

import sqlalchemy as sa

from sqlqueue._model.health_thresholds import OVERDUE

from .expressions import after, microseconds, now
from .schema import Query, Tables, built_once

__all__ = ["overdue_workers"]


def overdue_workers(connection: sa.Connection, tables: Tables) -> dict[tuple[str, datetime], float]:
    """
    The seconds since each overdue worker's last heartbeat, by its name and the time of that heartbeat.
    """
    rows = connection.execute(_overdue(tables))
    return {(name, beat): (timestamp - beat).total_seconds() for name, beat, timestamp in rows}


@built_once
def _overdue(tables: Tables) -> Query:
    workers = tables.workers.c
    limit = after(-microseconds(OVERDUE))
    return sa.select(workers.id, workers.heartbeat, now()).where(workers.heartbeat < limit)
