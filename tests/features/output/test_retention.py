"""
V4: output lasts as long as its job, and at least an hour longer.
"""

from datetime import UTC, datetime, timedelta

import pytest

from sqlqueue import Queue
from sqlqueue._admin.storage import copying
from sqlqueue._admin.storage.output_sweep import sweep_output
from sqlqueue._queue import parts_of
from tests.support.cli import done, refused
from tests.support.internals import tables_of
from tests.support.output import stored, told
from tests.support.stepped import SteppedWorker
from tests.support.steps import count, send, start
from tests.support.table_versions import create_version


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


@pytest.fixture
def old(tmp_path):
    done("migrate", "--url", url := f"sqlite:///{tmp_path}/old.db")
    with Queue(url) as queue:
        yield queue, url


@pytest.mark.integration
def test_a_copy_takes_output_along_also_if_it_is_interrupted(old, fresh_database, monkeypatch):
    def flow(context):
        for number in range(8):
            context.step(str(number), context.emit, number)
        context.emit("waiting")
        context.emit(context.wait_for(context.name))

    def interrupt(connection, table, rows):
        if table.name.endswith("output") and rows[0]["job_id"] == ids[1]:
            raise ConnectionResetError
        insert(connection, table, rows)

    source, url = old
    ids = [start(source, flow, name=name) for name in "ab"]
    source.drain()
    done("migrate", "--url", fresh_database.url)
    insert = copying.insert_copies
    with monkeypatch.context() as patch, Queue(fresh_database.url) as target:
        patch.setattr(copying, "MAX_BYTES", 100)
        patch.setattr(copying, "insert_copies", interrupt)
        with pytest.raises(ConnectionResetError):
            copying.copy_queue(parts_of(source).database, parts_of(target).database, tables_of(source), print)
    done("copy", url, fresh_database.url)
    with Queue(fresh_database.url) as target:
        for id, name in zip(ids, "ab", strict=True):
            start(target, flow, name=name, push={"delay": 3600})
            send(target, name, "moved")
            target.drain().assert_all_done()
            assert told(target.follow(id)) == [*range(8), "waiting", "moved"]


@pytest.mark.integration
def test_a_copy_works_with_version_4_unless_output_would_be_lost(old, tmp_path):
    source, url = old
    for name in ("four", "other"):
        create_version(f"sqlite:///{tmp_path}/{name}.db", 4)
    done("migrate", "--url", f"sqlite:///{tmp_path}/five.db")
    id = start(source, lambda context: context.emit("value"))
    done("copy", url, f"sqlite:///{tmp_path}/four.db")
    done("copy", f"sqlite:///{tmp_path}/four.db", f"sqlite:///{tmp_path}/five.db")
    with Queue(f"sqlite:///{tmp_path}/five.db") as last:
        assert last.get(id) is not None
    source.drain()
    assert "sqlqueue migrate" in refused(1, "copy", url, f"sqlite:///{tmp_path}/other.db")
