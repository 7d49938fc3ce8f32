"""
The timeout and the time zone of a whole queue, and what wins over them.
"""

import asyncio
import re
import time

import pytest
from sqlalchemy.orm import Session

from sqlqueue import JobContext, OptionError, Queue, batch, chain
from sqlqueue.relay import RedisStreams
from tests.support.internals import registry_of
from tests.support.workers import work_off


def endless(context: JobContext):
    assert context.headers == {}
    for _ in range(6000):
        time.sleep(0.01)


async def endless_async():
    await asyncio.sleep(60)


def timeouts(queue):
    """Those that have ended the failed jobs, in the order of their ids."""
    return [
        float(re.search(r"([\d.]+) s", failed.error_message)[1]) for failed in sorted(queue.failed.list(), key=lambda failed: failed.id)
    ]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("handler", [endless, endless_async])
def test_the_timeout_of_the_push_wins_over_the_routes_the_decorators_and_the_queues(queue, engine, handler):
    with Queue(engine, timeout=0.01, max_attempts=1) as own:
        own.job(name="default")(handler).enqueue_now()
        own.job(name="decorated", timeout=0.02)(handler).enqueue_now()
        routed = own.job(name="routed", timeout=0.02)(handler)
        own.route(routed, timeout=0.03)
        routed.enqueue_now()
        routed.options(timeout=0.04).enqueue_now()
        assert work_off(own).counts == {"failed": 4}
    assert timeouts(queue) == [0.01, 0.02, 0.03, 0.04]


def test_a_push_keeps_its_timeout_on_every_way_into_the_table(queue, engine):
    job = queue.job(name="endless", max_attempts=1)(endless).options(timeout=0.01)
    quick = queue.job(name="quick")(lambda: None)
    with Session(engine) as session, session.begin():
        queue.push_many(session, [job.bind(), job.bind()])
        queue.push_named(session, "endless", {}, timeout=0.01)
        chain(quick.bind(), job.bind()).push(session)
        batch([job.bind()], on_finish=job.bind()).push(session)
        job.options(unique="one", timeout=600).push(session)
        job.options(unique="one", on_conflict="replace").push(session)
    assert [queue.lookup(info.id).headers for info in queue.find(name="endless")] == [{}] * 5
    queue.drain()
    queue.failed.retry(all=True)
    queue.drain()
    assert timeouts(queue) == [0.01] * 7
    assert {failed.headers for failed in queue.failed.list()} == {None}


@pytest.mark.databases("sqlite")
def test_the_timeout_of_the_code_is_not_stored(queue, engine):
    Queue(engine, timeout=600).job(name="endless", timeout=600, max_attempts=1)(endless).enqueue_now()
    queue.job(name="endless", timeout=0.01)(endless)
    queue.drain()
    assert timeouts(queue) == [0.01]


def test_chunks_have_the_queues_timeout_and_relays_none_and_neither_takes_a_pushs():
    queue = Queue(timeout=5)
    chunked, relay = queue.chunked(name="book")(lambda items: None), queue.relay("events", RedisStreams("redis://localhost"))
    assert [registry_of(queue).handler_options(name).timeout for name in ("book", "events")] == [5, None]
    for job in (chunked, relay):
        with pytest.raises(OptionError, match="share one call"):
            job.options(timeout=1)


@pytest.mark.parametrize("options", [{"timeout": 0}, {"timeout": "5"}, {"timezone": "Europe/Berln"}])
def test_wrong_defaults_are_refused(options):
    with pytest.raises(OptionError, match=next(iter(options))):
        Queue(**options)


@pytest.mark.databases("sqlite")
def test_schedules_that_name_no_time_zone_have_the_queues(queue, engine):
    with Queue(engine, timezone="Europe/Berlin") as own:
        job = own.job(name="decorated", schedule="0 3 * * *")(lambda: None).bind()
        own.schedule("declared", "0 3 * * *", job)
        own.schedule("utc", "0 3 * * *", job, timezone="UTC")
        own.schedule("prefixed", "CRON_TZ=Asia/Tokyo 0 3 * * *", job)
        own.schedule("interval", job, every=3600)
        with own.begin() as session:
            own.schedules.set(session, "stored", "0 3 * * *", job)
            own.schedules.set(session, "named", "0 3 * * *", job, timezone="Asia/Tokyo")
        work_off(own)
        assert {schedule.name: schedule.rule.split()[-1] for schedule in own.schedules.list()} == {
            **dict.fromkeys(("decorated", "declared", "stored"), "Europe/Berlin"),
            **dict.fromkeys(("prefixed", "named"), "Asia/Tokyo"),
            "utc": "UTC",
            "interval": "s",
        }
