"""
Pushes through engines that an application has set up in its own way.
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine, event
from sqlalchemy.orm import Session

from sqlqueue import Queue, batch, chain, migrations
from sqlqueue.install import migrate
from tests.support.internals import tables_of
from tests.support.producers import job_ids
from tests.support.servers import Database
from tests.support.workers import work_off


def push_in_every_way(queue: Queue, session: Session) -> int:
    """How many jobs are there afterwards."""

    @queue.job(name="note")
    def note(number: int) -> None: ...

    assert note.push(session, 1).created
    assert note.options(unique="a").push(session, 2).created
    assert not note.options(unique="a").push(session, 3).created
    assert not note.options(unique="a", on_conflict="replace").push(session, 4).created
    assert note.options(unique="b", unique_for=60).push(session, 5).created
    assert queue.push_many(session, [note.bind(6), note.bind(7)]) == 2
    assert queue.once(session, "c")
    assert not queue.once(session, "c")
    return 5


@pytest.fixture
def tenant(engine: Engine, observer: Engine, tmp_path: Path) -> Iterator[Engine]:
    """An engine for which all tables without a schema are in that of a tenant."""
    name = f"Tenant_{uuid.uuid4().hex[:8]}"
    quoted = observer.dialect.identifier_preparer.quote(name)
    is_file = observer.dialect.name == "sqlite"
    if is_file:
        event.listen(engine, "connect", lambda driver, record: driver.execute(f"ATTACH '{tmp_path}/tenant.db' AS {quoted}"))
    else:
        with observer.connect() as connection:
            connection.exec_driver_sql(f"CREATE SCHEMA {quoted}")
    yield engine.execution_options(schema_translate_map={None: name})
    engine.dispose()
    if not is_file:
        with observer.connect() as connection:
            connection.exec_driver_sql(f"DROP SCHEMA {quoted}{' CASCADE' if observer.dialect.name == 'postgresql' else ''}")


def test_a_schema_for_each_tenant(tenant: Engine, observer: Engine, queue: Queue) -> None:
    with tenant.begin() as connection:
        queue.metadata.create_all(connection)
    with Session(tenant) as session, session.begin():
        written = push_in_every_way(queue, session)
    with tenant.connect() as connection:
        assert connection.scalar(sa.select(sa.func.count()).select_from(tables_of(queue).jobs)) == written
    assert job_ids(observer, queue) == []


def test_many_unique_jobs_follow_the_schema_of_their_connection(tenant, engine, observer, queue):
    job = queue.job(name="job")(lambda: None)
    keys = tables_of(queue).keys
    engine.dispose()  # SQLite attaches the schema to new connections
    with engine.connect().execution_options(**tenant.get_execution_options()) as connection:
        queue.metadata.create_all(connection)
        assert queue.push_many(connection, [job.options(unique=str(number)).bind() for number in range(20)]) == 20
        assert connection.scalar(sa.select(sa.func.count(keys.c.job_id))) == 20
        connection.commit()
    with observer.connect() as connection:
        assert connection.execute(sa.select(keys).where(keys.c.key.contains("job/"))).all() == []


@pytest.mark.parametrize(
    "set_up",
    [
        lambda url: sa.create_engine(url, label_length=6),
        lambda url: sa.create_engine(url, execution_options={"stream_results": True}),
        lambda url: sa.create_engine(url, execution_options={"yield_per": 100}),
    ],
    ids=["short labels", "streamed results", "results in portions"],
)
def test_an_engine_with_options(set_up: Callable[[str], Engine], database: Database, observer: Engine, queue: Queue) -> None:
    engine = set_up(database.url)
    with Session(engine) as session, session.begin():
        options: Any = session.connection().get_execution_options()
        written = push_in_every_way(queue, session)
        assert session.connection().get_execution_options() == options
    engine.dispose()
    assert len(job_ids(observer, queue)) == written


def run_transactional_jobs(engine):
    """Alone, with a unique key, in order, in a chain and in a batch, beside a job that fails."""
    with Queue(engine) as queue:

        @queue.job(name="note", max_attempts=1)
        def note(session: Session):
            queue.push_named(session, "receipt", {}, queue="receipts")

        failing = queue.job(name="failing", max_attempts=1)(lambda: 1 / 0)
        with queue.begin() as session:
            failing.push(session)
            note.push(session)
            note.options(unique="key").push(session)
            note.options(ordered_by="key").push(session)
            chain(note.bind(), note.bind()).push(session)
            batch([note.bind()], on_success=note.bind()).push(session)
        assert work_off(queue, queues="default").counts == {"done": 7, "failed": 1}
        assert (queue.size("receipts"), queue.failed.count()) == (7, 1)


@pytest.mark.parametrize("options", [{"stream_results": True}, {"yield_per": 100}], ids=["stream_results", "yield_per"])
def test_transactional_jobs_run_on_an_engine_that_streams(queue, engine, options):
    run_transactional_jobs(engine.execution_options(**options))


@pytest.mark.parametrize("way", ["create_all", "migrate"])
def test_a_queue_lives_in_the_translated_schema(queue, tenant, observer, way):
    schema = tenant.get_execution_options()["schema_translate_map"][None]
    tenant.dispose()  # SQLite attaches the schema to new connections
    if way == "migrate":
        migrate(tenant, tables_of(queue))
    else:
        queue.metadata.create_all(tenant)
    with tenant.connect() as connection, observer.connect() as plain:
        assert migrations.recorded_version(connection, "sqlqueue_", schema) == migrations.VERSION
        assert migrations.recorded_version(plain, "sqlqueue_", None) is None
        if plain.dialect.name == "postgresql":
            for name in ("sqlqueue_jobs", "sqlqueue_jobs_pkey"):
                options = sa.text("SELECT reloptions FROM pg_class WHERE oid = to_regclass(:name)")
                assert "fillfactor=50" in plain.scalar(options, {"name": f'"{schema}".{name}'})
    run_transactional_jobs(tenant)
    assert job_ids(observer, queue) == []
