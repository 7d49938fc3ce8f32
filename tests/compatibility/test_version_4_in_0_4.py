"""
Release 0.4 on version 4 of the tables, which it does not know.
"""

import pytest

from tests.compatibility.stored import PROBED
from tests.support.installing import describe, run_script
from tests.support.releases import TODAY
from tests.support.table_versions import NEW_TABLES, ask, store_step_and_signal, version_of

pytestmark = [pytest.mark.compatibility, pytest.mark.any_database]


def test_its_producers_workers_and_commands_work_and_leave_the_new_tables_alone(fresh_database, built):
    url, old = fresh_database.url, built("0.4")
    TODAY.sqlqueue("migrate", url=url)
    if fresh_database.name == "sqlite":  # or doctor asks for it
        run_script(url, "PRAGMA journal_mode=WAL")
    store_step_and_signal(url)
    before = [line for line in describe(url) if "steps" in line or "signals" in line]
    assert old.sqlqueue("migrate", url=url) == "nothing to do: the tables have version 4\n"
    assert old.sqlqueue("doctor", url=url) == "no problems found\n"

    filled = old.shop("fill", url)
    assert "default" in old.sqlqueue("status", url=url)
    assert "record" in old.sqlqueue("failed", "list", url=url)
    found = old.shop("finish", url)

    assert sorted(found["labels"]) == filled["labels"]
    assert found.items() >= PROBED.items()
    assert version_of(url) == 4
    assert [line for line in describe(url) if "steps" in line or "signals" in line] == before
    assert [ask(url, f"SELECT count(*) FROM {name}") for name in NEW_TABLES] == [1, 1]
