"""
Schedules: each due time pushes one job, whoever is there, and whatever the clocks do.
"""

from __future__ import annotations

import json
from collections import Counter
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from sqlalchemy import Engine

from sqlqueue import JobContext, OptionError, Queue, RegistrationError, batch, chain
from sqlqueue.testing import Clock
from tests.support.cli import done, refused
from tests.support.internals import cron_rule, scheduler_of
from tests.support.producers import name_of, run_schedules
from tests.support.rows import jobs_in
from tests.support.schedules import START, look, waiting
from tests.support.servers import Database
from tests.support.startup.preloaded import process_context
from tests.support.workers import eventually, working

# --- declaring ----------------------------------------------------------------------------------------------------------


def test_a_worker_pushes_and_runs_what_is_due(queue: Queue) -> None:
    seen: list[str] = []

    @queue.job(name="tick", schedule=timedelta(seconds=1))
    def tick(context: JobContext) -> None:
        seen.append(context.headers["scheduled_at"])

    with working(queue):
        eventually(lambda: len(seen) >= 2)
    assert len(set(seen)) == len(seen)
    assert all(datetime.fromisoformat(due).microsecond == 0 for due in seen)


def test_nothing_runs_at_the_first_deployment(queue: Queue, observer: Engine) -> None:
    queue.schedule("daily", "0 3 * * *", queue.job(name="a")(lambda: None).bind(), catch_up=True)
    look(queue)
    look(queue)
    assert waiting(queue, observer) == []
    (schedule,) = queue.schedules.list()
    assert (schedule.name, schedule.rule, schedule.active, schedule.paused, schedule.last_at) == (
        "daily",
        "0 3 * * * UTC",
        True,
        False,
        None,
    )
    assert schedule.next_at > datetime.now(UTC) - timedelta(minutes=5)
    assert (schedule.next_at.hour, schedule.next_at.minute) == (3, 0)


def test_chains_and_batches_can_be_scheduled(queue: Queue) -> None:
    ran: list[str] = []
    step = queue.job(name="step")(lambda what: ran.append(what))
    queue.schedule("chain", chain(step.bind("a"), step.bind("b")), every=60)
    queue.schedule("batch", batch([step.bind("c")], on_success=step.bind("d")), every=60)
    look(queue)
    Clock(queue).advance(minutes=1)
    look(queue)
    queue.drain().assert_all_done()
    assert sorted(ran) == ["a", "b", "c", "d"]


def test_a_key_keeps_runs_from_overlapping(queue: Queue, observer: Engine) -> None:
    queue.schedule("s", queue.job(name="a", unique=True)(lambda: None).bind(), every=60)
    look(queue)
    for _ in range(3):
        Clock(queue).advance(minutes=1)
        look(queue)
    assert waiting(queue, observer) == ["a"]


def test_a_scheduled_job_may_have_an_annotation_that_is_defined_later(queue: Queue) -> None:
    @queue.job(name="a", schedule="0 3 * * *")
    def tidy(mode: DefinedLater | None = None) -> None: ...  # noqa: F821

    with pytest.raises(RegistrationError, match="b needs arguments"):

        @queue.job(name="b", schedule="0 3 * * *")
        def send(mode: DefinedLater) -> None: ...  # noqa: F821


def test_what_a_schedule_cannot_be(queue: Queue) -> None:
    job: Any = queue.job(name="a")(lambda: None)
    with pytest.raises(OptionError, match="schedule s: not a valid cron expression, as in '0 3 \\* \\* \\*': Bad minute"):
        queue.schedule("s", "99 * * * *", job.bind())
    with pytest.raises(OptionError, match="timezone must be a name such as Europe/Berlin, got 'Mars'"):
        queue.schedule("s", "0 3 * * *", job.bind(), timezone="Mars")
    with pytest.raises(OptionError, match="every must be"):
        queue.schedule("s", job.bind(), every=0.1)
    with pytest.raises(
        TypeError, match=r"what a schedule pushes must be a bound job, a chain or a batch, not the job a: bind its arguments"
    ):
        queue.schedule("s", "0 3 * * *", job)
    with pytest.raises(TypeError, match="takes a name, a cron expression and a job"):
        queue.schedule("s", job.bind())  # type: ignore[call-overload]
    with pytest.raises(RegistrationError, match=r"b needs arguments: use queue.schedule\(…, send.bind\(…\)\)"):

        @queue.job(name="b", schedule="0 3 * * *")
        def send(number: int) -> None: ...

    queue.schedule("s", "0 3 * * *", job.bind())
    with pytest.raises(RegistrationError, match=r"two schedules are named s: 0 3 \* \* \* UTC, and 0 4 \* \* \* UTC"):
        queue.schedule("s", "0 4 * * *", job.bind())


