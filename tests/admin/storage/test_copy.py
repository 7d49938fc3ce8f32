"""
`sqlqueue copy`: a queue moves to another database, also when it is interrupted.
"""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from sqlqueue import Fail, Queue, batch, chain
from tests.support.cli import done, refused
from tests.support.cli_process import environment
from tests.support.installing import run_script
from tests.support.internals import tables_of
from tests.support.servers import Database
from tests.support.startup.preloaded import start_python
from tests.support.table_versions import create_version, store_step_and_signal
from tests.support.workers import eventually

pytestmark = pytest.mark.integration


def rows(queue: Queue, url: str) -> dict[str, list[dict[str, Any]]]:
    """Everything but workers and controls."""
    tables = tables_of(queue)
    engine = sa.create_engine(url)
    with engine.connect() as connection:
        copied = [table for table in tables.all if table not in (tables.workers, tables.controls)]
        found = {table.name: [dict(row) for row in connection.execute(sa.select(table)).mappings()] for table in copied}
    engine.dispose()
    return {name: sorted(rows, key=lambda row: str(row.get("id", row.get("key")))) for name, rows in found.items()}


@pytest.fixture
def url(tmp_path: Path) -> str:
    """Of the old queue, in a file."""
    done("migrate", "--url", url := f"sqlite:///{tmp_path}/old.db")
    return url


@pytest.fixture
def old(url: str) -> Iterator[Queue]:
    with Queue(url) as queue:
        yield queue


def fill(queue: Queue, count: int) -> None:
    def step(what: str) -> None:
        if what == "fail":
            raise Fail("no, 100 €")

    job = queue.job(name="step")(step)
    with queue.begin() as session:
        job.push(session, "fail")
        chain(job.bind("a"), job.bind("b")).push(session)
        batch([job.bind("c"), job.options(unique="k").bind("d")], name="Größe", on_success=job.bind("e")).push(session)
        job.options(ordered_by="x", delay=60, headers={"a": "b"}).push(session, "f")
    queue.drain(limit=1)
    with queue.begin() as session:
        queue.push_many(session, [job.bind(str(number)) for number in range(count)])
    queue.pause("slow")


def test_a_copied_queue_goes_on_where_the_old_one_was(old: Queue, url: str, fresh_database: Database) -> None:
    fill(old, 50)
    with old.begin() as session:
        old.schedules.set(session, "report", "@yearly", old.job(name="report")(lambda: None).bind())
    run_script(url, """UPDATE sqlqueue_jobs SET checkpoint = '7', errors = '[]'""")
    target = fresh_database.url
    done("migrate", "--url", target)
    said = done("copy", url, target)
    assert "54 jobs and 1 failed or cancelled job are in the new database" in said
    with Queue(target) as new:
        new.job(name="step")(lambda what: None)
        assert rows(old, url) == rows(new, target)
        assert new.paused() == ["slow"]
        with new.begin() as session:
            assert new.push_named(session, "step", {"what": "new"}).id > max(job.id for job in new.find())
        assert new.drain().counts == {"done": 56}
        state = new.batches.list()[0]
        assert (state.name, state.succeeded) == ("Größe", True)
        assert refused(1, "copy", url, target).startswith("a queue was copied to the target already")


@pytest.mark.slow
@pytest.mark.parametrize("count", [20_000, pytest.param(100_000, marks=pytest.mark.release_only)])
def test_a_copy_that_is_killed_goes_on(old: Queue, url: str, fresh_database: Database, count: int) -> None:
    fill(old, count)
    target = fresh_database.url
    done("migrate", "--url", target)
    with Queue(target) as new:
        copying = start_python("-m", "sqlqueue", "copy", url, target, env=environment(), stdout=subprocess.DEVNULL)
        eventually(lambda: new.size("default") > 2000)
        copying.send_signal(signal.SIGKILL)
        copying.wait()
        assert new.size("default") < count
        done("copy", url, target)
        assert rows(old, url) == rows(new, target)


