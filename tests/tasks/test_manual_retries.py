"""
A task that is retried from the failed table follows its row, whatever its message says.
"""

from __future__ import annotations

from datetime import UTC, datetime

import dramatiq
import pytest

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