def test_a_schedule_does_not_replace_another_of_its_name() -> None:
    queue = Queue()
    send, other = (queue.job(name=name)(lambda country: None) for name in ("send", "other"))
    for _ in range(2):
        queue.schedule("offers", "@daily", send.bind("de"))
    for work in (send.bind("fr"), other.bind("de")):
        with pytest.raises(RegistrationError, match="give each its own name"):
            queue.schedule("offers", "@daily", work)


def test_the_next_time_is_always_later() -> None:
    """Also in the hour that comes twice, where a local time may look like an earlier one."""
    rules = ("30 2 * * *", "*/20 * * * *", "0,58 2 * * *", "15 * * * *")
    schedules = [cron_rule("s", rule, "Europe/Berlin") for rule in rules]
    for minute in range(0, 8 * 60, 7):
        moment = datetime(2026, 10, 24, 22, tzinfo=UTC) + timedelta(minutes=minute)
        for schedule in schedules:
            assert moment < schedule.next_after(moment) <= moment + timedelta(hours=26)


# --- once ---------------------------------------------------------------------------------------------------------------


@pytest.mark.any_database
@pytest.mark.slow
@pytest.mark.parametrize("days", [60, pytest.param(730, marks=pytest.mark.release_only)])
def test_each_due_time_pushes_one_job_also_when_clocks_change(queue: Queue, database: Database, observer: Engine, days: int) -> None:
    """Four processes look at each moment, and one of them is killed."""
    start = datetime(2026, 2, 15, tzinfo=UTC)
    zones = ("Europe/Berlin", "America/New_York")
    due = {(zone, moment) for zone in zones for moment in nights(zone, start, days)}
    moments = sorted({moment for _, moment in due})
    context = process_context()
    processes = [context.Process(target=run_schedules, args=(database.url, zones, [start, *moments])) for _ in range(4)]
    for process in processes:
        process.start()
    eventually(lambda: len(jobs_in(observer, queue)) > 20)
    processes[0].kill()
    for process in processes:
        process.join()
    assert [process.exitcode for process in processes[1:]] == [0, 0, 0]
    headers = [(row["name"], json.loads(row["headers"])) for row in jobs_in(observer, queue).values()]
    pushed = Counter((name, datetime.fromisoformat(found["scheduled_at"])) for name, found in headers)
    assert set(pushed.values()) == {1}
    assert pushed.keys() == {(name_of(zone), moment) for zone, moment in due}


def nights(zone: str, start: datetime, days: int) -> list[datetime]:
    """Half past two in each night: after the gap when clocks go forward, and once when they go back."""
    found = []
    for day in range(days):
        local = (start.replace(hour=2, minute=30, tzinfo=None) + timedelta(days=day)).replace(tzinfo=ZoneInfo(zone))
        moment = local.astimezone(UTC)
        if moment.astimezone(ZoneInfo(zone)).replace(tzinfo=None) != local.replace(tzinfo=None):
            moment = moment.replace(minute=0)  # it does not exist: 3 o'clock is the first moment after the gap
        if moment > start:
            found.append(moment)
    return found


def test_a_schedule_of_which_the_code_has_gone_stops_and_keeps_its_pause(queue: Queue, engine: Engine, observer: Engine) -> None:
    queue.schedule("old", queue.job(name="a")(lambda: None).bind(), every=60)
    scheduler_of(queue).run()
    assert queue.schedules.pause("old")
    Clock(queue).advance(minutes=5)
    other = Queue(engine)
    other.schedule("new", other.job(name="b")(lambda: None).bind(), every=60)
    look(other)
    assert waiting(queue, observer) == []
    assert [(info.name, info.active, info.paused) for info in other.schedules.list()] == [("new", True, False), ("old", False, True)]


