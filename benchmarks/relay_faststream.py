"""
faststream-outbox for `benchmarks.relay`, set up for speed: 20 workers, batched deletes, uvloop, no order. It runs in its own environment.

Prints the seconds and CPU seconds until the table is empty.
"""

import asyncio
import sys
import time

import sqlalchemy as sa
import uvloop
from faststream.rabbit import RabbitBroker
from faststream_outbox import OutboxBroker, make_outbox_table
from sqlalchemy.ext.asyncio import create_async_engine


async def main(url: str, broker_url: str, topic: str, count: int) -> None:
    table = make_outbox_table(sa.MetaData(), table_name="outbox")
    engine = create_async_engine(sa.make_url(url).set(drivername="postgresql+asyncpg"), pool_size=25)
    outbox, rabbitmq = OutboxBroker(engine, outbox_table=table, logger=None), RabbitBroker(broker_url, logger=None)
    handled = 0

    @rabbitmq.publisher(topic, persist=True)
    @outbox.subscriber("out", max_workers=20, fetch_batch_size=500, terminal_flush_batch_size=100, min_fetch_interval=0.01)
    async def relay(body: dict) -> dict:
        nonlocal handled
        handled += 1
        return body

    async with engine.begin() as connection:
        await connection.run_sync(table.metadata.drop_all)
        await connection.run_sync(table.metadata.create_all)
        for start in range(0, count, 1000):
            await outbox.publish_batch(*({"n": n} for n in range(start, min(start + 1000, count))), queue="out", session=connection)
        await connection.execute(sa.text("ANALYZE outbox"))
    await rabbitmq.connect()
    began, cpu = time.monotonic(), time.process_time()
    await outbox.start()
    async with engine.connect() as connection:
        while handled < count or await connection.scalar(sa.select(sa.func.count()).select_from(table)):
            await asyncio.sleep(0.02)
    print(time.monotonic() - began, time.process_time() - cpu)
    await outbox.stop()
    await rabbitmq.stop()
    await engine.dispose()


if __name__ == "__main__":
    uvloop.run(main(*sys.argv[1:4], int(sys.argv[4])))
