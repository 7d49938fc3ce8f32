"""
Notices that a function has changed the number of a limit at which jobs are parked, since those call nothing.

It asks the function for the first waiter. That only decides whether to wake the job, whose own request then counts.
"""

import math
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import NamedTuple

import sqlalchemy as sa

from sqlqueue._consumer.repairs import Repairs
from sqlqueue._database import read_by_keys
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._execution.limit_keys import find_limits, find_rates
from sqlqueue._features.waiting.gate import LIMIT, Key
from sqlqueue._features.waiting.limits.limit_rows import raise_size, sizes_with_waiters
from sqlqueue._features.waiting.throttles.throttle_rows import THROTTLE
from sqlqueue._features.waiting.throttles.throttle_stalls import rates_with_long_waits
from sqlqueue._features.waiting.throttles.timers import TimerSet
from sqlqueue._features.waiting.waiters import first_waiters
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.own_headers import take_own_headers
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.key_kinds import list_of
from sqlqueue.errors import ArgumentError
from sqlqueue.middleware.rate_limit import changing_rates

__all__ = ["ChangedLimits"]

ASK_EVERY = 2.0  # seconds, for each list
MAX_PER_RUN = 100
MAX_SECONDS = 0.5  # for the application's functions in one run


class _List(NamedTuple):
    name: str
    """What its jobs are parked for."""
    stored: Throttle | int
    """The settings of a rate, or the size of a limit."""


@dataclass(eq=False)
class ChangedLimits:
    """
    Asks for the lists in turn. It sends no statement unless the worker's code has such a function.
    """

    _database: QueueDatabase
    _registry: Registry
    _timer_set: TimerSet
    _repairs: Repairs
    _clock: Callable[[], float]
    _asked_at: dict[Key, float] = field(default_factory=dict)
    _sizes: dict[Key, int] = field(default_factory=dict)

    def run(self, kinds: Collection[str] | None = None) -> bool:
        """
        Ask for the lists that are due, and repair those that have changed. Returns whether jobs may be due now.

        Args:
            kinds: the kinds of gates that are in use, if that is known.
        """
        has_rates = bool(changing_rates) and (kinds is None or THROTTLE in kinds)
        has_limits = (kinds is None or LIMIT in kinds) and self._has_changing_limits()
        if not (has_rates or has_limits):
            return False
        lists = self._database.query(self._read_lists, has_rates=has_rates, has_limits=has_limits)
        self._forget_others(lists)
        now = self._clock()
        due = sorted(lists, key=lambda key: self._asked_at.get(key, -math.inf))[:MAX_PER_RUN]
        due = [key for key in due if now - self._asked_at.get(key, -math.inf) >= ASK_EVERY]
        jobs = self._database.query(_read_first_waiters, {key: lists[key].name for key in due}) if due else {}
        changed = []
        for key in due:
            if self._clock() > now + MAX_SECONDS:
                break
            self._asked_at[key] = now
            if key in jobs and self._has_changed(key, lists[key].stored, jobs[key]):
                changed.append(key)
        return bool(changed) and self._repairs.repair(changed)

    def _has_changing_limits(self) -> bool:
        return any(callable(self._registry.handler_options(job.name).limit) for job in self._registry.jobs())

    def _read_lists(
        self, connection: sa.Connection, tables: Tables, *, has_rates: bool, has_limits: bool
    ) -> dict[Key, _List]:
        rates = rates_with_long_waits(connection, tables, self._timer_set) if has_rates else []
        sizes = sizes_with_waiters(connection, tables) if has_limits else {}
        lists: dict[Key, _List] = {(LIMIT, key): _List(key, size) for key, size in sizes.items()}
        return lists | {(THROTTLE, rate.key): _List(list_of(rate.key), rate) for rate in rates}

    def _forget_others(self, lists: Mapping[Key, _List]) -> None:
        self._asked_at = {key: at for key, at in self._asked_at.items() if key in lists}
        self._sizes = {key: size for key, size in self._sizes.items() if key in lists}
        rates = {found.stored for found in lists.values()}
        self._timer_set.answers = {rate: answer for rate, answer in self._timer_set.answers.items() if rate in rates}

    def _has_changed(self, key: Key, stored: Throttle | int, job: Delivery) -> bool:
        if not self._registry.knows(job.name):
            return False
        if isinstance(stored, Throttle):
            answers = find_rates(self._registry, job, stored.key)
            self._timer_set.answers[stored] = stored not in answers if answers else None
            return bool(self._timer_set.answers[stored])
        find_limits(self._registry, [job], self._clock)
        size = next((limit.size for limit in job.limits if limit.key == key[1]), 0)
        if size > stored:
            self._database.change(raise_size, key[1], size)
        # The stored size stays above a lowered one while a job has a slot with a high number.
        before = min(self._sizes.get(key, stored), stored)
        self._sizes[key] = size or before
        return size > before


def _read_first_waiters(connection: sa.Connection, tables: Tables, names: Mapping[Key, str]) -> dict[Key, Delivery]:
    """
    The first waiter of each list, as its functions would see it at a claim.
    """
    first = partial(first_waiters, connection, tables, count=1, floor=0)
    keys = {row.job_id: key for key, name in names.items() for row in first(name)[0]}
    jobs = tables.jobs.c
    query = sa.select(
        *jobs["id", "name", "queue", "payload", "attempts", "max_attempts", "headers", "deadline", "batch_id"]
    )
    found = {}
    for row in read_by_keys(connection, query.where(jobs.id.in_(sa.bindparam("ids", expanding=True))), keys):
        with suppress(ArgumentError):  # damaged, which its claim will tell
            headers = {name: str(value) for name, value in from_json(row.headers or "{}").items()}
            job = Delivery(
                id=row.id,
                name=row.name,
                queue=row.queue,
                payload=from_json(row.payload),
                attempt=row.attempts + 1,
                max_attempts=row.max_attempts,
                token="",
                lease_until=datetime.now(UTC),
                headers=headers,
                deadline=row.deadline,
                batch=row.batch_id,
            )
            take_own_headers(job)
            found[keys[row.id]] = job
    return found
