"""
The repair's search for throttles whose waiters nobody wakes. It reads all that have waiters, in bulk and without locks.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import now
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._features.waiting.journal import Journal

from .pacer import Pacer, ServedQueues
from .pacing import is_near, seconds_to_wait
from .rounds import doubted_throttles, read_woken
from .throttle_rows import Pace, all_paces, digest_of, paces_in, read_planned

__all__ = ["stalled_throttles"]


def stalled_throttles(connection: sa.Connection, tables: Tables, journal: Journal, pacer: Pacer) -> dict[str, int]:
    """
    The throttles that have a permit or that this worker doubts, each with the job that was woken last.
    """
    rows = connection.execute(_paces_with_woken_jobs(tables)).all()
    stored, moment = paces_in(rows, journal)
    unclaimed = _unclaimed_jobs(connection, tables, rows, stored.values())
    served = ServedQueues(pacer.viewpoint)

    def may_need_round(pace: Pace) -> bool:
        alarm = pacer.alarm_of(pace.throttle.key)
        if pace.throttle.is_per_worker:
            return pace.queue in served and (alarm is None or pacer.worker is None)
        if (pace.woken, pace.queue) not in unclaimed:
            return True
        # The list rests. A worker of its queue looks once, because a more urgent waiter might get a slot.
        return pace.queue in served and (alarm is None or alarm.woken != pace.woken)

    paces = {key: pace for key, pace in stored.items() if may_need_round(pace)}
    planned = read_planned(connection, tables, paces, pacer.worker)
    doubted = doubted_throttles(pacer, paces, planned, moment)
    found = {}
    for key in sorted(paces, key=planned.__getitem__):  # a short-lived worker repairs only the first ones
        throttle = paces[key].throttle
        if throttle in doubted or is_near(throttle, seconds_to_wait(throttle, planned[key], moment), pacer.timing):
            found[key] = paces[key].woken or 0
    return found


def _unclaimed_jobs(
    connection: sa.Connection, tables: Tables, rows: Iterable[sa.Row[Any]], paces: Iterable[Pace]
) -> set[tuple[int, str]]:
    """
    The ids of the woken jobs that are due, each with the digest of its queue.
    """
    queues = {row.job_id: row.due_in_queue for row in rows if row.due_in_queue is not None}
    in_journal = [pace for pace in paces if pace.entry is not None]  # their rows name no job
    queues |= {id: job.queue for id, job in read_woken(connection, tables, in_journal).items() if job.is_due}
    return {(id, digest_of(str(queue))) for id, queue in queues.items()}


@built_once
def _paces_with_woken_jobs(tables: Tables) -> Query:
    jobs = tables.jobs.c
    queue_if_due = sa.case((jobs.available_at <= now(), jobs.queue))
    woken = sa.select(queue_if_due).where(jobs.id == tables.keys.c.job_id).scalar_subquery()
    return all_paces(tables).add_columns(woken.label("due_in_queue"))
