"""
Spellings of earlier releases work, and name what replaces them.
"""

import contextvars
import dataclasses
from pathlib import Path

import pytest
import sqlalchemy as sa
from click.testing import CliRunner
from sqlalchemy.orm import sessionmaker

from sqlqueue import JobContext, Queue, install
from sqlqueue.cli import main
from tests.support.installing import Project
from tests.support.workers import push

pytestmark = pytest.mark.databases("sqlite")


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


def test_the_former_flags_of_install_run_migrate(tmp_path):
    def run(*arguments):
        return CliRunner().invoke(main, arguments, catch_exceptions=False)

    url = f"sqlite:///{tmp_path}/new.db"
    assert "use sqlqueue migrate" in run("install", "--apply", "--url", url).stderr
    assert run("migrate", "--url", url).stdout.startswith("nothing to do")
    assert run("install", "--sql", "--dialect", "mysql").stdout == install.render_sql(Queue(), "mysql")
    assert run("install", "--sql", "--apply").exit_code == 2
    assert "--apply" not in run("install", "--help").stdout
