"""
The traceback of a failed job may lead through code that other jobs still need.
"""

import asyncio
import gc
import weakref
from contextlib import asynccontextmanager

import pytest

from sqlqueue import Queue
from tests.support.workers import push, work_off

pytestmark = pytest.mark.any_database


def test_the_task_of_a_client_survives_the_error_that_it_has_passed_to_a_job(queue, engine):
    requests = asyncio.Queue()

    async def serve():
        while True:
            divisor, answer = await requests.get()
            try:
                answer.set_result(1 / divisor)
            except ZeroDivisionError as error:
                answer.set_exception(error)

    @asynccontextmanager
    async def lifespan():
        task = asyncio.create_task(serve())
        yield
        task.cancel()

    with Queue(engine, lifespan=lifespan) as shop:

        @shop.job(name="divide", max_attempts=1, timeout=10)
        async def divide(divisor: int):
            answer = asyncio.get_running_loop().create_future()
            requests.put_nowait((divisor, answer))
            await answer

        for divisor in (0, 1):
            divide.enqueue_now(divisor)
        assert work_off(shop).counts == {"failed": 1, "done": 1}


def test_a_generator_survives_the_error_that_it_has_yielded(queue):
    def read():
        for line in ("one", "2"):
            try:
                yield int(line)
            except ValueError as error:
                yield error

    lines = read()

    @queue.job(name="read", max_attempts=1)
    def read_line():
        if isinstance(line := next(lines), ValueError):
            raise line

    push(queue, "read", 2)
    assert work_off(queue).counts == {"failed": 1, "done": 1}


def test_the_variables_of_a_failed_async_handler_do_not_stay_with_its_log_record(queue, caplog):
    class Card:
        pass

    cards = weakref.WeakSet()

    async def refuse(card):
        await asyncio.sleep(0)
        raise ValueError

    @queue.job(name="charge", max_attempts=1)
    async def charge():
        card = Card()
        cards.add(card)
        await refuse(card)

    push(queue, "charge")
    assert work_off(queue).counts == {"failed": 1}
    gc.collect()
    assert any(record.exc_info for record in caplog.records)
    assert not cards
