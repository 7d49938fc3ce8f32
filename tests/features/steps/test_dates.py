"""
When a wait ends: after a duration or at a date, at once if that has passed, and always as its first call has said.
"""

from __future__ import annotations

import math
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone

import pytest

from sqlqueue import JobContext, JoinTimeout, OptionError, SignalTimeout, chain
from sqlqueue.testing import Clock
from tests.support.steps import failing, send, start, statuses, wake
from tests.support.workers import eventually, working

any_database = pytest.mark.any_database
DAY = timedelta(days=1)
PAST = [-1, -math.inf, -DAY, datetime(2001, 1, 1, tzinfo=UTC), datetime.min.replace(tzinfo=timezone(timedelta(hours=5)))]
INVALID = [
    (datetime(2100, 1, 1), r"must have a time zone.*datetime\.now\(UTC\)"),
    (datetime(2100, 1, 1).date(), "a timedelta or a datetime, got datetime.date"),
    (True, "got bool"),
    (time.time() + 5, "looks like a Unix timestamp"),
    (math.nan, "must not be NaN"),
    (math.inf, "at most 100 years"),
    (10**400, "at most 100 years"),
    (timedelta.max, "at most 100 years"),
    (datetime.max.replace(tzinfo=UTC), "at most 100 years"),
]


def in_days(days):
    return datetime.now(UTC) + days * DAY


@pytest.fixture
def child(shop):
    return shop.job(name="child", queue="children")(lambda: 7)


@pytest.fixture(params=["sleep", "wait_for", "join"])
def wait(request, child):
    """Each kind of wait, for something that does not come."""

    def wait(context, end):
        if request.param == "sleep":
            context.sleep("wait", end)
        elif request.param == "wait_for":
            with pytest.raises(SignalTimeout):
                context.wait_for(f"key {context.id}", timeout=end)
        else:
            with pytest.raises(JoinTimeout):
                context.join("wait", [child.options(delay=30 * DAY).bind()], timeout=end)

    return wait


@pytest.mark.integration
def test_a_worker_resumes_waits_for_a_date_and_for_the_time_left_until_it(shop, child):
    ended = []

    def soon() -> datetime:
        return datetime.now(UTC) + timedelta(seconds=0.3)

    def end(moment, as_date):
        return moment if as_date else moment - datetime.now(UTC)

    @shop.job(name="plain", max_attempts=1)
    def plain(context: JobContext, as_date: bool) -> None:
        moment = context.step("moment", soon)
        context.sleep("nap", end(moment, as_date))
        ended.append(datetime.now(UTC) >= moment - timedelta(milliseconds=1))

    @shop.job(name="awaiting", max_attempts=1)
    async def awaiting(context: JobContext, as_date: bool) -> None:
        moment = await context.step_async("moment", soon)
        with pytest.raises(SignalTimeout):
            await context.wait_for_async(f"key {as_date}", timeout=end(moment, as_date))
        with pytest.raises(JoinTimeout):
            await context.join_async("children", [child.options(delay=DAY).bind()], timeout=end(moment, as_date))
        await context.sleep_async("nap", end(moment, as_date))
        ended.append(datetime.now(UTC) >= moment - timedelta(milliseconds=1))

    for job in (plain, awaiting):
        job.enqueue_now(False)
        job.enqueue_now(True)
    with working(shop):
        eventually(lambda: len(ended) == 4 or shop.failed.count())
    assert ended == [True] * 4


@any_database
@pytest.mark.parametrize("later", [-1, 9 * DAY, math.nan, "soon"])
def test_a_stored_wait_ignores_its_argument(shop, clock, wait, later):
    ends = iter([DAY, later, later])
    id = start(shop, lambda context: wait(context, next(ends)))
    shop.drain()
    wake(shop, id)
    assert statuses(shop.drain()) == ["released"]
    clock.advance(DAY)
    assert statuses(shop.drain(queues="default")) == ["done"]


def test_a_past_time_means_now(shop, wait):
    for number, end in enumerate(PAST):
        id = start(shop, lambda context, end=end: wait(context, end), name=f"flow{number}", keep=60)
        assert statuses(shop.drain(queues="default")) == ["done"]
        (step,) = shop.lookup(id).steps
        assert step.due_at == step.started_at


