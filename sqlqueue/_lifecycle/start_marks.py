"""
The start of a task that must not be repeated after its worker's death.

Just before it starts, its attempt is made its last one. Until then it can wait in a worker's memory like any job, and
comes back if that worker dies, as a message does that Celery has not acknowledged. A settlement takes the mark back.

Like Celery's acknowledgement, a mark does not wait for the disk. If the database loses it in a crash, and the task's
lease ends without a settlement, the task runs again.
"""

from collections.abc import Sequence
from operator import attrgetter

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue._driver.settle import mark_started
from sqlqueue._model.deliveries.delivery import Delivery

from .revoking import find_revoked, revocation_keys

__all__ = ["mark_all", "mark_each"]


def mark_all(connection: sa.Connection, tables: Tables, jobs: Sequence[Delivery]) -> bool:
    """
    Write the start marks of one claim's tasks with one statement.

    Returns False if one of them may be stale or revoked. Then `mark_each` has to find out which.
    """
    keys = [key for job in jobs for key in revocation_keys(job)]
    return mark_started(connection, tables, jobs, keys) == len(jobs)


def mark_each(connection: sa.Connection, tables: Tables, jobs: Sequence[Delivery]) -> set[int]:
    """
    Write start marks one by one. Returns the ids of the tasks that may start: not stale, nor revoked since the claim.
    """
    revoked = find_revoked(connection, tables, jobs)
    marked = set()
    for job in sorted(jobs, key=attrgetter("id")):
        if job.id not in revoked and mark_started(connection, tables, [job]):
            marked.add(job.id)
    return marked
