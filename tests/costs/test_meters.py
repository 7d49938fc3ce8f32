"""
The meters count what they should, and the comparison draws the line where it should.
"""

from __future__ import annotations

from collections import Counter
from contextlib import contextmanager

import pytest
import sqlalchemy as sa

from tests.costs import record
from tests.costs.meters import call_tracer, database_meter, driver_meter, tracing


def total(counts, name):
    return sum(number for (count, _), number in counts.items() if count == name)


@contextmanager
def metered_connection(database, counts, meter=database_meter, **options):
    with meter(database.url, counts) as url, sa.create_engine(url, poolclass=sa.NullPool, **options).connect() as connection:
        connection.exec_driver_sql("CREATE TEMPORARY TABLE numbers (number integer)")
        connection.commit()
        counts.clear()
        yield connection


def test_all_that_a_driver_sends_counts_as_round_trips(superuser, database):
    begin = database.name in ("sqlite", "postgresql")  # MySQL needs no BEGIN
    with metered_connection(database, counts := Counter()) as connection:
        driver = connection.connection.dbapi_connection
        for end in (driver.commit, driver.rollback):
            driver.cursor().execute("INSERT INTO numbers VALUES (1)")
            end()
        assert (total(counts, "round_trips"), total(counts, "commits")) == (2 * (begin + 2), 1)
        counts.clear()
        connection.dialect.do_ping(driver)
        assert total(counts, "round_trips") == 1


def test_a_statement_in_autocommit_counts_as_a_commit(superuser, database):
    with metered_connection(database, counts := Counter(), isolation_level="AUTOCOMMIT") as connection:
        connection.exec_driver_sql("INSERT INTO numbers VALUES (1)")
        assert (total(counts, "round_trips"), total(counts, "commits")) == (1, 1)


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("isolation_level", ["READ COMMITTED", "AUTOCOMMIT"])
def test_the_meter_in_the_driver_agrees_with_the_proxy(superuser, database, isolation_level):
    def measure(meter):
        with metered_connection(database, counts := Counter(), meter, isolation_level=isolation_level) as connection:
            for end in (connection.commit, connection.rollback):
                connection.exec_driver_sql("INSERT INTO numbers VALUES (1)")
                connection.exec_driver_sql("SELECT * FROM numbers")
                end()
            return total(counts, "round_trips"), total(counts, "commits")

    assert measure(driver_meter) == measure(database_meter) != (0, 0)


@pytest.mark.databases("postgresql")
def test_rows_that_a_scan_or_a_join_rejects_count_as_discarded(superuser, database):
    with metered_connection(database, counts := Counter()) as connection:
        connection.exec_driver_sql("INSERT INTO numbers SELECT generate_series(1, 10)")
        counts.clear()
        connection.exec_driver_sql("SELECT * FROM numbers WHERE number > 7")
        assert (total(counts, "rows_examined"), total(counts, "rows_discarded")) == (10, 7)
        counts.clear()
        connection.exec_driver_sql("SELECT * FROM numbers AS a JOIN numbers AS b ON a.number + b.number = 2")
        assert total(counts, "rows_discarded") == 99


def test_a_generator_counts_once_and_a_comprehension_not_at_all():
    def numbers():
        yield from range(5)

    def work():
        return [number for number in numbers() if any(other > number for other in numbers())]

    with tracing(call_tracer(counts := Counter(), __file__)):
        work()
    assert {cause.rpartition(".")[2]: number for (_, cause), number in counts.items()} == {"work": 1, "numbers": 6}


@pytest.mark.parametrize(
    ("before", "after", "lines"),
    [
        (50, 51, []),
        (50, 51.1, ["plain: calls rose from 50.000 to 51.100 (+2.2%)"]),
        (50, 47.5, []),
        (50, 47, ["plain: calls fell from 50.000 to 47.000 (-6.0%)"]),
        (0, 0.01, ["plain: calls rose from 0.000 to 0.010"]),
    ],
)
def test_a_count_may_rise_by_2_percent_and_fall_by_5(before, after, lines):
    assert record.changes({"plain": {"calls": before}}, {"plain": {"calls": after}}) == lines


def test_a_scenario_cannot_be_added_or_dropped_unnoticed():
    assert record.changes({"old": {}}, {"new": {}}) == ["new: not recorded", "old: not measured"]
