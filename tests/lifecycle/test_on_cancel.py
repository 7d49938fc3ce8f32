"""
F6: `on_cancel`, a job that is pushed once when another is cancelled.
"""

import json
from contextlib import nullcontext
from typing import Annotated

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fail, JobContext, Queue, RegistrationError, Sensitive, SqlQueueError, Worker, batch
from sqlqueue._admin.failed import failed_jobs
from sqlqueue._admin.storage import pruning
from sqlqueue._lifecycle.reactions import find_notes, push_noted
from sqlqueue._queue import parts_of
from sqlqueue._worker.upkeep.repairer import REPAIR_EVERY
from sqlqueue.testing import Clock
from tests.support.cli import run
from tests.support.internals import tables_of
from tests.support.rows import change, put
from tests.support.stepped import SteppedWorker
from tests.support.workers import work_off


@pytest.fixture
def marked():
    return []


@pytest.fixture
def convert(queue, marked):
    @queue.job(name="mark", queue="cleanup")
    def mark(context: JobContext, document):
        marked.append((document, context.failure_of, dict(context.headers)))

    @queue.job(name="convert", on_cancel=mark)
    def convert(document):
        if document == "bad":
            raise Fail("unreadable")

    return convert


@pytest.fixture
def stranger(queue, database):
    """A process without the jobs' code, such as a command without --app."""
    with Queue(database.url) as other:
        yield other


def jobs(queue):
    with queue.begin() as session:
        return session.execute(tables_of(queue).jobs.select()).all()


def notes(queue):
    with queue.begin() as session:
        return [row.key for row in session.execute(tables_of(queue).keys.select()) if row.key.startswith("cancelled:")]


def test_it_is_pushed_with_the_cancel_and_gets_the_arguments_and_headers(queue, convert, marked):
    id = convert.options(headers={"tenant": "north"}).enqueue_now("a").id
    assert queue.cancel(id)
    assert not queue.cancel(id)
    assert ([job.name for job in jobs(queue)], notes(queue)) == (["mark"], [])
    work_off(queue)
    assert marked == [("a", id, {"tenant": "north"})]


def test_no_other_ending_pushes_it(queue, convert, marked):
    convert.enqueue_now("bad")
    convert.enqueue_now("fine")
    convert.options(queue="cleared").enqueue_now("cleared")
    with queue.begin() as session:
        queue.delete(session, convert.push(session, "deleted").id)
        skipped = batch([convert.bind("skipped")]).push(session).id
    queue.batches.cancel(skipped)
    queue.clear("cleared")
    work_off(queue)
    assert (marked, notes(queue)) == ([], [])


def test_a_worker_pushes_it_once_for_a_process_without_the_code(queue, convert, stranger, marked):
    id = convert.options(headers={"tenant": "north"}).enqueue_now("a").id
    assert stranger.cancel(id)
    assert jobs(queue) == []
    SteppedWorker(stranger).maintain(120)
    assert (jobs(queue), len(notes(queue))) == ([], 1), "a worker without the code leaves it to others"
    workers = [SteppedWorker(queue), SteppedWorker(queue)]
    for worker in workers:
        worker.maintain(2)
    assert ([job.name for job in jobs(queue)], notes(queue)) == (["mark"], [])
    work_off(queue)
    assert marked == [("a", id, {"tenant": "north"})]


@pytest.mark.parametrize("run", [Queue.drain, lambda queue: Worker(queue, stop_when_empty=True).run()], ids=["drain", "until empty"])
def test_a_short_run_takes_it(queue, convert, stranger, marked, run):
    stranger.cancel(convert.enqueue_now("a").id)
    run(queue)
    assert len(marked) == 1


@pytest.mark.databases("postgresql")
@pytest.mark.no_reuse
def test_a_worker_finds_it_under_a_collation_that_is_not_bytewise(fresh_database):
    with Queue(fresh_database.url) as queue, Queue(fresh_database.url) as stranger:
        with queue.begin() as session:
            if not session.scalar(sa.text("SELECT count(*) FROM pg_collation WHERE collname = 'en-x-icu'")):
                pytest.skip("this server is built without ICU")
            queue.metadata.create_all(session.connection())
            session.execute(sa.text('ALTER TABLE sqlqueue_keys ALTER key TYPE varchar(190) COLLATE "en-x-icu"'))
        convert = queue.job(name="convert", on_cancel=queue.job(name="mark")(lambda: None))(lambda: None)
        stranger.cancel(convert.enqueue_now().id)
        assert [run.name for run in queue.drain()] == ["mark"]


def test_nothing_is_left_of_a_job_that_has_none_or_is_gone(queue, observer, convert, stranger, marked):
    plain = queue.job(name="plain")(lambda: None)
    retried, unknown = convert.enqueue_now("a").id, *put(observer, queue, name="unknown")
    for id in (plain.enqueue_now().id, retried, unknown):
        stranger.cancel(id)
    stranger.failed.retry(id=retried)
    stranger.failed.forget(id=unknown)
    work_off(queue)
    SteppedWorker(queue).maintain(120)
    assert (marked, jobs(queue), notes(queue)) == ([], [], [])


