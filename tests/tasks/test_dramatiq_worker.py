"""
Details in which a worker follows Dramatiq's own.
"""

import gc
import logging
import weakref

import dramatiq
import pytest

from sqlqueue import Worker

pytestmark = pytest.mark.any_database


def test_a_message_whose_eta_is_no_number_is_due_at_once(broker, queue, caplog):
    calls = []
    broker.enqueue(dramatiq.actor(actor_name="note")(lambda: calls.append(1)).message_with_options(eta="tomorrow"))
    assert "Invalid eta" in caplog.text
    queue.drain()
    assert calls == [1]


def test_a_message_without_an_actor_is_rejected_after_its_last_attempt(broker, queue):
    seen = []

    class Observer(dramatiq.Middleware):
        def after_skip_message(self, broker, message):
            seen.append("skipped")

        def after_nack(self, broker, message):
            seen.append(type(message._exception))

    broker.add_middleware(Observer())
    queue.route("gone", max_attempts=1)
    broker.enqueue(dramatiq.Message("default", "gone", (), {}, {}))
    Worker(queue, stop_when_empty=True).run()
    assert seen == [dramatiq.ActorNotFound]
    assert queue.failed.count() == 1


@pytest.mark.parametrize("retries", [0, 1])
def test_the_error_of_an_actor_is_freed_without_the_garbage_collector(broker, queue, retries):
    errors = []

    class Refused(Exception):
        def __init__(self):
            errors.append(weakref.ref(self))

    @dramatiq.actor(max_retries=retries, min_backoff=0)
    def charge():
        raise Refused

    charge.send()
    gc.disable()
    logging.disable()  # pytest keeps the records, and with them their errors
    try:
        Worker(queue, stop_when_empty=True).run()
        assert [error() for error in errors] == [None] * (retries + 1)
    finally:
        logging.disable(logging.NOTSET)
        gc.enable()
