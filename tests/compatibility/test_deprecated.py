"""
Spellings of earlier releases work, and name what replaces them.
"""

import contextvars
import dataclasses
from contextlib import contextmanager
from pathlib import Path

import pytest
import sqlalchemy as sa
from click.testing import CliRunner
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import JobContext, NotConfigured, Queue, install
from sqlqueue.cli import main
from tests.support.installing import Project
from tests.support.workers import jobs, push

pytestmark = pytest.mark.databases("sqlite")


@contextmanager
def warning_here(method):
    with pytest.deprecated_call(match=rf"^{method}\(\) is deprecated: use ") as warned:
        yield
    assert [one.filename for one in warned] == [__file__]


def test_former_attributes_of_a_queue_warn_at_their_caller_and_are_not_listed(engine):
    factory, layers = sessionmaker(engine), (lambda context, call_next: call_next(),)
    queue = Queue(engine, session_factory=factory, queue_middleware={"mail": layers})
    job = queue.job(name="job", unique=True)(lambda number: None)

    def read(name, of=queue):
        with pytest.deprecated_call(match=f"Queue.{name} is deprecated: use ") as warned:
            value = getattr(of, name)
        assert warned[0].filename == __file__
        assert name not in dir(of)
        return value

    assert (read("configured"), read("configured", Queue())) == (True, False)
    assert (read("session_factory"), read("queue_middleware")) == (factory, {"mail": layers})
    assert read("tables").jobs is queue.metadata.tables["sqlqueue_jobs"]
    with pytest.deprecated_call():
        assert job.bind(1).key.endswith(queue.arguments_key("job", '{"number":1}'))
    with pytest.deprecated_call(), pytest.raises(TypeError, match="push takes a Session"):
        queue.check_session(7, "push")


def test_new_session_comes_from_the_factory_or_else_is_of_the_given_class(queue, engine, observer):
    class Own(Session): ...

    with warning_here("new_session"):
        session = queue.new_session(Own)
    with session:
        queue.push_named(session, "rolled_back", {})
        session.rollback()
        queue.push_named(session, "committed", {})
        session.commit()
    assert (type(session), [row.name for row in jobs(observer, queue)]) == (Own, ["committed"])
    with warning_here("new_session"):
        assert type(queue.new_session()) is Session
    with Queue(engine, session_factory=sessionmaker(engine, info={"from": "factory"})) as shop, warning_here("new_session"):
        assert shop.new_session(Own).info["from"] == "factory"
    with warning_here("new_session"), pytest.raises(NotConfigured):
        Queue().new_session()


@pytest.mark.parametrize("has_factory", [False, True])
def test_new_connection_has_transactions_in_the_database_of_the_sessions(queue, engine, observer, has_factory):
    with Queue(session_factory=sessionmaker(engine)) if has_factory else Queue(engine) as shop:
        with warning_here("new_connection"):
            connection = shop.new_connection()
        with connection:
            assert isinstance(connection, sa.Connection)
            shop.push_named(connection, "rolled_back", {})
            connection.rollback()
            shop.push_named(connection, "committed", {})
            connection.commit()
    assert [row.name for row in jobs(observer, queue)] == ["committed"]


def test_push_bound_pushes_in_the_transaction_of_its_session(queue, engine, observer):
    job = queue.job(name="job")(lambda number: None).options(queue="mail")
    with Session(engine) as session:
        for number, end in ((1, session.rollback), (2, session.commit)):
            with warning_here("push_bound"):
                pushed = queue.push_bound(session, job.bind(number))
            end()
    assert [(row.id, row.queue, row.payload) for row in jobs(observer, queue)] == [(pushed.id, "mail", '{"number":2}')]