def test_forgetting_waits_for_a_live_worker(queue, convert, stranger, monkeypatch):
    worker = SteppedWorker(queue)
    worker.services.register()
    id = convert.enqueue_now("a").id
    stranger.cancel(id)
    monkeypatch.setattr(failed_jobs, "NOTE_PATIENCE", 600)
    monkeypatch.setattr(failed_jobs.time, "sleep", lambda seconds: worker.maintain(2))
    assert stranger.failed.forget(id=id) == 1
    assert [job.name for job in jobs(queue)] == ["mark"]


def test_forgetting_is_refused_while_the_workers_are_stopped(queue, database, observer, convert, stranger, marked, monkeypatch):
    monkeypatch.setattr(failed_jobs, "NOTE_PATIENCE", 0)
    Worker(queue, stop_when_empty=True).run()
    id = convert.enqueue_now("a").id
    other = queue.job(name="plain")(lambda: None).enqueue_now().id
    assert all(map(stranger.cancel, (id, other)))
    with pytest.raises(SqlQueueError, match="1 job deleted, and 1 left until on_cancel is pushed"):
        stranger.failed.forget(id=[id, other])
    for by_id in (False, True):
        [other] = put(observer, queue)
        stranger.cancel(other)
        selection = [str(id), str(other)] if by_id else ["--all", "--yes"]
        refused = run("failed", "forget", *selection, "--json", "--url", database.url)
        assert (refused.exit_code, json.loads(refused.stdout)["changed"]) == (1, 1)
        assert "1 job could not be deleted until on_cancel is pushed. Start a worker" in refused.stderr
    work_off(queue)
    SteppedWorker(queue).maintain(2)
    work_off(queue)
    assert (marked, stranger.failed.forget(id=id)) == ([("a", id, {})], 1)


def test_a_process_with_the_code_pushes_it_before_it_forgets(queue, convert, stranger):
    stranger.cancel(convert.enqueue_now("a").id)
    assert queue.failed.forget(all=True) == 1
    assert ([job.name for job in jobs(queue)], notes(queue)) == (["mark"], [])


def test_a_process_with_another_version_of_the_job_leaves_it_to_the_workers(queue, convert, stranger, monkeypatch):
    monkeypatch.setattr(failed_jobs, "NOTE_PATIENCE", 0)
    worker = SteppedWorker(queue)
    worker.services.register()
    stranger.cancel(stranger.job(name="convert")(lambda document: None).enqueue_now("a").id)
    with pytest.raises(SqlQueueError, match="1 left"):
        stranger.failed.forget(all=True)
    worker.maintain(2)
    assert [job.name for job in jobs(queue)] == ["mark"]


def test_a_worker_with_another_version_of_the_job_leaves_it_to_the_others(queue, convert, stranger):
    """As in a deploy that adds an on_cancel, or after a rollback."""
    SteppedWorker(queue).services.register()
    id = stranger.job(name="convert")(lambda document: None).enqueue_now("a").id
    stranger.cancel(id)
    SteppedWorker(stranger).maintain(120)
    parts = parts_of(stranger)
    assert parts.database.change(push_noted, parts.registry, [id]) == 0, "also if it found the note before the declaration"
    assert [run.name for run in queue.drain()] == ["mark"]


def test_many_notes_for_other_workers_hold_up_neither_the_rest_nor_keep_failed(queue, database, observer, convert, stranger, monkeypatch):
    monkeypatch.setattr(pruning, "ROWS_PER_STEP", 500)
    SteppedWorker(queue).services.register()
    ids = put(observer, queue, 501, name="convert")
    last = max(ids, key=str)  # its note is found last
    change(observer, queue, [last], name="print")
    assert run("jobs", "cancel", *(str(id) for id in ids if id != last), "--url", database.url).exit_code == 0
    stranger.cancel(last)
    with Queue(database.url, keep_failed=1) as older:
        older.job(name="convert")(lambda: None)
        older.job(name="print", on_cancel=older.job(name="tidy")(lambda: None))(lambda: None)
        Clock(older).advance(60)
        SteppedWorker(older).maintain(20)
    assert ([job.name for job in jobs(queue)], queue.failed.count(), len(notes(queue))) == (["tidy"], 500, 500)


def test_force_forgets_a_job_whose_on_cancel_was_removed_and_leaves_the_others_protected(queue, database, convert, stranger, monkeypatch):
    monkeypatch.setattr(failed_jobs, "NOTE_PATIENCE", 0)
    SteppedWorker(queue).services.register()
    ids = [convert.enqueue_now(document).id for document in "abcd"]
    assert all(map(stranger.cancel, ids))
    assert stranger.failed.forget(id=ids[0], force=True) == 1
    assert run("failed", "forget", str(ids[1]), "--force", "--url", database.url).output == "1 job deleted\n"
    with pytest.raises(SqlQueueError, match=r"2 left.*--app.*--force.*gives up"):
        stranger.failed.forget(all=True)
    assert queue.failed.forget(id=ids[2], force=True) == 1
    assert [job.name for job in jobs(queue)] == ["mark"], "a process with the code still pushes it"
    assert run("failed", "forget", "--name", "convert", "--force", "--url", database.url).output == "1 job deleted\n"


