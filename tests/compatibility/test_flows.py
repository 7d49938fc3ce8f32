"""
Suspended and parked jobs, stored errors, signals, mailboxes and tasks pass between a release and today's code, in both directions.
"""

import pytest

from sqlqueue import migrations
from tests.support.releases import TODAY, releases_since

CASES = [(program, name) for program, first in {"flows": "0.5", "waiters": "0.6"}.items() for name in releases_since(first)]
TABLES = ["new tables"] if migrations.VERSION == 4 else ["old tables", "new tables"]
"""These releases have version 4 of the tables. Until there is a later one, both cases are the same."""
pytestmark = [pytest.mark.compatibility, pytest.mark.parametrize(("program", "name"), CASES)]

FILLED = {
    "flows": [
        "begun",
        "celery chosen, retry 0",
        "charge tried",
        "dramatiq retry 0",
        "price looked up",
        "quote 1",
        "quote 3",
        "quote fails",
    ],
    "waiters": ["flight tried", "hotel tried", "rate: first"],
}
FINISHED_FLOWS = {
    "untaken": ["early", "woken"],
    "at once": ["celery 1.10 + 2", "celery 3.10 + 4", "dramatiq 1 + 2", "dramatiq 4 + 3", "woken: 2"],
    "answers": {"awaited": "accepted", "resume": "accepted", "early": "duplicate", "taken": "duplicate", "timed out": "late"},
    "after the signals": ["awaited: 4", "early: {'paid': [3]}", "resumed: 4"],
    "after an hour": [
        "celery 5 + 6",
        "celery chosen, retry 1",
        "declined: code 51, 51",
        "dramatiq 5 + 6",
        "dramatiq retry 1",
        "failure names its error: True",
        "join failed [None, Decimal('3')]",
        "joined [Decimal('2.50'), Decimal('1')]",
        "never sent: timeout",
        "quote 2.50",
        "slept",
        "taken: 1",
        "timed out: timeout",
    ],
    "failed": ["quote"],
    "left": {"jobs": 0, "steps": 0, "untaken": 0},
}
FINISHED_WAITERS = {
    "blocked": ["document", "hourly", "hourly"],
    "at once": ["woken: ['a', 'b']"],
    "after the posts": ["early: [Decimal('1.50'), None, 3]", "half read: [1, 2]"],
    "after an hour": ["flight tried", "flight: booked", "hotel tried", "rate: urgent", "silent: ['timeout']", "version 1", "version 3"],
    "after two hours": ["hotel tried", "hotel: no answer", "rate: ordinary"],
    "versions": ["version 1", "version 3"],
    "left": {"jobs": 0, "failed_jobs": 0, "steps": 0, "untaken": 0},
}
FINISHED = {"flows": FINISHED_FLOWS, "waiters": FINISHED_WAITERS}


@pytest.mark.parametrize("tables", TABLES)
def test_today_finishes_what_a_release_has_begun(fresh_database, built, program, name, tables):
    url, release = fresh_database.url, built(name)
    release.sqlqueue("migrate", url=url)
    assert release.call(program, "fill", url) == FILLED[program]
    if tables == "new tables":
        TODAY.sqlqueue("migrate", url=url)
    assert TODAY.call(program, "finish", url) == FINISHED[program]


@pytest.mark.any_database
@pytest.mark.parametrize("tables", TABLES)
def test_a_release_finishes_what_today_has_begun(fresh_database, built, program, name, tables):
    url, release = fresh_database.url, built(name)
    (TODAY if tables == "new tables" else release).sqlqueue("migrate", url=url)
    assert TODAY.call(program, "fill", url) == FILLED[program]
    assert release.call(program, "finish", url) == FINISHED[program]


def test_the_producers_and_workers_of_a_release_run_on_the_newest_tables(fresh_database, built, program, name):
    url, release = fresh_database.url, built(name)
    TODAY.sqlqueue("migrate", url=url)
    assert release.call(program, "fill", url) == FILLED[program]
    assert release.call(program, "finish", url) == FINISHED[program]