async def test_push_bound_async_pushes_in_the_transaction_of_its_session(queue, database, observer):
    job = queue.job(name="job")(lambda number: None).options(queue="mail")
    engine = create_async_engine(database.url_with("aiosqlite"))
    async with AsyncSession(engine) as session:
        for number, end in ((1, session.rollback), (2, session.commit)):
            with warning_here("push_bound_async"):
                pushed = await queue.push_bound_async(session, job.bind(number))
            await end()
    await engine.dispose()
    assert [(row.id, row.queue, row.payload) for row in jobs(observer, queue)] == [(pushed.id, "mail", '{"number":2}')]


def test_backoff_is_the_delay_after_an_attempt_by_the_policy_of_the_named_job():
    queue = Queue(backoff=lambda attempt: attempt)
    queue.job(name="patient", backoff=lambda attempt: 100 * attempt)(lambda: None)
    for name, attempt, seconds in (("patient", 1, 100), ("patient", 3, 300), ("unknown", 3, 3)):
        with warning_here("backoff"):
            assert queue.backoff(name, attempt) == seconds


def test_header_readers_surround_both_kinds_of_handlers_and_change_no_outcome(queue, caplog):
    tenant, seen = contextvars.ContextVar("tenant"), []

    def as_tenant(headers):
        tenant.set(headers["tenant"])
        try:
            yield
        except KeyError:
            seen.append("not swallowed")

    for reader in (as_tenant, lambda headers: 1 / 0):
        with pytest.deprecated_call(match="middleware"):
            assert queue.headers.read(reader) is reader

    @queue.job(name="async")
    async def fail():
        seen.append(tenant.get())
        raise KeyError

    queue.job(name="plain")(lambda: seen.append(tenant.get()))
    push(queue, "plain", headers={"tenant": "north"})
    push(queue, "async", headers={"tenant": "south"}, max_attempts=1)
    assert queue.drain().counts == {"done": 1, "failed": 1}
    assert seen == ["north", "south", "not swallowed"]
    assert "ZeroDivisionError" in caplog.text


def test_a_test_can_make_a_context_that_is_lost():
    context = JobContext(id=1, name="job", queue="default", attempt=1, max_attempts=1, lost=True)
    assert context.lost
    context.lost = False
    assert not context.lost
    assert dataclasses.replace(context, lost=True).lost


def test_the_former_functions_of_install(tmp_path):
    engine = sa.create_engine(f"sqlite:///{tmp_path}/new.db")
    project = Project(tmp_path / "project")
    with pytest.deprecated_call() as warned:
        tables = Queue().tables
        assert not install.tables_exist(engine, tables)
        assert "sqlqueue_jobs" in install.create_tables(engine, tables)
        assert (install.tables_exist(engine, tables), install.create_tables(engine, tables)) == (True, [])
        assert install.render_ddl(tables, "mysql") == install.render_sql(tables, "mysql")
        operations, written = install.render_operations(tables), install.write_revision(tables, project.directory)
        assert isinstance(operations, install.Operations)
        assert operations.upgrade in written.read_text()
    assert sum(one.filename == __file__ for one in warned) == 8
    assert Path(written) == Path(str(written)) == written.path


def test_already_installed_is_still_an_install_error_that_names_its_revision():
    path = Path("versions/a1_sqlqueue.py")
    error = install.AlreadyInstalled("a1", path, "sqlqueue_jobs")
    assert isinstance(error, install.InstallError)
    assert (error.revision, error.path) == ("a1", path)
    assert str(error) == f"revision a1 creates sqlqueue_jobs already, nothing written: {path}"


def test_the_former_flags_of_install_run_migrate(tmp_path):
    def run(*arguments):
        return CliRunner().invoke(main, arguments, catch_exceptions=False)

    url = f"sqlite:///{tmp_path}/new.db"
    assert "use sqlqueue migrate" in run("install", "--apply", "--url", url).stderr
    assert run("migrate", "--url", url).stdout.startswith("nothing to do")
    assert run("install", "--sql", "--dialect", "mysql").stdout == install.render_sql(Queue(), "mysql")
    assert run("install", "--sql", "--apply").exit_code == 2
    assert "--apply" not in run("install", "--help").stdout
