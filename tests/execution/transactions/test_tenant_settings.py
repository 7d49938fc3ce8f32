"""
A tenant's role or search_path also applies to the statements that the queue adds to a handler's transaction.
"""

import os

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue
from tests.support.manual import blocks
from tests.support.workers import push, work_off

on_postgresql = pytest.mark.databases("postgresql")

TENANT = f"Tenant {os.getpid()}"
REMEDIES = {"role": "reset it", "search_path": "Queue(schema=...)"}


@pytest.fixture
def tenant(observer):
    with observer.connect() as connection:
        connection.exec_driver_sql(f'CREATE ROLE "{TENANT}"')
        yield
        connection.exec_driver_sql(f'DROP ROLE "{TENANT}"')


def error_of(queue, handler):
    queue.job(name="job", max_attempts=1)(handler)
    (id,) = push(queue, "job")
    work_off(queue)
    return queue.failed.get(id).error_message


@on_postgresql
@pytest.mark.parametrize("setting", REMEDIES)
@pytest.mark.parametrize("kind", ["plain", "async", "checkpoint", "step"])
def test_the_error_names_the_remedy(tenant, queue, database, caplog, setting, kind):
    change = sa.text(f'SET LOCAL {setting} TO "{TENANT}"')

    def plain(session: Session):
        session.execute(change)

    async def awaiting(session: AsyncSession):
        await session.execute(change)

    def checkpoint(context: JobContext, connection: sa.Connection):
        connection.execute(change)
        context.checkpoint(1)

    def step(context: JobContext):
        context.step("write", plain)

    handler = {"plain": plain, "async": awaiting, "checkpoint": checkpoint, "step": step}[kind]
    with Queue(database.url) as with_async_sessions:
        assert REMEDIES[setting] in error_of(with_async_sessions, handler)
    assert any(REMEDIES[setting] in line for line in caplog.messages)


@pytest.mark.databases("mysql", "mariadb")
def test_the_error_advises_against_use(queue, fresh_database):
    """Queue(schema=...) would silence the error, and leave the pooled connection in the tenant's database."""

    def handler(session: Session):
        session.execute(sa.text(f"USE {sa.make_url(fresh_database.url).database}"))

    assert "never send USE" in error_of(queue, handler)


@on_postgresql
def test_an_error_of_the_handlers_last_flush_gets_no_advice(queue):
    class Base(sa.orm.DeclarativeBase): ...

    class Missing(Base):
        __tablename__ = "missing"
        id = sa.Column(sa.Integer, primary_key=True)

    def handler(session: Session):
        session.add(Missing(id=1))

    message = error_of(queue, handler)
    assert '"missing" does not exist' in message
    assert REMEDIES["search_path"] not in message


@on_postgresql
def test_the_guide_writes_as_the_tenant(tenant, fresh_database, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", fresh_database.url)
    [code] = [code for code in blocks("docs/guides/tenants.md", "python") if "set_config" in code]
    page = {"__name__": "roles"}
    exec(code, page)
    queue = page["queue"]
    with queue:
        with queue.begin() as session:
            connection = session.connection()
            queue.metadata.create_all(connection)
            connection.exec_driver_sql(f'CREATE SCHEMA AUTHORIZATION "{TENANT}" CREATE TABLE notes (body text, author text DEFAULT user)')
            page["add_note"].push(session, TENANT, "hello")
        work_off(queue)
        assert queue.size("default") == 0
        assert fresh_database.committed(f'SELECT * FROM "{TENANT}".notes') == [("hello", TENANT)]
        with queue.begin() as session:
            session.execute(sa.text(f'DROP OWNED BY "{TENANT}"'))
