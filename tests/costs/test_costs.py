"""
What a job costs stays as counts.txt records it. README.md has the method and the rule.
"""

from __future__ import annotations

import pytest

from tests.costs import record

pytestmark = pytest.mark.integration

ADVICE = """
To see which functions and statements did it: python -m tests.costs --database {name} --compare main
If a count fell, record it: python -m tests.costs --write
If a count rose, bring it down again. Or record it, in a commit that says what users get for it."""


def check(database):
    measured = record.totals(database.name, record.measure(database.url))
    if lines := record.changes(record.read()[database.name], measured):
        heading = f"On {database.name}, counts for each job differ from tests/costs/counts.txt:"
        pytest.fail("\n  ".join([heading, *lines]) + ADVICE.format(name=database.name), pytrace=False)


@pytest.mark.databases("sqlite", "mysql", "mariadb")
def test_a_job_costs_what_is_recorded(fresh_database):
    check(fresh_database)


@pytest.mark.databases("postgresql")
@pytest.mark.own_server  # much DDL in any database can make a session drop its cached plans
def test_a_job_and_its_plans_cost_what_is_recorded(superuser, fresh_database):
    check(fresh_database)
