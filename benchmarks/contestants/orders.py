"""
The business row written through SQLAlchemy Core: the same statement and the same loop for every contestant.
"""

import time
from collections.abc import Awaitable, Callable
from typing import Any

import sqlalchemy as sa

BUSINESS = sa.Table("bench_orders", sa.MetaData(), sa.Column("id", sa.Integer(), primary_key=True), sa.Column("note", sa.String(50)))
WARM_UP = 20
Push = Callable[[sa.Connection, int], object]


def place_orders(url: str, count: int, *, inside: Push | None = None, after: Callable[[int], object] | None = None) -> float:
    """Seconds for `count` orders. The job is pushed `inside` the transaction, or `after` it by a queue that cannot join it."""
    engine = sa.create_engine(url.replace("postgresql://", "postgresql+psycopg://"))
    began = 0.0
    for number in range(-WARM_UP, count):
        began = time.perf_counter() if number == 0 else began
        with engine.begin() as connection:
            connection.execute(BUSINESS.insert().values(note="an order"))
            if inside:
                inside(connection, number)
        if after:
            after(number)
    return time.perf_counter() - began


async def place_orders_async(url: str, driver: str, count: int, push: Callable[[Any, int], Awaitable[object]]) -> float:
    """The same on an AsyncEngine. `push` gets the driver's connection, inside the order's transaction."""
    from sqlalchemy.ext.asyncio import create_async_engine

    engine = create_async_engine(url.replace("postgresql://", f"postgresql+{driver}://"))
    began = 0.0
    for number in range(-WARM_UP, count):
        began = time.perf_counter() if number == 0 else began
        async with engine.begin() as connection:
            await connection.execute(BUSINESS.insert().values(note="an order"))
            await push(connection.sync_connection.connection.driver_connection, number)
    return time.perf_counter() - began