def test_a_target_with_jobs_of_its_own_is_refused(url: str, queue: Queue, database: Database) -> None:
    with queue.begin() as session:
        queue.push_named(session, "a", {})
    assert refused(1, "copy", url, database.url) == ("the target has jobs of its own: you can only copy into an empty queue")


def use_ids(url):
    """Returns the ids of a job and a batch, of which nothing is left."""
    with Queue(url) as queue:
        job = queue.job(name="a")(lambda: None)
        with queue.begin() as session:
            batch_id, job_id = batch([job.bind()]).push(session).id, job.push(session).id
        queue.drain().assert_all_done()
        assert queue.batches.forget(batch_id)
    return job_id, batch_id


def test_no_id_is_used_again_after_copies(fresh_database, tmp_path):
    first, second, third = f"sqlite:///{tmp_path}/first.db", fresh_database.url, f"sqlite:///{tmp_path}/third.db"
    done("migrate", "--url", first)
    used = [use_ids(first), use_ids(first)]
    for source, target in ((first, second), (second, third)):
        done("migrate", "--url", target)
        done("copy", source, target)
        used.append(use_ids(target))
    for ids in zip(*used, strict=True):
        assert list(ids) == sorted(set(ids))


def test_steps_and_signals_are_copied_there_and_back_and_new_steps_get_new_ids(url, old, fresh_database, tmp_path):
    last = max(store_step_and_signal(url, job_id=id) for id in (1, 2, 3))
    for source, target in ((url, fresh_database.url), (fresh_database.url, f"sqlite:///{tmp_path}/third.db")):
        done("migrate", "--url", target)
        done("copy", source, target)
        copied = rows(old, target)
        assert copied == rows(old, source)
        assert len(copied["sqlqueue_steps"]) == len(copied["sqlqueue_signals"]) == last
        assert store_step_and_signal(target, job_id=last + 1) == (last := last + 1)


@pytest.mark.sampled
@pytest.mark.parametrize("reference", ["job_id", "awaited_by", "batch_id"])
def test_ids_that_only_a_step_or_a_signal_remembers_are_not_used_again(url, fresh_database, reference):
    store_step_and_signal(url, **{reference: 500})
    done("migrate", "--url", target := fresh_database.url)
    done("copy", url, target)
    job_id, batch_id = use_ids(target)
    assert (batch_id if reference == "batch_id" else job_id) > 500


@pytest.mark.parametrize("version", [1, 3])
def test_old_tables_are_neither_a_source_nor_a_target(url, tmp_path, version):
    outdated = create_version(f"sqlite:///{tmp_path}/outdated.db", version)
    problem = f"the tables have version {version}, and this release needs 4: run «sqlqueue migrate»"
    assert refused(1, "copy", url, outdated).startswith(f"in the target, {problem}")
    assert refused(1, "copy", outdated, url).startswith(f"in the source, {problem}")
    done("migrate", "--url", outdated)
    done("copy", url, outdated)


def test_large_payloads_are_copied_a_few_at_a_time(url, old, tmp_path):
    with old.begin() as session:
        old.push_many(session, [old.job(name="a")(lambda text: None).bind("x" * 200_000)] * 50)
    done("migrate", "--url", target := f"sqlite:///{tmp_path}/new.db")
    groups = []

    def count(connection, cursor, statement, parameters, *_):
        if statement.startswith("INSERT INTO sqlqueue_jobs"):
            groups.append(len(parameters))

    sa.event.listen(sa.Engine, "before_cursor_execute", count)
    try:
        done("copy", url, target)
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", count)
    assert groups == [20, 20, 10]


def test_a_misspelled_file_is_named_and_not_created(url: str, tmp_path: Path) -> None:
    typo = tmp_path / "typo.db"
    assert refused(1, "copy", f"sqlite:///{typo}", url) == f"FROM_URL: there is no database {typo}"
    assert refused(1, "copy", url, f"sqlite:///{typo}") == f"TO_URL: there is no database {typo}; to create it, run: sqlqueue migrate"
    assert not typo.exists()
