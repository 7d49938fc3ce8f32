"""
A caller whose snapshot is older than a claim must not lock the running job: its lease could not be renewed, and it would run twice.
"""

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine

from tests.support.internals import tables_of
from tests.support.servers import ASYNC_DRIVERS

pytestmark = pytest.mark.databases("mysql", "mariadb")

CALLS = {
    "delete by id": lambda queue, job, caller, id: not queue.delete(caller, id),
    "delete by key": lambda queue, job, caller, id: not job.delete(caller, unique="one"),
    "replace": lambda queue, job, caller, id: job.options(on_conflict="replace").push(caller).id != id,
}


def call_beside_a_running_job(caller, queue, observer, call):
    job, jobs = queue.job(name="remind")(lambda: None).options(unique="one"), tables_of(queue).jobs
    id = job.enqueue_now().id
    caller.execute(sa.select(jobs.c.id)).all()
    [delivery] = queue.claim()
    assert call(queue, job, caller, id)
    with observer.connect() as other:
        assert other.scalar(sa.select(jobs.c.id).where(jobs.c.id == id).with_for_update(skip_locked=True)) == id
    queue.renew(delivery)


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("pool", [{}, {"pool_size": 1, "max_overflow": 0}, {"poolclass": sa.StaticPool}], ids=["free", "full", "static"])
def test_a_job_that_has_started_since_the_snapshot_is_left_alone(queue, database, observer, call, pool):
    with sa.create_engine(database.url, **pool).connect() as caller:
        call_beside_a_running_job(caller, queue, observer, CALLS[call])


@pytest.mark.drivers(ASYNC_DRIVERS)
async def test_it_is_left_alone_by_an_async_caller(queue, database, observer, driver):
    engine = create_async_engine(database.url_with(driver), pool_size=1, max_overflow=0)
    async with engine.connect() as caller:
        await caller.run_sync(call_beside_a_running_job, queue, observer, CALLS["delete by id"])
    await engine.dispose()


def test_a_deletion_works_if_the_server_refuses_a_second_connection(queue, engine):
    def refuse(*arguments):
        raise engine.dialect.loaded_dbapi.OperationalError(1040, "Too many connections")

    id = queue.job(name="remind")(lambda: None).enqueue_now().id
    with (full := sa.create_engine(engine.url)).begin() as caller:
        sa.event.listen(full, "do_connect", refuse)
        assert queue.delete(caller, id)
