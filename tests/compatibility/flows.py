"""
The shop with steps, signals and tasks, for 0.5 and later.
"""

from decimal import Decimal

import dramatiq
from celery import Celery
from dramatiq.middleware import CurrentMessage
from shop import NOON, Price, create_runs, labels_written, note, push, queue, stored_rows, work_off

from sqlqueue import Fail, JobContext, JoinFailed, SignalTimeout
from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
from sqlqueue.testing import Clock

HOUR = 3600
PRICE = Price(Decimal("1.50"), None)

celery = Celery("shop", fixups=[])
celery.conf.worker_pool = "threads"
attach(celery, queue)
broker = SqlQueueBroker(queue)
broker.add_middleware(CurrentMessage())
dramatiq.set_broker(broker)


class Declined(Exception):
    def __init__(self, code):
        super().__init__(f"code {code}")
        self.code = code


def signal(key, value=None):
    with queue.begin() as session:
        return queue.signal(session, key, value)


def look_up_price() -> Price:
    note("price looked up")
    return PRICE


def charge():
    note("charge tried")
    raise Declined(51)


@queue.job(name="sleeper")
def sleeper(context: JobContext):
    price = context.step("price", look_up_price)
    context.sleep("nap", HOUR)
    assert price == PRICE
    note("slept")


@queue.job(name="compensated")
def compensated(context: JobContext):
    try:
        context.step("charge", charge)
    except Declined as error:
        context.sleep("nap", HOUR)
        note(f"declined: {error}, {error.code}")


@queue.job(name="receiver")
def receiver(context: JobContext, key: str, timeout: int = HOUR, nap: bool = False):
    try:
        value = context.wait_for(key, timeout=timeout)
    except SignalTimeout:
        value = "timeout"
    if nap:
        context.sleep("nap", HOUR)
    note(f"{key}: {value}")


@queue.job(name="cancelled")
def cancelled(context: JobContext):
    context.step("begin", note, "begun")
    note(f"resumed: {context.wait_for('resume')}")


@queue.job(name="quote")
def quote(price: str) -> Decimal:
    note(f"quote {price}")
    if price == "fails":
        raise Fail("no route")
    return Decimal(price)


@queue.job(name="parent")
def parent(context: JobContext):
    prices = context.join("quotes", [quote.options(delay=HOUR).bind("2.50"), quote.bind("1")])
    note(f"joined {prices}")


@queue.job(name="forgiving_parent")
def forgiving_parent(context: JobContext):
    try:
        context.join("quotes", [quote.bind("fails"), quote.bind("3")])
    except JoinFailed as error:
        context.sleep("nap", HOUR)
        note(f"failure names its error: {'no route' in error.failures[0]}")
        note(f"join failed {error.results}")


@celery.task(name="celery_add")
def celery_add(a, b):
    note(f"celery {a} + {b}")
    return a + b


@celery.task(name="celery_retry", bind=True)
def celery_retry(self, when):
    assert when == NOON
    note(f"celery {self.request.id}, retry {self.request.retries}")
    if not self.request.retries:
        raise self.retry(countdown=HOUR)


@dramatiq.actor
def dramatiq_add(a, b):
    note(f"dramatiq {a} + {b}")
    return a + b


@dramatiq.actor(min_backoff=HOUR * 1000, max_backoff=HOUR * 1000)
def dramatiq_retry():
    retries = CurrentMessage.get_current_message().options.get("retries", 0)
    note(f"dramatiq retry {retries}")
    if not retries:
        raise ConnectionError


def fill():
    """Leave suspended jobs, stored errors, signals in every state, and queued tasks. Returns the labels written so far."""
    create_runs()
    push(sleeper.bind(), compensated.bind(), parent.bind(), forgiving_parent.bind())
    push(*map(receiver.bind, ("awaited", "woken", "never sent")))
    push(receiver.bind("taken", nap=True), receiver.bind("timed out", timeout=60, nap=True))
    [to_cancel] = push(cancelled.bind())
    signal("taken", 1)
    celery_retry.apply_async((NOON,), task_id="chosen")
    dramatiq_retry.send()
    queue.drain()
    Clock(queue).advance(61)
    queue.drain()

    queue.cancel(to_cancel.id)
    signal("woken", 2)
    signal("early", {"paid": [3]})
    (celery_add.s(Decimal("1.10"), b=2) | celery_add.s(4)).delay()
    celery_add.apply_async((5, 6), countdown=HOUR)
    (dramatiq_add.message(1, b=2) | dramatiq_add.message(4)).run()
    dramatiq_add.send_with_options(args=(5, 6), delay=HOUR * 1000)
    return sorted(labels_written())


def finish():
    """Run everything to its end, and report what happened when."""
    found = {"untaken": sorted(one.key for one in queue.untaken_signals())}
    found["at once"] = work_off()
    found["answers"] = {key: signal(key, 4) for key in ("awaited", "resume", "early", "taken", "timed out")}
    push(receiver.bind("early"))
    queue.failed.retry(name="cancelled", reason="cancelled")
    found["after the signals"] = work_off()
    Clock(queue).advance(HOUR)
    found["after an hour"] = work_off()
    found["failed"] = [job.name for job in queue.failed.list()]
    found["left"] = {"jobs": stored_rows("jobs"), "steps": stored_rows("steps"), "untaken": len(queue.untaken_signals())}
    return found
