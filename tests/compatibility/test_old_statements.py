"""
The statements of release 0.3 on today's tables, after PostgreSQL has counted an empty queue.
"""

import json

import pytest

from tests.support.releases import ROOT, TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("postgresql")]

# No index helps these, which read the whole table on version 2 as well: two joins, and the claim of a successor.
BEYOND_HELP = ("INSERT INTO sqlqueue_finished_jobs", "sqlqueue_keys LEFT OUTER JOIN", "SUBSTR(queue, 1)")


@pytest.mark.parametrize("history", ["empty", "full, then empty", "vacuumed"])
def test_the_statements_of_the_last_release_read_a_few_rows(fresh_database, built, history):
    url, old = fresh_database.url, built("0.3")
    old.sqlqueue("migrate", url=url)
    TODAY.sqlqueue("migrate", url=url)
    costly = json.loads(old.python(ROOT / "tests/support/backlog.py", history, url=url))
    assert {statement: buffers for statement, buffers in costly.items() if not any(part in statement for part in BEYOND_HELP)} == {}
