"""
V4: output lasts as long as its job, and at least an hour longer.
"""

from datetime import UTC, datetime, timedelta

import pytest

from sqlqueue._admin.storage.output_sweep import sweep_output
from sqlqueue._queue import parts_of
from tests.support.internals import tables_of
from tests.support.output import stored, told
from tests.support.stepped import SteppedWorker
from tests.support.steps import count, send, start


@pytest.fixture
def an_hour_passes(shop, observer):
    output = tables_of(shop).output

    def move():
        with observer.begin() as connection:
            connection.execute(output.update().where(output.c.position == 0).values(check_at=datetime.now(UTC) - timedelta(minutes=1)))

    return move


def sweep(shop):
    while sweep_output(parts_of(shop).database):
        pass


def test_output_lasts_as_long_as_a_queued_failed_or_kept_job(shop, an_hour_passes):
    ids = [
        start(shop, lambda context: (context.emit(1), context.wait_for("never")), name="queued"),
        start(shop, lambda context: (context.emit(1), 1 / 0), name="failed", max_attempts=1),
        start(shop, lambda context: context.emit(1), name="kept", keep=3600),
    ]
    shop.drain()
    for _ in range(3):
        an_hour_passes()
        sweep(shop)
    assert [told(stored(shop, id)) for id in ids] == [[1]] * 3


def test_output_outlasts_a_job_by_an_hour_however_old_it_is(shop, observer, an_hour_passes):
    """I6."""
    id = start(shop, lambda context: (context.emit("last words"), context.wait_for("end")))
    shop.drain()
    an_hour_passes()
    send(shop, "end")
    shop.drain().assert_all_done()
    sweep(shop)
    sweep(shop)
    assert told(shop.follow(id)) == ["last words"]
    an_hour_passes()
    with SteppedWorker(shop) as worker:
        worker.maintain(130)
    assert count(observer, shop, "output") == 0


def test_a_sweep_goes_through_many_jobs(shop, observer, an_hour_passes):
    heads = [{"job_id": id, "position": 0, "content": "", "is_sensitive": False, "is_orphan": True} for id in range(1, 251)]
    with observer.begin() as connection:
        connection.execute(tables_of(shop).output.insert(), heads)
    an_hour_passes()
    sweep(shop)
    assert count(observer, shop, "output") == 0
