"""
Every public call works with exactly the privileges that the manual lists for it.
"""

import inspect
import os
import re
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fail, JobHasFailed, JobNotFinished, Queue, batch, chain, current_job
from sqlqueue.testing import Clock
from tests.support.cli import done
from tests.support.workers import work_off

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")

USER = f"sqlqueue_granted_{os.getpid()}"
SECTION = (Path(__file__).parents[2] / "docs/operations/migrations.md").read_text().split("## Privileges")[1].split("\n## ")[0]
ROWS = dict(re.findall(r"^\| (.+) \| (.+ on .+) \|$", SECTION, re.MULTILINE))
WITHOUT_DATABASE = "chunked close configure event fake inline joining off on reconfigure relay route schedule shard subscribe"


@dataclass
class Happened:
    pass


def push(queue, session, job, ids):
    job.options(ordered_by="a", fair_by="a", delay=1, deadline=60, priority=1).push(session)
    job.enqueue(), job.enqueue_now()
    queue.push_named(session, "kept", {})
    queue.push_many(session, [job.bind()] * 3)
    queue.publish(session, Happened())
    chain(job.bind(), job.bind()).push(session)


def push_unique(queue, session, job, ids):
    assert [job.options(unique=key, unique_for=60).push(session).created for key in ("new", "new", "taken")] == [True, False, False]
    assert queue.push_many(session, [job.options(unique=key).bind() for key in ("a", "b", "taken")]) == 2
    assert [queue.once(session, "once", expire_after=60) for _ in range(2)] == [True, False]


def replace(queue, session, job, ids):
    for line in "ab":
        assert not job.options(unique="taken", on_conflict="replace", ordered_by=line).push(session).created


def push_batches(queue, session, job, ids):
    batch([job.bind(), batch([job.bind()])], on_success=job.bind()).push(session)


def delete(queue, session, job, ids):
    assert job.delete(session, unique="taken")
    assert all(queue.delete(session, id) for id in (ids.waiting, ids.blocked, ids.member))


def store_schedules(queue, session, job, ids):
    for every in ("@daily", "@hourly"):
        queue.schedules.set(session, "new", every, job.bind())
    assert queue.schedules.delete(session, "stored")


def signal(queue, session, job, ids):
    assert [queue.signal(session, key) for key in ("new", "new", "awaited", "expired")] == ["accepted", "duplicate", "accepted", "accepted"]
    for key in ("new mailbox", "new mailbox", "awaited mailbox"):
        queue.post(session, key, 1)


def read_results(queue, session, job, ids):
    assert queue.result(ids.done) == 1
    for error, id in ((JobHasFailed, ids.failed), (JobNotFinished, ids.blocked)):
        with pytest.raises(error):
            queue.result(id)


def read(queue, session, job, ids):
    for id in vars(ids).values():
        queue.lookup(id), queue.get(id), queue.arguments(id)
    queue.stats(), queue.job_stats(), queue.find(key="taken", name="kept"), queue.workers(), queue.pending(), queue.size("default")
    queue.search("awaited"), list(queue.follow(ids.done))
    queue.untaken_signals(), queue.paused(), queue.wait_empty(0), queue.finished.list(), queue.finished.count()
    queue.failed.get(ids.failed), queue.failed.list(), queue.failed.count(), queue.failed.groups()
    queue.batches.get(ids.batch), queue.batches.list(), list(queue.batches.results(ids.batch))
    queue.schedules.get("stored"), queue.schedules.get("unknown"), queue.schedules.list(), queue.schedules.upcoming()


def write(queue, session, job, ids):
    queue.pause("other"), queue.resume("other"), queue.run_now(ids.waiting), queue.cancel(ids.blocked), queue.failed.retry(id=ids.failed)
    queue.schedules.pause("stored"), queue.schedules.resume("stored"), queue.schedules.run("stored"), queue.schedules.forget("old")
    queue.release(queue.renew(queue.claim()[0])), queue.complete(queue.claim()[0]), queue.fail(queue.claim()[0], "no")

    @queue.job(name="grow")
    def grow(session: Session):
        queue.batches.add(session, current_job().batch, [job.bind()])

    growing = batch([grow.bind()]).enqueue_now().id
    queue.batches.cancel(ids.batch), work_off(queue), queue.drain(), queue.batches.forget(ids.batch)
    assert queue.batches.get(growing).total == 2
    receiver = queue.find(name="receive")[0].id
    queue.cancel(receiver, children=True), queue.failed.retry(id=receiver, from_step="first")
    with queue.begin() as own:
        assert queue.cancel(receiver, children=True, session=own)
    assert all(report.pushed for report in (queue.finished.rerun(ids.done), queue.finished.rerun(name="kept")))
    queue.failed.forget(all=True), queue.clear("default"), queue.restart_workers(), queue.last_restart()


