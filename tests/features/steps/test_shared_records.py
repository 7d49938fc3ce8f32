"""
On PostgreSQL, the steps of several jobs that finish together are stored by one statement.
"""

import threading
from types import SimpleNamespace

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext
from tests.support.internals import own_database, step_recorder, tables_of, waiting_step_records
from tests.support.workers import PATIENCE, eventually, working

pytestmark = pytest.mark.databases("postgresql")

TEXTS = ["100% %s :name", 'a\\b \\u00e9 "{jobs}"', "Grüße 😀"]


@pytest.fixture
def group(shop, observer, monkeypatch):
    """One job for each text. Their steps finish while the record of a first job's step is under way."""
    group = SimpleNamespace(calls=[], results=[], shared=[], before=lambda: None, after=lambda cursor: None)
    group.is_complete = lambda: waiting_step_records() == len(TEXTS)
    first_is_writing = threading.Event()
    dialect = own_database(shop).engine.dialect
    send = dialect.do_execute

    def execute(cursor, statement, parameters, context=None):
        if statement.startswith("WITH job AS") and parameters["name"] == "first":
            first_is_writing.set()
            eventually(group.is_complete)
            group.before()
        send(cursor, statement, parameters, context)
        if statement.startswith("WITH ended AS"):
            group.shared.append(cursor.rowcount)
            group.after(cursor)

    def echo(text: str) -> str:
        assert text == "first" or first_is_writing.wait(PATIENCE)
        group.calls.append(text)
        return text + "\0"

    @shop.job(name="flow", max_attempts=1)
    def flow(context: JobContext, text: str):
        result = context.step(text, echo, text)
        context.sleep("replay", 0.3)
        group.results.append(result)

    def run(texts=TEXTS):
        with working(shop, concurrency=4):
            eventually(lambda: sorted(group.results) == sorted(f"{text}\0" for text in ["first", *texts]))
        assert sorted(group.calls) == sorted(["first", *TEXTS])

    def stored():
        steps = tables_of(shop).steps.c
        with observer.connect() as connection:
            return sorted(connection.scalars(sa.select(steps.job_id).where(steps.kind == "step", steps.name != "first")))

    monkeypatch.setattr(dialect, "do_execute", execute)
    monkeypatch.setattr(step_recorder, "MAX_WAIT", PATIENCE)
    flow.enqueue_now("first")
    group.ids = [flow.enqueue_now(text).id for text in TEXTS]
    group.run, group.stored = run, stored
    return group


def test_one_statement_stores_them_all(group):
    group.run()
    assert group.shared == [3]


def test_no_step_is_stored_twice_when_the_answer_is_lost(group, monkeypatch):
    def lose(cursor):
        cursor.connection.close()
        cursor.connection.execute("SELECT 1")

    monkeypatch.setattr("sqlqueue._lifecycle.transition.delete_steps", lambda *arguments: None)
    group.after = lose
    group.run()
    assert (group.shared, group.stored()) == ([3], group.ids)


def test_a_job_that_another_worker_has_taken_gets_no_record(shop, group, observer):
    jobs = tables_of(shop).jobs

    def take():
        with observer.begin() as connection:
            connection.execute(sa.update(jobs).where(jobs.c.id == group.ids[0]).values(reserved_token="other"))

    group.before = take
    group.run(TEXTS[1:])
    assert (group.shared, group.stored()) == ([2], [])


def test_a_locked_job_does_not_hold_up_the_others(shop, group, observer):
    jobs = tables_of(shop).jobs
    with observer.connect().execution_options(isolation_level="READ COMMITTED") as locking:
        group.before = lambda: locking.execute(sa.select(jobs.c.id).where(jobs.c.id == group.ids[0]).with_for_update())
        group.after = lambda cursor: locking.rollback()
        group.run()
    assert group.shared == [2]


def test_a_job_keeps_its_other_headers(shop, group, observer):
    jobs = tables_of(shop).jobs
    with observer.begin() as connection:
        connection.execute(sa.update(jobs).where(jobs.c.id == group.ids[0]).values(headers='{"tenant":"a"}'))
    group.run()
    assert group.shared == [2]


def test_a_statement_that_hangs_does_not_hold_up_other_steps(group, monkeypatch):
    monkeypatch.setattr(step_recorder, "MAX_WAIT", 0.01)
    group.is_complete = lambda: len(group.results) == len(TEXTS)
    group.run()
