"""
The repair's search for throttles whose waiters no worker wakes. It reads all lists in bulk, and without locks.
"""

from collections.abc import Iterable
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import now
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._features.waiting.journal import Journal
from sqlqueue._model.deliveries.throttles import Throttle

from .throttle_rows import THROTTLE, ListInfo, all_infos, digest_of, infos_in, read_next_free
from .ticks import long_waits, outdated_throttles, read_woken
from .timers import ServedQueues, TimerSet
from .wake_policy import is_near, seconds_to_wait

__all__ = ["rates_with_long_waits", "stalled_throttles"]


def stalled_throttles(
    connection: sa.Connection, tables: Tables, journal: Journal, timer_set: TimerSet
) -> dict[str, int]:
    """
    The throttles that have a permit or look outdated to this worker, each with the job that was woken last.
    """
    rows = connection.execute(_infos_with_woken_jobs(tables)).all()
    stored, moment = infos_in(rows, journal)
    unclaimed = _unclaimed_jobs(connection, tables, rows, stored.values())
    served = ServedQueues(timer_set.view)

    def may_need_tick(info: ListInfo) -> bool:
        timer = timer_set.timer_of(info.throttle.key)
        if info.throttle.is_per_worker:
            return info.queue in served and (timer is None or timer_set.worker is None)
        if (info.woken, info.queue) not in unclaimed:
            return True
        # The list is stuck. A worker of its queue looks once, because a more urgent waiter might get a slot.
        return info.queue in served and (timer is None or timer.woken != info.woken)

    infos = {key: info for key, info in stored.items() if may_need_tick(info)}
    next_free = read_next_free(connection, tables, infos, timer_set.worker)
    outdated = outdated_throttles(timer_set, infos, next_free, moment)
    found = {}
    for key in sorted(infos, key=next_free.__getitem__):  # most overdue first, as the repair may get to only a few
        throttle = infos[key].throttle
        if key in outdated or is_near(throttle, seconds_to_wait(throttle, next_free[key], moment), timer_set.timing):
            found[key] = infos[key].woken or 0
    return found


def rates_with_long_waits(connection: sa.Connection, tables: Tables, timer_set: TimerSet) -> list[Throttle]:
    """
    The stored settings of the rates whose waiters will not soon ask for themselves.
    """
    infos, moment = infos_in(connection.execute(all_infos(tables)), Journal(connection, tables, THROTTLE))
    next_free = read_next_free(connection, tables, infos, timer_set.worker)
    return [throttle for throttle in long_waits(timer_set, infos, next_free, moment) if not throttle.is_breaker]


def _unclaimed_jobs(
    connection: sa.Connection, tables: Tables, rows: Iterable[sa.Row[Any]], infos: Iterable[ListInfo]
) -> set[tuple[int, str]]:
    """
    The ids of the woken jobs that are due, each with the digest of its queue.
    """
    queues = {row.job_id: row.due_in_queue for row in rows if row.due_in_queue is not None}
    in_journal = [info for info in infos if info.entry is not None]  # their rows name no job
    queues |= {id: job.queue for id, job in read_woken(connection, tables, in_journal).items() if job.is_due}
    return {(id, digest_of(str(queue))) for id, queue in queues.items()}


@built_once
def _infos_with_woken_jobs(tables: Tables) -> Query:
    jobs = tables.jobs.c
    queue_if_due = sa.case((jobs.available_at <= now(), jobs.queue))
    woken = sa.select(queue_if_due).where(jobs.id == tables.keys.c.job_id).scalar_subquery()
    return all_infos(tables).add_columns(woken.label("due_in_queue"))
