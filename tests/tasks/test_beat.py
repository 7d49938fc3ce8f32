"""
Celery's `beat_schedule`: fired by the workers, or by `celery beat` as a sender.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from celery import beat, signals
from celery.schedules import crontab, schedule

from sqlqueue import NotConfigured
from sqlqueue.celery import attach
from sqlqueue.testing import Clock
from tests.support.internals import parts_of
from tests.support.workers import eventually, working

pytestmark = pytest.mark.any_database


def rule_of(make_app, queue, when, **settings):
    attach(make_app(beat_schedule={"an entry": {"task": "any", "schedule": when}}, **settings), queue, schedules=True)
    parts_of(queue).registry.load()
    return next(declared.rule for name, declared in parts_of(queue).schedules.by_name.items() if name.startswith("an_entry"))


def test_the_workers_fire_each_entry(make_app, queue, listen):
    published, seen, numbers = listen(signals.before_task_publish), [], iter(range(100))
    attach(app := make_app(), queue, schedules=True)
    task = app.task(name="note", bind=True)(lambda self, n: seen.append((n, self.request.id, self.request.delivery_info["routing_key"])))
    app.add_periodic_task(1, task.s(beat.BeatLazyFunc(next, numbers)), name="often", queue="periodic")
    with working(queue, "periodic"):
        eventually(lambda: len(seen) >= 2)
    assert [(n, name) for n, _, name in seen[:2]] == [(0, "periodic"), (1, "periodic")]
    assert [call["headers"]["id"] for call in published][:2] == [id for _, id, _ in seen[:2]]


def test_a_tick_expires_with_its_task_and_leaves_no_failure(make_app, queue):
    entry = {"task": "any", "schedule": 3600, "options": {"expires": 10}}
    attach(make_app(beat_schedule={"hourly": entry}), queue, schedules=True)
    queue.schedules.run("hourly")
    Clock(queue).advance(11)
    assert not queue.drain()
    assert (queue.find(), queue.failed.count()) == ([], 0)


@pytest.mark.parametrize(
    "when",
    [
        crontab(minute=0, hour=9, day_of_month="1-7", day_of_week="mon"),
        crontab(minute=30, hour=4, day_of_month=13, day_of_week="fri,sun"),
        crontab(hour=3, day_of_week="sat-sun"),
        crontab(minute="*/7", hour="*/5,23", day_of_month="*/2", month_of_year="*/3"),
        crontab(minute=1, hour=0, day_of_month=29, month_of_year=2),
    ],
    ids=str,
)
def test_a_crontab_is_due_when_celery_says_so(make_app, queue, when):
    rule, moment = rule_of(make_app, queue, when, timezone="Asia/Tokyo"), datetime(2026, 1, 1, tzinfo=UTC)
    for _ in range(70 if len(when.minute) > 1 else 5):
        when.nowfun = lambda moment=moment: moment.astimezone(when.tz)
        wait = when.remaining_estimate(when.now())
        moment, before = rule.next_after(moment), moment
        assert moment == before + wait


def test_a_crontab_with_both_kinds_of_days_is_explained(make_app, queue):
    assert rule_of(make_app, queue, crontab(0, 9, "mon,tue", "1-7")).words.endswith(", if that is a Monday or Tuesday")


def test_an_interval_stays_one(make_app, queue):
    assert rule_of(make_app, queue, timedelta(minutes=5)).words == "Every 5 minutes"


@pytest.mark.parametrize(
    ("when", "settings"),
    [
        (type("Custom", (schedule,), {})(60), {}),
        (crontab(nowfun=datetime.now), {}),
        (60, {"beat_scheduler": "redbeat.RedBeatScheduler"}),
    ],
)
def test_what_needs_celerys_scheduler_is_refused(make_app, queue, when, settings):
    with pytest.raises(NotConfigured, match="celery beat"):
        rule_of(make_app, queue, when, **settings)


def test_celery_beat_goes_on_working_as_a_sender(app, queue):
    app.conf.beat_schedule = {"often": {"task": "any", "schedule": 0.001}}
    scheduler = beat.Scheduler(app)
    eventually(lambda: scheduler.tick() is not None and queue.find(name="any"))
    assert parts_of(queue).schedules.by_name == {}