def test_forgetting_waits_for_longer_than_a_worker_takes_to_look_twice():
    assert failed_jobs.NOTE_PATIENCE > 2 * REPAIR_EVERY


def test_a_job_without_one_is_forgotten_at_once(queue, observer, convert, stranger, monkeypatch):
    monkeypatch.setattr(failed_jobs.time, "sleep", pytest.fail)
    SteppedWorker(queue).services.register()
    ids = [queue.job(name="plain")(lambda: None).enqueue_now().id, *put(observer, queue, name="unknown")]
    assert all(map(stranger.cancel, ids))
    assert stranger.failed.forget(all=True) == 2


@pytest.mark.parametrize("is_deployed", [True, False])
def test_a_declaration_lasts_while_workers_renew_it(queue, convert, stranger, monkeypatch, is_deployed):
    monkeypatch.setattr(failed_jobs, "NOTE_PATIENCE", 0)
    SteppedWorker(queue).services.register()
    Clock(queue).advance(31 * 86_400)
    for worker in [queue, stranger] if is_deployed else [stranger]:
        SteppedWorker(worker).maintain(120)
    stranger.cancel(convert.enqueue_now("a").id)
    with pytest.raises(SqlQueueError) if is_deployed else nullcontext():
        assert stranger.failed.forget(all=True) == 1


def test_keep_failed_does_not_overtake_it(queue, database, convert, stranger):
    worker = SteppedWorker(queue)
    worker.services.register()
    stranger.cancel(convert.enqueue_now("a").id)
    with Queue(database.url, keep_failed=1) as pruning:
        Clock(pruning).advance(60)
        SteppedWorker(pruning).maintain(20)
        assert queue.failed.count() == 1
        worker.maintain(60)
        SteppedWorker(pruning).maintain(20)
    assert ([job.name for job in jobs(queue)], queue.failed.count()) == (["mark"], 0)


def test_a_worker_without_the_code_leaves_a_note_that_it_found_outdated_in_a_race(queue, convert, stranger):
    parts = parts_of(stranger)
    id = convert.enqueue_now("a").id
    stranger.cancel(id)
    stranger.failed.retry(id=id)
    outdated = parts.database.query(find_notes, parts.registry)
    stranger.cancel(id)
    assert (outdated, parts.database.change(push_noted, parts.registry, outdated)) == ([id], 0)
    assert [run.name for run in queue.drain()] == ["mark"]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_an_open_cancel_locks_the_note_of_an_earlier_one(queue, convert, stranger):
    id = convert.enqueue_now("a").id
    stranger.cancel(id)
    stranger.failed.retry(id=id)
    with stranger.begin() as session:
        stranger.cancel(id, session=session)
        SteppedWorker(queue).services.cancel_notes.run()
    assert [run.name for run in queue.drain()] == ["mark"]


@pytest.mark.parametrize("has_code", [True, False])
def test_it_waits_until_a_running_handler_can_have_stopped(queue, convert, stranger, marked, has_code):
    convert.enqueue_now("a")
    [delivery] = queue.claim()
    (queue if has_code else stranger).cancel(delivery.id)
    SteppedWorker(queue).maintain(2)
    [job] = jobs(queue)
    assert 1.9 < (job.available_at - job.created_at).total_seconds() < 2.1


@pytest.mark.parametrize("has_code", [True, False])
def test_a_damaged_job_can_be_cancelled_and_holds_up_no_other(queue, observer, convert, stranger, marked, has_code):
    damaged, sound = convert.enqueue_now("a").id, convert.enqueue_now("b").id
    change(observer, queue, [damaged], payload="{")
    assert all(map((queue if has_code else stranger).cancel, (damaged, sound)))
    queue.drain()
    assert ([document for document, *_ in marked], notes(queue)) == (["b"], [])


@pytest.mark.databases("sqlite")
def test_it_is_checked_at_registration_and_can_come_from_a_route(queue):
    @queue.job(name="plain")
    def plain(session: Session, token: str): ...

    def secret(token: Annotated[str, Sensitive]): ...

    with pytest.raises(RegistrationError, match="'token' must be Sensitive"):
        queue.job(name="secret", on_cancel=plain)(secret)
    with pytest.raises(RegistrationError, match="on_cancel is single, which is unique"):
        queue.job(name="other", on_cancel=queue.job(name="single", unique=True)(lambda: None))(lambda: None)

    @queue.job(name="routed")
    def routed(token: str): ...

    queue.route("routed", on_cancel=plain)
    queue.cancel(routed.enqueue_now("t").id)
    assert [job.name for job in jobs(queue)] == ["plain"]
