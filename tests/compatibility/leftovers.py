"""
What only certain releases have stored, some of them on jobs of a later release that they did not understand.

`freeze.py` says which release calls which function. `test_leftovers.py` has the code that meets these jobs today.
"""

import os

import sqlalchemy as sa

import sqlqueue
from sqlqueue import Fixed, JobContext, Queue
from sqlqueue.middleware import RateLimited, ThrottlesExceptions

URL = os.environ["SQLQUEUE_URL"]
queue = Queue(URL)


def push(*jobs):
    with queue.begin() as session:
        return [job.push(session).id for job in jobs]


def broken():
    raise ConnectionError


def fill_with_prefix():
    engine = sa.create_engine(URL)
    schema = {"postgresql": "work", "sqlite": "main"}.get(engine.name, engine.url.database)
    if engine.name == "postgresql":
        with engine.begin() as connection:
            connection.execute(sa.schema.CreateSchema(schema))
    other = Queue(engine, prefix="shop_", schema=schema)
    other.metadata.create_all(engine)
    with other.begin() as session:
        other.push_named(session, "job", {})
        other.once(session, "welcome")


def retry_a_member():
    """0.2 does not reopen the inner batch."""
    member, callback = queue.job(name="member", max_attempts=1)(broken), queue.job(name="callback")(lambda which: None)
    inner = sqlqueue.batch([member.bind()], on_success=callback.bind("inner"))
    push(sqlqueue.batch([inner], on_success=callback.bind("outer")))
    queue.drain()
    queue.failed.retry(name="member")


def push_fair_keys():
    job = queue.job(name="job", fair_by="tenant")(lambda who: None)
    fair = [job.options(fair_by=who, queue="other").bind(who) for who in "ab"]
    cancelled, *_ = push(job.options(queue="other").bind("cancelled"), job.bind("broken"), job.options(unique="one").bind("unique"))
    push(sqlqueue.chain(job.bind("first"), job.options(queue="other").bind("link")), sqlqueue.batch(fair, on_success=job.bind("callback")))
    with queue.begin() as session:
        queue.schedules.set(session, "hourly", job.options(queue="other").bind("schedule"), every=3600)
    queue.cancel(cancelled)


def drop_fair_keys():
    """0.3 drops the key of a row that it writes. A job that it moves to another queue keeps the key of its former lane."""

    @queue.job(name="job")
    def job(who: str):
        if who == "broken":
            raise sqlqueue.Fail("no")

    push(job.options(unique="one", on_conflict="replace", queue="other").bind("replaced"))
    queue.failed.retry(all=True)
    queue.schedules.run("hourly")
    queue.drain(queues="default")


def suspend():
    child = queue.job(name="child")(lambda: 7)

    @queue.job(name="parent", queue="parents")
    def parent(context: JobContext):
        context.join("children", [child.bind()])

    def flow(context: JobContext):
        context.step("first", str)
        context.wait_for(context.name, timeout=3600)

    push(*(queue.job(name=name)(flow).bind() for name in ("flow", "without_steps")))
    queue.drain()
    push(parent.bind())
    queue.drain(limit=1)
    with queue.begin() as session:
        queue.signal(session, "flow")
        session.execute(sa.text("UPDATE sqlqueue_jobs SET available_at = created_at WHERE name = 'without_steps'"))


def run_without_steps():
    """0.4 stores no result of the child, fails the job that calls a step, and leaves the steps of the one that it ends."""
    queue.job(name="child")(lambda: 7)
    queue.job(name="without_steps")(lambda: None)

    @queue.job(name="flow", backoff=Fixed(0))
    def flow(context: JobContext):
        context.step("first", str)

    queue.drain(queues="default")


def keep_a_task():
    """0.5 does not keep the id of a finished task. Returns the id of its job."""
    from celery import Celery

    from sqlqueue.celery import attach

    keeping, app = Queue(URL, keep=24 * 3600), Celery("shop", fixups=[])
    app.conf.worker_pool = "threads"
    attach(app, keeping)

    @app.task(name="add")
    def add(a, b):
        return a + b

    add.apply_async((1, 2), task_id="chosen")
    [run] = keeping.drain()
    return run.id


def define_throttled():
    return (
        queue.job(name="rated", middleware=[RateLimited(1, per=3600)])(lambda: None).bind(),
        queue.job(name="paused", middleware=[ThrottlesExceptions(1, per=60, pause=3600)], max_attempts=1)(broken).bind(),
        queue.job(name="replacing", unique="k", on_conflict="replace")(lambda: None).bind(),
    )


def park():
    rated, paused, replacing = define_throttled()
    push(replacing)
    queue.claim(lease=3600)
    push(replacing, *[rated] * 3, *[paused] * 2)
    assert queue.drain().counts == {"done": 1, "failed": 1, "released": 3}


def run_without_waiting_lists():
    """0.5 wakes parked jobs without knowing what they wait for, and postpones those behind a throttle. Returns the names that are left."""
    rated, *_ = define_throttled()
    push(rated)
    queue.drain()
    return sorted(job.name for job in queue.find())