def test_a_wait_ends_at_exactly_its_date(shop, clock, wait):
    moment = in_days(1).astimezone(timezone(timedelta(hours=-7)))
    id = start(shop, lambda context: wait(context, moment))
    assert statuses(shop.drain()) == ["released"]
    assert shop.lookup(id).steps[0].due_at == moment
    clock.advance(hours=23, minutes=58)
    assert statuses(shop.drain()) == []
    clock.advance(minutes=2, seconds=1)
    assert statuses(shop.drain(queues="default")) == ["done"]


@pytest.mark.parametrize("end", [-1, datetime(2001, 1, 1, tzinfo=UTC)])
def test_a_signal_that_is_there_wins_over_a_past_timeout(shop, end):
    send(shop, "paid", 7)
    id = start(shop, lambda context: context.wait_for("paid", timeout=end), keep=60)
    assert statuses(shop.drain()) == ["done"]
    assert shop.result(id) == 7


def test_children_that_are_done_win_over_a_past_timeout(shop, clock, child):
    ends = iter([DAY, -DAY])
    id = start(shop, lambda context: context.join("children", [child.bind()], timeout=next(ends)), keep=60)
    shop.drain(queues="default")
    shop.drain(queues="children")
    clock.advance(days=2)
    assert statuses(shop.drain()) == ["done"]
    assert shop.result(id) == [7]


@any_database
def test_an_invalid_time_fails_the_job_at_once_and_cannot_be_caught(shop, wait):
    def flow(context, end):
        with suppress(Exception):
            wait(context, end)

    for number, (end, text) in enumerate(INVALID):
        id = start(shop, lambda context, end=end: flow(context, end), name=f"flow{number}")
        (run,) = shop.drain()
        assert run.status == "failed"
        with pytest.raises(OptionError, match=f"^(duration|timeout) .*{text}"):
            raise run.error
        assert shop.lookup(id).steps == ()


def test_the_clock_brings_dates_closer_that_a_job_has_not_reached_yet(shop, clock):
    seen = []

    @shop.job(name="remind")
    def remind(context: JobContext, dates: list[datetime]) -> None:
        assert context.headers == {"tenant": "a"}
        for number, date in enumerate(dates):
            context.sleep(f"sleep {number}", date)
            context.step(f"mail {number}", seen.append, day)

    remind.options(delay=DAY, headers={"tenant": "a"}).enqueue_now([in_days(2), in_days(4), in_days(5)])
    for day in range(1, 7):  # noqa: B007  # the handler reads it
        clock.advance(days=1, seconds=1)
        shop.drain()
    assert seen == [2, 4, 5]


@any_database
def test_children_share_the_time_of_their_parent_and_new_jobs_start_from_the_real_clock(shop, clock):
    moment = in_days(3)

    @shop.job(name="sleeper")
    def sleeper(context: JobContext) -> None:
        context.sleep("nap", moment)

    start(shop, lambda context: context.join("children", [sleeper.bind()]))
    clock.advance(days=2)
    new = sleeper.enqueue_now()
    assert statuses(shop.drain()) == ["released"] * 3
    clock.advance(days=1, seconds=1)
    assert statuses(shop.drain()) == ["done"] * 2
    assert shop.lookup(new.id).state == "delayed"


@any_database
def test_the_clock_also_runs_for_a_failed_job(shop, clock):
    moment = in_days(1)
    flaky = failing(1)
    id = start(shop, lambda context: (flaky(), context.sleep("nap", moment)), max_attempts=1)
    shop.drain()
    clock.advance(days=2)
    shop.failed.retry(id=id)
    assert statuses(shop.drain()) == ["done"]


def test_dates_work_inside_the_transaction_of_a_test(queue, engine):
    @queue.job(name="flow")
    def flow(context: JobContext, first: datetime) -> None:
        context.sleep("first", first)
        context.sleep("second", first + DAY)

    with engine.connect() as connection:
        flow.push(connection, in_days(1))
        for status in ("released", "released", "done"):
            assert statuses(queue.drain(connection)) == [status]
            Clock(queue, connection).advance(days=1, seconds=1)


