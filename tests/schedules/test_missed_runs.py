"""
A due time is pushed exactly once, or the log and the list say that it was skipped and why.
"""

from datetime import timedelta

import pytest

from sqlqueue import Fail, OptionError, Queue, Worker, batch, chain
from sqlqueue.testing import Clock
from tests.support.cli import done, run
from tests.support.internals import scheduler_of
from tests.support.schedules import at, look, pushed_times, store, waiting

pytestmark = pytest.mark.sampled


def application(engine, *cron, job="a", **options):
    queue = Queue(engine)
    queue.schedule("s", *cron, queue.job(name=job)(lambda: None).bind(), **options)
    return queue


@pytest.mark.parametrize("end", ["stopped", "killed", "replaced"])
@pytest.mark.databases("sqlite")
def test_the_old_rule_resumes_after_a_canary_and_its_run_happens(queue, engine, observer, end):
    old, canary = scheduler_of(application(engine, "0 3 * * *")), scheduler_of(application(engine, "0 4 * * *"))
    old.run(at(hours=2))
    canary.run(at(hours=3, seconds=-10))
    old.run(at(hours=3, seconds=1))
    assert waiting(queue, observer) == []
    if end == "stopped":
        canary.withdraw(at(hours=3, seconds=2))
    elif end == "replaced":
        old = scheduler_of(application(engine, "0 3 * * *"))
    for _ in range(2):
        old.run(at(hours=3, seconds=120 if end == "killed" else 8))
    assert pushed_times(queue, observer) == [at(hours=3)]


@pytest.mark.databases("sqlite")
def test_a_time_that_the_canary_has_pushed_is_not_pushed_again(queue, engine, observer):
    old, canary = scheduler_of(application(engine, "0 3 * * *", catch_up=True)), scheduler_of(application(engine, "0 3,4 * * *"))
    old.run(at(hours=2))
    canary.run(at(hours=3, seconds=-10))
    canary.run(at(hours=3))
    old.run(at(hours=3, minutes=3))
    assert pushed_times(queue, observer) == [at(hours=3)]


@pytest.mark.databases("sqlite")
def test_the_new_rule_stays_while_another_worker_has_it(queue, engine):
    old, first, second = (scheduler_of(application(engine, rule)) for rule in ("0 3 * * *", "0 4 * * *", "0 4 * * *"))
    for worker in (old, first, second):
        worker.run(at())
    first.withdraw(at())
    for seconds in (1, 10):
        old.run(at(seconds=seconds))
        second.run(at(seconds=seconds))
    assert queue.schedules.get("s").rule == "0 4 * * * UTC"


@pytest.mark.integration
def test_a_worker_that_stops_when_empty_runs_what_is_due_and_hands_its_rule_over(queue):
    ran = []
    queue.schedule("s", "@yearly", queue.job(name="a")(lambda: ran.append(1)).bind(), catch_up=True)
    for count in range(7):
        Clock(queue).advance(days=366)
        Worker(queue, stop_when_empty=True).run()
        assert len(ran) == count
    Clock(queue).advance(6)
    assert not queue.schedules.get("s").active


@pytest.mark.parametrize(
    ("cron", "catch_up", "back", "pushed", "skipped"),
    [
        ("*/5 * * * *", False, 5.4, [5], None),
        ("*/5 * * * *", False, 10.4, [10], 5),
        ("*/5 * * * *", False, 5_000_001, [5_000_000], 4_999_995),
        ("0 * * * *", False, 130, [], 120),
        ("0 * * * *", True, 70, [60], None),
        ("0 * * * *", True, 190, [60], 180),
    ],
)
@pytest.mark.databases("sqlite")
def test_one_run_stands_for_the_times_that_nobody_was_there_for(queue, observer, caplog, *, cron, catch_up, back, pushed, skipped):
    queue.schedule("s", cron, queue.job(name="a")(lambda: None).bind(), catch_up=catch_up)
    look(queue)
    look(queue, minutes=back)
    look(queue, minutes=back)
    assert pushed_times(queue, observer) == [at(minutes=minutes) for minutes in pushed]
    assert queue.schedules.get("s").skipped_at == (skipped and at(minutes=skipped))
    assert caplog.text.count("no worker was there in time") == bool(skipped)


@pytest.mark.databases("sqlite")
def test_a_running_worker_that_is_held_up_loses_no_tick(queue, engine, observer):
    worker = scheduler_of(application(engine, every=1))
    for seconds in (0, 0.9, 2.1, 3.3, 20, 40):
        worker.run(at(seconds=seconds))
    assert pushed_times(queue, observer) == [at(seconds=seconds) for seconds in range(1, 41)]


