"""
Suspended jobs, stored errors, signals and tasks pass between a release and today's code, on that release's tables and on the newest.
"""

import json

import pytest

from tests.support.releases import RELEASES, TODAY

pytestmark = pytest.mark.compatibility

FILLED = ["begun", "celery chosen, retry 0", "charge tried", "dramatiq retry 0", "price looked up", "quote 1", "quote 3", "quote fails"]
FINISHED = {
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


@pytest.fixture(params=list(RELEASES)[list(RELEASES).index("0.5") :])
def release(request, built):
    return built(request.param)


def flows(release, function, url):
    """Call a function of flows.py, and return its result."""
    code = f"import json, sys; sys.path.append('.'); import flows; print(json.dumps(flows.{function}()))"
    return json.loads(release.python("-c", code, url=url))


@pytest.mark.parametrize("tables", [pytest.param("old tables", marks=pytest.mark.any_database), "new tables"])
def test_today_finishes_what_a_release_has_begun(fresh_database, release, tables):
    url = fresh_database.url
    release.sqlqueue("migrate", url=url)
    assert flows(release, "fill", url) == FILLED
    if tables == "new tables":
        TODAY.sqlqueue("migrate", url=url)
    assert flows(TODAY, "finish", url) == FINISHED


@pytest.mark.any_database
@pytest.mark.parametrize("tables", ["old tables", "new tables"])
def test_a_release_finishes_what_today_has_begun(fresh_database, release, tables):
    url = fresh_database.url
    (TODAY if tables == "new tables" else release).sqlqueue("migrate", url=url)
    assert flows(TODAY, "fill", url) == FILLED
    assert flows(release, "finish", url) == FINISHED


def test_the_producers_and_workers_of_a_release_run_on_the_newest_tables(fresh_database, release):
    url = fresh_database.url
    TODAY.sqlqueue("migrate", url=url)
    assert flows(release, "fill", url) == FILLED
    assert flows(release, "finish", url) == FINISHED