@any_database
def test_inline_skips_a_sleep_until_a_date_but_checks_it(shop):
    with shop.inline(raise_errors=False) as ran:
        for number, end in enumerate([in_days(1), -1, datetime(2100, 1, 1)]):
            start(shop, lambda context, end=end: context.sleep("nap", end), name=f"flow{number}", max_attempts=1)
    assert statuses(ran) == ["done", "done", "failed"]


def test_a_direct_call_skips_a_sleep_until_a_date_but_checks_it():
    context = JobContext(id=1, name="flow", queue="default", attempt=1, max_attempts=1)
    context.sleep("nap", in_days(1))
    with pytest.raises(OptionError, match="time zone"):
        context.sleep("nap", datetime(2100, 1, 1))


def test_now_is_stored_and_follows_the_clock(shop, clock):
    seen = []

    @shop.job(name="trial")
    async def trial(context: JobContext) -> None:
        await context.sleep_async("setup", 10 * DAY)
        began = await context.now_async("began")
        seen.append(began)
        await context.sleep_async("trial", began + 3 * DAY)

    trial.enqueue_now()
    shop.drain()
    for days, expected in ((10, ["released"]), (2, []), (1, ["done"])):
        clock.advance(days=days, seconds=1)
        assert statuses(shop.drain()) == expected
    assert seen[0] == seen[1]
    assert abs(seen[0] - in_days(10)) < timedelta(minutes=1)


def test_now_works_in_a_direct_call():
    context = JobContext(id=1, name="flow", queue="default", attempt=1, max_attempts=1)
    assert in_days(0) <= context.now("began") <= in_days(0)


@any_database
def test_a_date_that_only_the_clock_has_passed_is_warned_of(shop, clock, caplog):
    start(shop, lambda context: context.sleep("nap", in_days(1)))
    clock.advance(days=2)
    assert statuses(shop.drain()) == ["done"]
    assert "use context.now()" in caplog.text


@any_database
def test_a_job_that_pushes_its_successor_keeps_to_its_dates(shop, clock):
    seen = []

    @shop.job(name="bill")
    def bill(context: JobContext, date: datetime) -> None:
        context.sleep("period", date)
        seen.append(day)
        bill.enqueue_now(date + 2 * DAY)

    bill.enqueue_now(in_days(2))
    for day in range(1, 9):  # noqa: B007  # the handler reads it
        clock.advance(days=1, seconds=1)
        shop.drain()
    assert seen == [2, 4, 6, 8]


@any_database
def test_the_clock_runs_for_the_later_links_of_a_chain(shop, clock):
    @shop.job(name="sleeper")
    def sleeper(context: JobContext, date: datetime) -> None:
        context.sleep("nap", date)

    with shop.begin() as session:
        chain(sleeper.bind(in_days(1)), sleeper.bind(in_days(2))).push(session)
    for expected in (["done", "released"], ["done"]):
        clock.advance(days=1, seconds=1)
        assert statuses(shop.drain()) == expected


@any_database
def test_a_job_that_sleeps_past_its_deadline_says_so(shop, clock):
    id = start(shop, lambda context: context.sleep("nap", 2 * DAY), push={"deadline": DAY})
    shop.drain()
    clock.advance(days=1, seconds=1)
    shop.drain()
    assert "before the job had finished its steps and waits" in shop.failed.get(id).error_message


@any_database
@pytest.mark.parametrize("uses_now", [False, True])
def test_only_a_handler_without_now_is_told_to_use_it(shop, clock, caplog, uses_now):
    class Calendar:
        def current_time(self):
            return datetime.now(UTC)

    def flow(context):
        began = context.now("began") if uses_now else context.step("began", Calendar().current_time)
        context.sleep("reminder", began + DAY)
        context.sleep("trial", began + 2 * DAY)

    start(shop, flow)
    shop.drain()
    clock.advance(days=3)
    assert statuses(shop.drain()) == ["done"]
    assert ("use context.now()" in caplog.text) is not uses_now
