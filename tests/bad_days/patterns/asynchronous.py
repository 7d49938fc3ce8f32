"""
Async handlers under `sqlqueue work`.
"""

import asyncio
from contextlib import asynccontextmanager

import sqlalchemy as sa
from ledger import PARTS, Entry, async_url, fail_if_asked, note, pause_async, send_async, until_released, write_async
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from sqlqueue import JobContext, Queue

clients = {}


class Client:
    """Like many real ones, it has a task that serves all callers, and passes errors on to them."""

    def __init__(self):
        self._requests = asyncio.Queue()
        self.task = asyncio.create_task(self._serve())

    async def send(self, order, part):
        answer = asyncio.get_running_loop().create_future()
        self._requests.put_nowait((order, part, answer))
        await answer

    async def _serve(self):
        while True:
            order, part, answer = await self._requests.get()
            if answer.cancelled():
                continue
            try:
                note("sent", order, part)
                fail_if_asked(order, part)
                answer.set_result(None)
            except ConnectionError as error:
                answer.set_exception(error)


@asynccontextmanager
async def lifespan():
    clients["http"] = Client()
    yield
    clients["http"].task.cancel()


queue = Queue(create_async_engine(async_url()), lifespan=lifespan)


@queue.job
async def transactional_async(session: AsyncSession, order: int) -> None:
    for part in PARTS:
        await write_async(session, order, part)


@queue.job
async def shared_client(order: int) -> None:
    for part in PARTS:
        await pause_async(order, part)
        await clients["http"].send(order, part)


@queue.job
async def steps_at_once(context: JobContext, order: int) -> None:
    async def send_first():
        await send_async(order, 1)
        await until_released(order)

    async def odd_parts():
        await context.step_async("send 1", send_first)
        await context.step_async("send 3", send_async, order, 3)

    async def even_parts():
        try:
            await context.step_async("send 2", send_async, order, 2)
        except ConnectionError:
            await asyncio.sleep(0.5)  # closes a client
            raise
        await context.step_async("send 4", send_async, order, 4)

    async with asyncio.TaskGroup() as group:
        group.create_task(odd_parts())
        group.create_task(even_parts())


async def book(session: AsyncSession, order: int, part: int) -> int:
    await write_async(session, order, part)
    return await session.scalar(sa.select(sa.func.count()).select_from(Entry))


@queue.job
async def saga_async(context: JobContext, order: int) -> None:
    retrying = context.retrying(retry_on=(ConnectionError,))
    try:
        async with asyncio.TaskGroup() as group:
            for part in PARTS:
                group.create_task(retrying.step_async(f"book {part}", book, order, part))
    except Exception:
        await retrying.step_async("cancel", note, "compensated", order)
        raise
