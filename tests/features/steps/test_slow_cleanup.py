"""
An error that is slow to leave the handler is not stored by the step of another task, so the next attempt can succeed.
"""

import asyncio

import pytest

from tests.support.steps import each_group, failing, start_async, statuses

pytestmark = [pytest.mark.any_database, pytest.mark.integration]


async def sleeping():
    await asyncio.sleep(0.5)


async def gathering():
    await asyncio.gather(sleeping(), sleeping())


async def waiting_for_a_pool():
    pool = asyncio.Queue()
    asyncio.get_running_loop().call_later(0.5, pool.put_nowait, "connection")
    await pool.get()


async def two_steps(context):
    await context.step_async("first", asyncio.sleep, 0.05)
    await context.step_async("second", str)


@each_group
@pytest.mark.parametrize("clean_up", [sleeping, gathering, waiting_for_a_pool])
def test_a_task_may_clean_up_before_it_raises_the_error_again(shop, together, clean_up):
    fetch = failing(1)

    async def fetching(context):
        try:
            await context.step_async("fetch", fetch)
        except ConnectionError:
            await clean_up()
            raise

    start_async(shop, lambda context: together(fetching(context), two_steps(context)))
    assert statuses(shop.drain()) == ["retrying", "done"]


@each_group
def test_so_may_a_task_between_that_task_and_the_handler(shop, together):
    fetch = failing(1)

    async def fetching(context):
        try:
            await asyncio.gather(context.step_async("fetch", fetch))
        finally:
            await sleeping()

    start_async(shop, lambda context: together(fetching(context), two_steps(context)))
    assert statuses(shop.drain()) == ["retrying", "done"]