def test_two_applications_with_the_same_name_for_a_schedule_are_reported(queue, engine, database, caplog):
    problem = "schedule s is declared with different jobs, and each due time goes to only one of them: blog on default; shop on default"
    for _ in range(2):
        scheduler_of(application(engine, "@yearly", job="shop")).run()
    assert "different jobs" not in caplog.text
    scheduler_of(application(engine, "@yearly", job="blog")).run()
    assert problem in caplog.text
    assert problem in run("doctor", "--url", database.url).output
    Clock(queue).advance(minutes=3)
    assert problem not in run("doctor", "--url", database.url).output


@pytest.fixture(params=["declared", "stored"])
def add(request, queue):
    """Add the schedule "s", which is next due at the start."""

    def add(work, **options):
        if request.param == "declared":
            queue.schedule("s", "@yearly", work, catch_up=True, **options)
            look(queue, days=-2)
        else:
            with queue.begin() as session:
                queue.schedules.set(session, "s", "@yearly", work, catch_up=True, **options)

    return add


def test_a_batch_whose_unique_members_all_still_wait_is_skipped(queue, observer, add):
    member, report = queue.job(name="member", unique=True)(lambda number: None), queue.job(name="report")(lambda: None)
    add(batch([member.bind(1), member.bind(2)], on_success=report.bind()))
    for years in range(3):
        look(queue, days=366 * years)
    assert (waiting(queue, observer), len(queue.batches.list())) == (["member", "member"], 1)
    assert queue.schedules.get("s").skip_reason == "an earlier job held the unique key"
    assert queue.drain().counts == {"done": 3}


@pytest.mark.integration
@pytest.mark.parametrize(("shape", "size"), [(lambda job: job, 1), (lambda job: chain(job, job), 2), (lambda job: batch([job, job]), 2)])
def test_without_overlap_a_run_waits_for_the_whole_of_the_last(queue, database, add, shape, size):
    add(shape(queue.job(name="a")(lambda: None).bind()), overlap=False)
    look(queue)
    for years in range(1, size + 1):
        look(queue, days=366 * years)
        assert not queue.schedules.run("s").created
        assert len(queue.drain(limit=1)) == 1
    assert len(queue.drain()) == 0
    assert "its last run had not finished" in done("schedules", "list", "--url", database.url)
    look(queue, days=366 * 3)
    assert len(queue.drain()) == size


@pytest.mark.databases("sqlite")
def test_a_chain_that_has_failed_does_not_hold_up_the_next_run(queue, add):
    @queue.job(name="a")
    def fail():
        raise Fail("no")

    add(chain(fail.bind(), fail.bind()), overlap=False)
    for years in range(2):
        look(queue, days=366 * years)
        assert queue.drain().counts == {"failed": 1}


def test_times_of_a_pause_are_skipped_although_no_worker_saw_them(queue, observer, add):
    add(queue.job(name="a")(lambda: None).bind())
    queue.schedules.pause("s")
    Clock(queue).advance(days=366 * 20)
    queue.schedules.resume("s")
    scheduler_of(queue).run()
    assert (waiting(queue, observer), queue.schedules.get("s").skip_reason) == ([], "it was paused")


def test_a_declared_schedule_can_be_forgotten_when_no_worker_has_it(queue, engine):
    scheduler_of(application(engine, "@yearly")).run()
    with pytest.raises(OptionError, match="in the code of a running worker"):
        queue.schedules.forget("s")
    Clock(queue).advance(minutes=3)
    assert [queue.schedules.forget("s"), queue.schedules.forget("s"), queue.schedules.list()] == [True, False, []]


@pytest.mark.parametrize(("options", "runs"), [({}, 1), ({"catch_up": False}, 0)], ids=["by default", "unless told otherwise"])
@pytest.mark.parametrize("way", ["decorator", "declared", "stored"])
@pytest.mark.databases("sqlite")
def test_a_monthly_run_that_no_worker_was_there_for_is_made_up(queue, way, options, runs):
    """S1."""
    invoices = queue.job(name="invoices", **({"schedule": "@monthly", **options} if way == "decorator" else {}))(lambda: None)
    if way == "declared":
        queue.schedule("invoices", "@monthly", invoices.bind(), **options)
    elif way == "stored":
        store(queue, "invoices", "@monthly", invoices.bind(), **options)
    scheduler_of(queue).run()
    back = queue.schedules.get("invoices").next_at + timedelta(minutes=10)
    for _ in range(2):
        scheduler_of(queue).run(back)
    assert len(queue.find()) == runs


@pytest.mark.parametrize(
    ("options", "message"), [({"catch_up": False}, "needs a schedule"), ({"schedule": "@daily", "catch_up": "no"}, "True or False")]
)
def test_the_decorator_checks_catch_up(options, message):
    with pytest.raises(OptionError, match=message):
        Queue().job(**options)
