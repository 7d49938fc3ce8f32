"""
Asks a rate limit for permits.
"""

from __future__ import annotations

from datetime import timedelta

from tests.support.internals import Rate, consumer_of, own_database, tables_of, take_permits

KEY = "rate:/a"


def ask(queue, count=1, *, seconds=1.0, burst=1000):
    rate = Rate(timedelta(seconds=seconds), burst, timedelta())
    watch = consumer_of(queue).watch
    permits = own_database(queue).write(lambda connection: take_permits(connection, tables_of(queue), KEY, count, rate, watch=watch))
    return [permit.granted for permit in permits]
