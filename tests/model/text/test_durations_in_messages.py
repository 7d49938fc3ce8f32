"""
No message shows a number with an exponent.
"""

from __future__ import annotations

import logging
import re
from datetime import timedelta
from pathlib import Path

import pytest
import sqlalchemy as sa

import sqlqueue
from sqlqueue import OptionError, Queue, Release
from sqlqueue.middleware import RateLimited, WithoutOverlapping
from tests.support.internals import tables_of
from tests.support.workers import push, work_off

pytestmark = pytest.mark.any_database

MONTH = timedelta(days=30)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda: Queue(timeout=-1), "timeout must be between 0.001 seconds and 100 years"),
        (lambda: Queue(keep_failed=0), "keep_failed must be between 1 second and 100 years"),
        (lambda: Queue().job(name="a", delay=-1)(lambda: None), "delay must be between 0 and 100 years"),
        (lambda: RateLimited(1, per=2 * MONTH), "per must be between 0.001 seconds and 30 days"),
        (lambda: WithoutOverlapping("key", release_after=2 * MONTH), "release_after must be between 0 and 30 days"),
    ],
)
def test_a_long_limit_is_told_in_days_or_years(call, message):
    with pytest.raises(OptionError, match=f"^{message}$"):
        call()


@pytest.mark.parametrize(
    ("delay", "text"), [(0, "0 s"), (0.00001, "0.00001 s"), (90, "90 s"), (86_400, "86400 s"), (1e6, "11.6 days"), (1e8, "3.2 years")]
)
def test_a_delay_is_told_without_an_exponent(queue, caplog, delay, text):
    @queue.job(name="later")
    def later():
        if not runs:
            runs.append(release := Release(delay))
            raise release

    runs = []
    caplog.set_level(logging.INFO, "sqlqueue.jobs")
    push(queue, "later")
    work_off(queue)
    assert str(runs[0]).endswith(f"for {text}")
    assert f"due again in {text}" in caplog.text


def test_a_fake_push_shows_its_delay_without_an_exponent():
    queue = Queue()
    with queue.fake() as pushed:
        queue.job(name="later", delay=MONTH)(lambda: None).push(None)
    assert str(pushed[0]).endswith("delay=2592000")


def test_a_long_interval_is_listed_without_an_exponent_and_stored_as_before(queue):
    with queue.begin() as session:
        queue.schedules.set(session, "monthly", queue.job(name="report")(lambda: None).bind(), every=MONTH)
        assert session.scalar(sa.select(tables_of(queue).stored_schedules.c.rule)) == "every 2.592e+06 s"
    assert [row.rule for row in queue.schedules.list()] == ["every 2592000 s"]


def test_only_constants_are_written_as_seconds_in_the_general_format():
    sources = Path(sqlqueue.__file__).parent.rglob("*.py")
    found = [match for path in sources for match in re.findall(r"\{([\w.]*[a-z][\w.]*):g\} s", path.read_text())]
    assert found == []
