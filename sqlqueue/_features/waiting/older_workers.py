"""
Finds workers of earlier releases, which misread some forms of turns and slots.
"""

import sqlalchemy as sa

from sqlqueue._database.schema import Query, Tables, built_once

__all__ = ["WITHOUT_HOLDS", "WITHOUT_JOURNAL", "has_worker_of"]

WITHOUT_HOLDS = ("0.1.",)  # release 0.2 reports 0.1.0
WITHOUT_JOURNAL = (*WITHOUT_HOLDS, "0.3.")


def has_worker_of(connection: sa.Connection, tables: Tables, releases: tuple[str, ...]) -> bool:
    """
    Whether a worker of one of these releases is registered.

    A worker without a recent heartbeat counts too: it may be frozen, or about to be restarted.
    """
    return connection.execute(_finding(tables, releases)).first() is not None


@built_once
def _finding(tables: Tables, releases: tuple[str, ...]) -> Query:
    workers = tables.workers.c
    return sa.select(workers.id).where(sa.or_(*(workers.version.like(f"{release}%") for release in releases)))