def test_old_and_new_code_do_not_fight(queue: Queue, engine: Engine, observer: Engine) -> None:
    old, new = queue, Queue(engine)
    old.schedule("s", old.job(name="old")(lambda: None).bind(), every=60)
    new.schedule("s", new.job(name="new")(lambda: None).bind(), every=90)
    first, second = scheduler_of(old), scheduler_of(new)
    first.run(START)
    second.run(START)  # it has started last
    first.run(START)
    assert queue.schedules.list()[0].rule == "every 90 s"
    due = queue.schedules.list()[0].next_at
    first.run(due)
    assert waiting(queue, observer) == []
    second.run(due)
    assert waiting(queue, observer) == ["new"]
    first.run(due + timedelta(minutes=3))  # the workers with the new code have gone, as the deploy was rolled back
    assert queue.schedules.list()[0].rule == "every 60 s"


def test_what_was_due_by_an_old_rule_is_pushed_by_the_new_code(queue: Queue, engine: Engine, observer: Engine) -> None:
    queue.schedule("s", queue.job(name="old")(lambda: None).bind(), every=60)
    look(queue)
    Clock(queue).advance(seconds=70)
    new = Queue(engine)
    new.schedule("s", new.job(name="new")(lambda: None).bind(), every=3600)
    look(new)
    look(new)
    assert waiting(queue, observer) == ["new"]
    assert queue.schedules.list()[0].rule == "every 3600 s"


def test_a_schedule_that_cannot_push_says_so_and_lets_the_others_run(
    queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture
) -> None:
    job = queue.job(name="a")(lambda: None)
    queue.schedule("bad", queue.job(name="large")(lambda text: None).bind("x" * 20_000_000), every=60)
    queue.schedule("good", job.bind(), every=60)
    scheduler = scheduler_of(queue)
    scheduler.run(START)
    Clock(queue).advance(minutes=1)
    for _ in range(3):
        scheduler.run(START)
    assert waiting(queue, observer) == ["a"]
    assert caplog.text.count("schedule bad cannot push its job, and tries again in 30 s") == 1
    assert [(schedule.name, "max_payload" in schedule.error) for schedule in queue.schedules.list(failing=True)] == [("bad", True)]


# --- paused, by hand ----------------------------------------------------------------------------------------------------


def test_schedules_are_paused_resumed_and_run_from_the_command_line(
    queue: Queue, database: Database, observer: Engine, monkeypatch: pytest.MonkeyPatch, tmp_path: Any
) -> None:
    url = ("--url", database.url)
    assert done("schedules", "list", *url) == "no schedules: schedules declared in code appear once a worker has started\n"
    (tmp_path / "nightly.py").write_text(
        "from sqlqueue import Queue\nqueue = Queue()\n@queue.job(name='clean', schedule='0 3 * * *')\ndef clean(): ...\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    queue.job(name="clean", schedule="0 3 * * *")(lambda: None)
    look(queue)
    assert done("schedules", "pause", "clean", *url) == "clean is paused: sqlqueue schedules resume clean\n"
    Clock(queue).advance(hours=25)
    look(queue)
    assert waiting(queue, observer) == []
    head, line, remark = done("schedules", "list", *url).splitlines()
    assert head.split() == ["name", "due", "state", "last", "job", "next", "in", "words"]
    assert line.endswith("At 03:00 every day")
    assert remark.endswith("it was paused")
    assert line.split()[:8] == ["clean", "0", "3", "*", "*", "*", "UTC", "paused"]
    assert done("schedules", "run", "clean", "--app", "nightly:queue", *url).startswith("pushed clean as job ")
    assert waiting(queue, observer) == ["clean"]
    assert done("schedules", "resume", "clean", *url) == "clean resumed\n"
    (schedule,) = queue.schedules.list()
    assert (schedule.paused, schedule.last_job_id) == (False, next(iter(jobs_in(observer, queue))))
    assert refused(1, "schedules", "pause", "other", *url).startswith("there is no schedule other: schedules declared in code")
    with pytest.raises(OptionError, match="the code of this process has no schedule other; it has: clean"):
        queue.schedules.run("other")
