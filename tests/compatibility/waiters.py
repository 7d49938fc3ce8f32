"""
The shop with mailboxes, step retries, and jobs behind rate limits and replacements, for 0.6 and later.
"""

from decimal import Decimal

from shop import create_runs, labels_written, note, push, queue, stored_rows, work_off

from sqlqueue import Fixed, JobContext, SignalTimeout
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock

HOUR = 3600


def post(key, *values):
    with queue.begin() as session:
        for value in values:
            queue.post(session, key, value)


@queue.job(name="reader")
def reader(context: JobContext, key: str, count: int):
    values = []
    for number in range(count):
        try:
            values.append(context.receive(f"value {number}", key, timeout=HOUR))
        except SignalTimeout:
            values.append("timeout")
    note(f"{key}: {values}")


def book(part, failures):
    note(f"{part} tried")
    if labels_written().count(f"{part} tried") <= failures:
        raise ConnectionError("no answer")
    return "booked"


@queue.job(name="booking", max_attempts=1)
def booking(context: JobContext, part: str, failures: int):
    retrying = context.retrying(max_attempts=3, backoff=Fixed(HOUR), retry_on=(ConnectionError,))
    try:
        answer = retrying.step("book", book, part, failures)
    except ConnectionError as error:
        answer = str(error)
    note(f"{part}: {answer}")


@queue.job(name="hourly", middleware=[RateLimited(1, per=HOUR)])
def hourly(label: str):
    note(f"rate: {label}")


@queue.job(name="document", queue="documents", unique="document", on_conflict="replace")
def document(version: int):
    note(f"version {version}")


def blocked():
    return sorted(job.name for job in queue.find(state="blocked"))


def fill():
    """Leave mailboxes in every state, steps between two attempts, and parked jobs. Returns the labels written so far."""
    create_runs()
    post("half read", 1)
    push(reader.bind("half read", 2), reader.bind("woken", 2), reader.bind("silent", 1))
    push(booking.bind("flight", failures=1), booking.bind("hotel", failures=3))
    push(hourly.bind("first"), hourly.bind("ordinary"))
    queue.drain()

    push(hourly.options(priority=5).bind("urgent"), document.bind(1))
    assert len(queue.claim("documents", lease=HOUR / 2)) == 1  # by a worker that dies
    push(document.bind(2))
    queue.drain()

    post("woken", "a", "b")
    post("early", Decimal("1.50"), None)
    return sorted(labels_written())


def finish():
    """Run everything to its end, and report what happened when."""
    found = {"blocked": blocked(), "at once": work_off()}
    post("half read", 2)
    post("early", 3)
    push(reader.bind("early", 3), document.bind(3))
    found["after the posts"] = work_off()
    for moment in ("after an hour", "after two hours"):
        Clock(queue).advance(HOUR + 1)
        found[moment] = work_off()
    found["versions"] = [label for label in labels_written() if label.startswith("version")]
    found["left"] = {table: stored_rows(table) for table in ("jobs", "failed_jobs", "steps")} | {"untaken": len(queue.untaken_signals())}
    return found