CALLS = dict(zip(ROWS, [push, push_unique, replace, push_batches, delete, store_schedules, signal, read_results, read, write], strict=True))


def application(url, **options):
    queue = Queue(url, **options)

    @queue.job(name="fail")
    def fail():
        raise Fail("no")

    @queue.subscribe(queue.event("happened")(Happened), name="listen")
    def listen(event: Happened): ...

    return queue, queue.job(name="kept", keep=60)(lambda: 1), fail


@pytest.fixture
def ids(engine, queue):
    """Of a job in each state, and of a batch."""
    queue, job, fail = application(engine)
    with queue:
        ids = SimpleNamespace(done=job.enqueue_now().id, failed=fail.enqueue_now().id)
        work_off(queue)
        wait = queue.job(name="wait", queue="waits")(lambda key, timeout: current_job().wait_for(key, timeout=timeout))
        with queue.begin() as session:
            queue.signal(session, "expired", expire_after=1)
        wait.enqueue_now("expired", 0), wait.enqueue_now("awaited", 3600)
        queue.job(name="receive", queue="waits")(lambda: current_job().receive("first", "awaited mailbox")).enqueue_now()
        queue.drain()
        Clock(queue).advance(2)
        ids.waiting, ids.blocked = (job.options(ordered_by="line").enqueue_now().id for _ in range(2))
        queue.release(queue.claim(limit=2)[0], delay=60)
        with queue.begin() as session:
            job.options(unique="taken", delay=60).push(session)
            ids.batch = batch([job.options(queue="batch", delay=60).bind()]).push(session).id
            queue.schedules.set(session, "stored", "@daily", job.bind())
        ids.member = queue.find(queue="batch")[0].id
        return ids


@pytest.fixture
def url(database, engine, queue, row):
    """Of a user with the privileges of the first row and of this one."""
    is_postgresql, tables = database.name == "postgresql", [table.name for table in queue.metadata.sorted_tables]
    user = USER if is_postgresql else f"{USER}@'127.0.0.1'"
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        connection.exec_driver_sql(f"CREATE USER {user} {'PASSWORD' if is_postgresql else 'IDENTIFIED BY'} 'plain'")
        for privileges, where in (grant.split(" on ") for grant in f"{next(iter(ROWS.values()))}; {ROWS[row]}".split("; ")):
            for name in tables if where == "all tables" else re.findall(r"`(\w+)`", where):
                connection.exec_driver_sql(f"GRANT {privileges} ON {name} TO {user}")
                if is_postgresql and "INSERT" in privileges and connection.scalar(sa.select(sa.func.to_regclass(f"{name}_id_seq"))):
                    connection.exec_driver_sql(f"GRANT USAGE ON {name}_id_seq TO {user}")
        yield engine.url.set(username=USER, password="plain")
        if is_postgresql:
            connection.exec_driver_sql(f"DROP OWNED BY {user}")
        connection.exec_driver_sql(f"DROP USER {user}")


@pytest.mark.parametrize("row", CALLS, ids=[calls.__name__ for calls in CALLS.values()])
def test_calls_work_with_the_privileges_of_their_row(ids, url, row, caplog):
    queue, job, _ = application(url, current_session=lambda: session)
    with queue, queue.begin() as session:
        CALLS[row](queue, session, job, ids)
    assert "denied" not in caplog.text


@pytest.mark.parametrize("row", list(CALLS)[:1], ids=["push"])
def test_the_command_push_needs_no_privilege_to_read_the_version(url):
    assert done("push", "job", "--url", url.render_as_string(hide_password=False)).startswith("pushed job")


@pytest.mark.databases("sqlite")
def test_the_rows_cover_every_public_call(queue):
    parts = {"": queue} | {f"{name}.": getattr(queue, name) for name in ("failed", "finished", "batches", "schedules")}
    classes = [(prefix, kind) for prefix, part in parts.items() for kind in type(part).__mro__]
    public = {prefix + name for prefix, kind in classes for name, value in vars(kind).items() if name[0] != "_" and callable(value)}
    called = set(re.findall(r"queue\.([\w.]+)\(", "".join(map(inspect.getsource, CALLS.values()))))
    assert {name.removesuffix("_async") for name in public} - called == set(WITHOUT_DATABASE.split())
