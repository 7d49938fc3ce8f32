"""
Small runs of the product, each of which names the sections that it records. The worker's clock only moves when a scenario moves it.
"""

from __future__ import annotations

from contextlib import contextmanager

from sqlalchemy.orm import Session

from sqlqueue import Queue
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE

LEASE = 3600  # no lease ends by the database's clock


def nothing() -> None:
    pass


def push(queue, job, count=1, **options):
    with queue.begin() as session:
        for _ in range(count):
            job.options(**options).push(session)


@contextmanager
def warm_worker(queue, **options):
    """It has polled once, so it is done with what a process only asks at its start."""
    with SteppedWorker(queue, "default", lease=LEASE, **options) as worker:
        worker.stalled = {"renewer", "steering", "scheduling", "heartbeat", "maintenance"}
        worker.step("claimer")
        yield worker


def step(worker, service, seconds=0.3):
    worker.now += seconds
    worker.step(service)


def pushes(queue, engine, section):
    job = queue.job(name="job")(nothing)
    push(queue, job, unique="first")
    with section("Push"):
        push(queue, job)
    with section("Unique push: the key is free"):
        push(queue, job, unique="key")
    with section("Unique push: the key is taken"):
        push(queue, job, unique="key")


def claims(queue, engine, section):
    job = queue.job(name="job")(nothing)
    with warm_worker(queue, concurrency=2) as worker:
        with section("Search for lanes: the poll of an idle worker"):
            step(worker, "claimer", 2)
        push(queue, job, 8)
        with section("Claim: a job for each free slot"):
            step(worker, "claimer", 2)
        assert worker.run_slot()
        assert worker.run_slot()
        with section("Complete"):
            step(worker, "settler")
        assert worker.counts["done"] == 2
        with section("Prefetch: the jobs were short, so the next claim takes more than there are slots"):
            step(worker, "claimer")
        with section("Renew"):
            step(worker, "renewer", LEASE / 2)


def notification(queue, engine, section):
    if engine.dialect.name != "postgresql":
        return
    queue.job(name="job")(nothing)
    with warm_worker(queue, listens=True) as worker, Queue(engine) as other:
        worker.advance(5)
        with other.begin() as session:
            other.push_named(session, "job", {})
        with section("Claim on a notification"):
            worker.hear(PATIENCE)
        assert worker.run_slot()


def fair_keys(queue, engine, section):
    job = queue.job(name="job")(nothing)
    with warm_worker(queue, concurrency=2) as worker:
        for key in ("a", "b"):
            push(queue, job, 3, fair_by=key)
        with section("Fair keys: a claim finds that two keys compete, and shares its jobs between them"):
            step(worker, "claimer", 2)


def retry(queue, engine, section):
    job = queue.job(name="job")(lambda: 1 / 0)
    with warm_worker(queue) as worker:
        push(queue, job)
        step(worker, "claimer", 2)
        assert worker.run_slot()
        with section("Retry"):
            step(worker, "settler")
        assert worker.counts["retrying"] == 1


def transactional(queue, engine, section):
    @queue.job(name="job")
    def job(session: Session) -> None:
        pass

    with warm_worker(queue) as worker:
        push(queue, job, 2)
        step(worker, "claimer", 2)
        assert worker.run_slot()  # the first one asks for the connection's settings
        with section("Transactional handler: the fence, and the completion in the handler's transaction"):
            assert worker.run_slot()


def order_key(queue, engine, section):
    job = queue.job(name="job")(nothing)
    hand_over(queue, section, "Order key", lambda: push(queue, job, 3, ordered_by="key"))


def limit(queue, engine, section):
    job = queue.job(name="job", limit=1)(nothing)
    hand_over(queue, section, "Limit", lambda: push(queue, job, 3))


def series(queue, engine, section):
    for title, options in (("Order key", {"ordered_by": "key"}), ("Limit", {"limit": 1})):
        job = queue.job(name=title.lower().replace(" ", "_"), **options)(nothing)
        with warm_worker(queue) as worker:
            push(queue, job, 6)
            step(worker, "claimer", 2)
            worker.stalled.add("claimer")
            worker.run_until(lambda: worker.counts["done"] == 1)
            for part in ("a completion begins a series", "a completion within the series", "the last completion ends the series"):
                assert worker.run_slot()
                with section(f"{title}: {part}"):
                    step(worker, "settler", 0.002)
            worker.run_until(lambda: worker.counts["done"] == 6)


def hand_over(queue, section, title, push_three):
    with warm_worker(queue) as worker:
        push_three()
        with section(f"{title}: a claim admits one job and parks two"):
            step(worker, "claimer", 2)
        assert worker.run_slot()
        assert not worker.run_slot()
        with section(f"{title}: a completion hands over to the next job"):
            step(worker, "settler")
        assert worker.counts["done"] == 1


SCENARIOS = (pushes, claims, notification, fair_keys, retry, transactional, order_key, limit, series)
