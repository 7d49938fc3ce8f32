"""
A task that is retried from the failed table follows its row, whatever its message says.
"""

from __future__ import annotations

from datetime import UTC, datetime

import dramatiq
import pytest

from sqlqueue import current_job

pytestmark = pytest.mark.any_database


def test_a_celery_link_that_had_expired_when_it_was_sent_runs(queue, app):
    double = app.task(name="double")(lambda number: 2 * number)
    result = (double.s(1) | double.s().set(expires=datetime(2020, 1, 1, tzinfo=UTC))).delay()
    queue.drain()
    assert queue.failed.retry(reason="deadline_exceeded") == 1
    queue.drain()
    assert result.result == 4


def test_a_dramatiq_link_that_was_too_old_when_it_was_sent_runs(queue, broker):
    double = dramatiq.actor(actor_name="double", max_age=3_600_000, store_results=True)(lambda number: 2 * number)
    pipeline = (double.message(1) | double.message().copy(message_timestamp=1000)).run()
    skipped = []
    broker.add_middleware(watcher := dramatiq.Middleware())
    watcher.after_skip_message = lambda broker, message: skipped.append(message.message_timestamp)
    queue.drain()
    assert queue.failed.retry(reason="deadline_exceeded") == 1
    queue.drain()
    assert (pipeline.get_result(), skipped) == (4, [1000])


def test_a_moved_celery_task_stays_on_its_new_queue_when_it_retries(queue, app):
    app.conf.task_routes = {"flaky": {"queue": "old"}}

    @app.task(name="flaky", bind=True)
    def flaky(self):
        if not self.request.retries:
            raise self.retry(countdown=0)
        return current_job().queue

    result = flaky.delay()
    queue.fail(queue.claim()[0], "no")
    queue.failed.retry(all=True, to_queue="new")
    queue.drain(queues="new")
    assert result.result == "new"


@pytest.mark.parametrize("has_route", [False, True])
def test_a_moved_actor_stays_on_its_new_queue_and_its_sender_finds_the_result(queue, broker, has_route):
    @dramatiq.actor(actor_name="flaky", queue_name="old", store_results=True)
    def flaky():
        if current_job().attempt < 3:
            raise dramatiq.Retry(delay=0)
        return current_job().queue

    if has_route:
        queue.route("flaky", queue="routed")
    message = flaky.send()
    queue.fail(queue.claim()[0], "no")
    queue.failed.retry(all=True, to_queue="new")
    queue.drain(queues="new")
    assert message.get_result() == "new"


def test_an_actor_can_send_its_own_message_to_another_queue(queue, broker):
    message = dramatiq.actor(actor_name="hop")(lambda: broker.enqueue(message.copy(queue_name="slow")) and None).send()
    queue.drain(limit=1)
    assert queue.size("slow") == 1
