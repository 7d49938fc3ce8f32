"""
Renews leases, and finds out which are lost.
"""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy.exc import DBAPIError

from .._database.queue_database import QueueDatabase
from .._waiting.cancelled import renew_cancelled_leases
from .leases import NO_NOTES, Notes, lost_leases, renew

__all__ = ["renew_leases"]


def renew_leases(
    database: QueueDatabase, leases: Sequence[tuple[int, str]], seconds: float, notes: Notes = NO_NOTES
) -> tuple[set[int], set[int]]:
    """
    Extend at most 500 leases, and write their notes. Returns the ids that were extended, and those whose lease is certainly lost.
    """
    renewed = database.write(lambda connection: renew(connection, database.tables, leases, seconds, notes))
    rest = [lease for lease in leases if lease[0] not in renewed]
    try:
        lost = database.read(lambda connection: lost_leases(connection, database.tables, rest)) if rest else set()
        if gone := [lease for lease in rest if lease[0] in lost]:
            database.write(lambda connection: renew_cancelled_leases(connection, database.tables, gone, seconds))
    except DBAPIError:
        if not renewed:
            raise
        lost = set()  # return what was renewed. The error shows again at the next renewal.
    return renewed, lost
