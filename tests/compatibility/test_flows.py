"""
Suspended and parked jobs, stored errors, signals, mailboxes and tasks pass from each release to today's code, and back to the last.
"""

import pytest

from tests.compatibility.dumps import load
from tests.support.releases import TODAY, releases_since

pytestmark = pytest.mark.compatibility

CASES = [
    pytest.param(program, release, id=f"{program}-{release}")
    for program, first in {"flows": "0.5", "waiters": "0.6"}.items()
    for release in releases_since(first)
]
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


@pytest.mark.sampled
@pytest.mark.parametrize(("program", "release"), CASES)
def test_today_finishes_what_a_release_has_begun(fresh_database, program, release):
    assert load(release, program, fresh_database) == FILLED[program]
    TODAY.sqlqueue("migrate", url=fresh_database.url)
    assert TODAY.call(program, "finish", fresh_database.url) == FINISHED[program]


@pytest.mark.any_database
@pytest.mark.parametrize("program", FILLED)
def test_the_last_release_finishes_what_today_has_begun(fresh_database, last_release, program):
    url = fresh_database.url
    TODAY.sqlqueue("migrate", url=url)
    assert TODAY.call(program, "fill", url) == FILLED[program]
    assert last_release.call(program, "finish", url) == FINISHED[program]


@pytest.mark.sampled
@pytest.mark.parametrize("program", FILLED)
def test_the_producers_and_workers_of_the_last_release_run_on_the_newest_tables(fresh_database, last_release, program):
    url = fresh_database.url
    TODAY.sqlqueue("migrate", url=url)
    assert last_release.call(program, "fill", url) == FILLED[program]
    assert last_release.call(program, "finish", url) == FINISHED[program]
