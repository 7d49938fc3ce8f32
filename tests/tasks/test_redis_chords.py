"""
Celery counts a chord's members in Redis, outside the queue's transactions. A death between those steps must not leave its body waiting.
"""

from __future__ import annotations

import time

import pytest
from celery import chord, signals

from sqlqueue import current_job
from sqlqueue.celery import attach
from sqlqueue.testing import Clock, worker_dies
from tests.support.brokers import Redis

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]


@pytest.fixture
def app(make_app, queue, tmp_path):
    if (program := Redis.find()) is None:
        pytest.skip("redis-server is not installed")
    with Redis(program, tmp_path / "redis") as server:
        attach(app := make_app(), queue)
        app.backend_cls = server.url
        app.backend.on_task_call = lambda *arguments: None  # nobody waits here, so nothing has to subscribe
        app.backend.remove_pending_result = app.backend.add_pending_result = lambda result, **options: result
        yield app
        app.backend.client.connection_pool.disconnect()


def send_chord(app, **options):
    one, total = app.task(name="one", **options)(lambda: 1), app.task(name="total")(lambda numbers: sum(numbers))
    body = chord([one.s(), one.s()], total.s()).delay()
    return body.id, body.parent.id


def test_a_member_that_is_stopped_between_its_result_and_its_count_is_counted(app, queue, monkeypatch):
    def stop(*arguments):
        queue.cancel(current_job().id)
        raise SystemExit

    body, _ = send_chord(app)
    with monkeypatch.context() as patched:
        patched.setattr(app.backend, "on_chord_part_return", stop)
        queue.drain(limit=1)
    Clock(queue).advance(3)
    queue.drain().assert_all_done()
    assert app.backend.get_result(body) == 2


def test_a_hard_limit_spares_the_member_that_is_sending_the_body(app, queue):
    def outlast_limit(**arguments):
        for _ in range(120):
            time.sleep(0.01)

    signals.before_task_publish.connect(outlast_limit, sender="total")
    app.conf.worker_pool = "threads"
    body, _ = send_chord(app, time_limit=1)
    queue.drain()
    signals.before_task_publish.disconnect(outlast_limit, sender="total")
    assert app.backend.get_result(body) == 2


@pytest.mark.parametrize("acks_late", [False, True])
def test_the_body_is_sent_when_the_lock_of_a_dead_member_has_expired(app, queue, acks_late):
    body, group = send_chord(app, acks_late=acks_late)
    app.backend.client.set(lock := app.backend.get_key_for_group(group, ".c"), "what the last member has set before it died")
    queue.drain(limit=1)
    with worker_dies(queue):
        queue.drain()
    Clock(queue).advance(120)
    queue.drain()

    app.backend.client.delete(lock)
    Clock(queue).advance(2)
    queue.drain()
    assert (app.backend.get_result(body), queue.find()) == (2, [])


@pytest.mark.parametrize(("size", "state", "failed"), [(30_000, "SUCCESS", []), (430_000, "FAILURE", ["part"])])
def test_a_chord_with_large_results_runs_its_body_or_leaves_a_failed_job(app, queue, size, state, failed):
    part, count = app.task(name="part")(lambda: "x" * size), app.task(name="count")(lambda parts: len(parts))
    body = chord([part.s() for _ in range(40)], count.s()).delay()
    queue.drain()
    assert app.backend.get_state(body.id) == state
    assert [job.name for job in queue.failed.list()] == failed
