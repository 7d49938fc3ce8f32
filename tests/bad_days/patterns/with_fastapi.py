"""
A job on the queue of the recipe's own file. The worker runs inside the application.
"""

import os
from functools import partial

import shop_api
from ledger import PARTS, write_async
from shop_api import app, queue
from sqlalchemy.ext.asyncio import AsyncSession

__all__ = ["app", "queue"]

shop_api.Worker = partial(shop_api.Worker, lease=float(os.environ["LEASE"]), poll_max=0.1)


@queue.job
async def fastapi(session: AsyncSession, order: int) -> None:
    for part in PARTS:
        await write_async(session, order, part)
