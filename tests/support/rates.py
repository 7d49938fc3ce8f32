"""
Asks a rate limit for permits.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from sqlqueue import Delivery
from tests.support.internals import Throttle, consumer_of, own_database, tables_of, take_permits

KEY = "rate:/a"


def permits(queue, count=1, *, seconds=1.0, burst=1000):
    rate = Throttle(KEY, timedelta(seconds=seconds), burst)
    jobs = [Delivery(number + 1, "job", "default", {}, 1, 1, "token", datetime.now(UTC), {}) for number in range(count)]
    watch = consumer_of(queue).watch
    return own_database(queue).write(lambda connection: take_permits(connection, tables_of(queue), [rate], jobs, watch=watch))


def ask(queue, count=1, **rate):
    return [permit.refused_by is None for permit in permits(queue, count, **rate)]
