"""
Finds stored arguments whose encryption key is gone. Their jobs wait without limit, and each try sets a new due time.
"""

import re
from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from sqlqueue._admin.jobs.job_queries import count_short_queues
from sqlqueue._consumer.lanes import in_lane
from sqlqueue._database import by_ready_index
from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import wait_mark, waits_for
from sqlqueue._model.retry_or_fail import MISSING_KEY

from .reencryption import encrypted_columns

__all__ = ["count_waiting_for_keys", "find_missing_keys"]

TOKEN_START = ":gAAAAA"  # after the id of its key: Fernet's version, and the high bytes of a timestamp
# In a chain the payload is quoted once more.
STORED_ID = re.compile(rf'encrypted\\*":\s*\\*"([0-9a-f]{{16}}){TOKEN_START}')
MAX_SAMPLES = 100


def find_missing_keys(connection: sa.Connection, tables: Tables, known: Sequence[str]) -> set[str]:
    """
    The ids of unknown encryption keys that queued jobs, their workflows and stored schedules need. It scans all rows.
    """
    found: set[str] = set()
    columns = [column for of_table in encrypted_columns(tables) for column in of_table]
    for column in columns:
        if column.table is tables.failed:
            continue
        rest: sa.ColumnElement[Any] = column
        for id in known:
            rest = sa.func.replace(rest, f"{id}{TOKEN_START}", "", type_=column.type)
        for text in connection.scalars(sa.select(column).where(rest.contains(TOKEN_START)).limit(MAX_SAMPLES)):
            found.update(STORED_ID.findall(str(text)))
    return found.difference(known)


def count_waiting_for_keys(connection: sa.Connection, tables: Tables, limit: int) -> int:
    """
    Count the jobs that a worker has released because it lacked their encryption key.

    Of a long queue, only the last `limit` jobs of each lane are read, because released jobs go there.
    """
    jobs = tables.jobs.c
    short, lanes = count_short_queues(connection, tables, limit, waits_for(tables.jobs) == wait_mark(MISSING_KEY))
    count: int = sum(row[-1] for row in short)
    for lane in lanes:
        reasons = sa.select(waits_for(tables.jobs)).where(*in_lane(tables, lane))
        latest = by_ready_index(reasons.order_by(jobs.available_at.desc()).limit(limit), tables).subquery()
        lacks_key = waits_for(latest) == wait_mark(MISSING_KEY)
        count += connection.execute(sa.select(sa.func.count()).where(lacks_key)).scalar_one()
    return count
