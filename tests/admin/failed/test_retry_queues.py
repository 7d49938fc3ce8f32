"""
A retry can move jobs to another queue, warns of queues without a worker, and leaves jobs whose unique key is taken.
"""

from __future__ import annotations

from datetime import timedelta
from types import SimpleNamespace
from typing import Annotated

import pytest

from sqlqueue import JobContext, OptionError, Queue, Sensitive, batch, chain
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.support.cli import directory, run  # noqa: F401  # a fixture
from tests.support.encryption import dump, key
from tests.support.internals import register_worker, tables_of
from tests.support.rows import jobs_in, moment_of

pytestmark = pytest.mark.usefixtures("directory")
UNSERVED = "no live worker takes jobs from the queue {}: start one, or use --to-queue NAME for jobs that are still failed"


@pytest.fixture
def retry(database):
    return lambda *arguments: run("failed", "retry", *map(str, arguments), "--url", database.url)


@pytest.fixture
def serve(queue, observer):
    def serve(*queues):
        with observer.connect() as connection:
            register_worker(connection, tables_of(queue), f"worker of {queues}", queues)

    return serve


@pytest.fixture
def fail(queue):
    """Fails a job on the queue "old", and returns its id."""

    def fail(**options):
        id = job.options(**options).enqueue_now(1).id
        queue.fail(queue.claim(options.get("queue", "old"))[0], "no")
        return id

    job = queue.job(name="job", queue="old")(lambda number: None)
    return fail


def warnings_of(result):
    return [line.removeprefix("warning: ") for line in result.stderr.splitlines()]


def test_each_queue_without_a_live_worker_is_named_once(queue, observer, retry, serve, fail):
    serve("old")
    with observer.connect() as connection:
        connection.execute(tables_of(queue).workers.update().values(heartbeat=moment_of(observer) - timedelta(minutes=2)))
    serve("older", "new")
    ids = [fail(), fail(), fail(queue="new")]
    assert warnings_of(retry("--queue", "new", "--dry-run")) == warnings_of(retry(ids[2], "--dry-run")) == []
    assert warnings_of(retry("--all", "--to-queue", "new", "--dry-run")) == []
    assert warnings_of(retry("--all", "--to-queue", "nwe", "--dry-run")) == [UNSERVED.format("nwe")]
    for arguments in (("--all", "--dry-run"), (*ids, "--dry-run"), ids):
        result = retry(*arguments)
        assert (result.exit_code, warnings_of(result)) == (0, [UNSERVED.format("old")])
    assert result.stdout == "3 jobs put back\n"
    queue.cancel(ids[0])
    assert warnings_of(retry("--all", "--skip-cancelled", "--dry-run")) == []
    serve()
    assert warnings_of(retry("--all")) == []


def test_without_any_worker_only_a_typed_queue_is_warned_of(retry, fail):
    assert warnings_of(retry(fail())) == []
    assert warnings_of(retry(fail(queue="other"), "--to-queue", "nwe")) == [UNSERVED.format("nwe")]


def test_a_slow_retry_warns_at_its_first_job(queue, serve, fail, caplog, monkeypatch):
    serve("new")
    seen = []
    monkeypatch.setattr("sqlqueue._admin.failed.failed_jobs.time", SimpleNamespace(sleep=lambda seconds: seen.extend(caplog.messages)))
    queue.failed.retry(id=[fail(), fail()], rate=1)
    assert UNSERVED.format("old") in seen


def test_the_rate_of_the_command_holds_for_ids(retry, fail, monkeypatch):
    pauses = []
    monkeypatch.setattr("sqlqueue._admin.failed.failed_jobs.time", SimpleNamespace(sleep=pauses.append))
    retry(fail(), fail(), fail(), "--rate", 2)
    assert pauses == [0.5, 0.5]


def test_jobs_return_in_the_order_of_their_ids_however_they_are_typed(queue, retry, fail, monkeypatch):
    claimed = []
    monkeypatch.setattr(
        "sqlqueue._admin.failed.failed_jobs.time", SimpleNamespace(sleep=lambda seconds: claimed.extend(queue.claim("old")))
    )
    first = fail(ordered_by="ann")
    second = fail(ordered_by="ann")
    retry(second, first, "--rate", 1)
    assert [delivery.id for delivery in claimed] == [first]


def test_moved_jobs_keep_their_options_and_their_order(queue, observer, retry, serve, fail):
    serve("new")
    first = fail(ordered_by="ann", fair_by="shop/7", priority=-3, unique="a")
    second = fail(ordered_by="ann")
    result = retry("--queue", "old", "--to-queue", "new")
    assert (result.stdout, result.stderr) == ("2 jobs put back\n", "")
    assert [job.id for job in queue.find(name="job", key="a")] == [first]
    assert {id: row["fair_key"] for id, row in jobs_in(observer, queue).items()} == {first: "new/-3/shop/7", second: None}
    for id in (first, second):
        (delivery,) = queue.claim("new", limit=2)
        assert delivery.id == id
        queue.complete(delivery)


def test_a_moved_job_still_waits_for_its_rate_limit(queue):
    ran = []
    job = queue.job(name="job", queue="old", middleware=[RateLimited(1, per=3600)])(lambda number: ran.append(number))
    ids = [job.enqueue_now(number).id for number in range(3)]
    queue.drain()
    queue.cancel(ids[1])
    queue.failed.retry(id=ids[1], to_queue="new")
    for count in (1, 2, 3):
        queue.drain()
        assert len(ran) == count
        Clock(queue).advance(hours=1)


def test_a_move_goes_with_new_arguments_steps_and_encryption(queue, database, retry, caplog):
    def reset(context: JobContext, user: int, token: Annotated[str, Sensitive]) -> None:
        context.step("note", got.append, (context.queue, user, token))
        raise ValueError

    got = []
    with Queue(database.url, encryption_keys=[key(1)]) as shop:
        id = shop.job(name="reset", queue="old", max_attempts=1)(reset).enqueue_now(1, "hunter2").id
        shop.drain()
        for flag in ("--dry-run", "--yes"):  # without the code and the key
            assert warnings_of(retry(id, "--from-step", "note", "--to-queue", "new", flag)) == [UNSERVED.format("new")]
        shop.drain()
        shop.failed.retry(id=id, arguments={"user": 2}, from_step="note", to_queue="newer")
        assert UNSERVED.format("newer") in caplog.messages
        with shop.begin() as session:
            assert "hunter" not in dump(session.connection(), shop)
        shop.drain()
    assert got == [("old", 1, "hunter2"), ("new", 1, "hunter2"), ("newer", 2, "hunter2")]


@pytest.mark.parametrize("combine", [chain, lambda first, later: batch([first], on_success=later)], ids=["chain", "batch"])
def test_the_rest_of_a_workflow_keeps_its_queue_and_the_command_says_so(queue, retry, serve, combine):
    serve()
    job = queue.job(name="job", queue="old")(lambda: None)
    with queue.begin() as session:
        combine(job.bind(), job.bind()).push(session)
    note = "1 moved job is part of a chain or batch, whose later links and callbacks keep their queues"
    for name, expected in (("old", []), ("new", [note])):
        queue.fail(queue.claim()[0], "no")
        assert warnings_of(retry("--all", "--to-queue", name)) == expected
    assert queue.drain(queues="new").counts == queue.drain(queues="old").counts == {"done": 1}


@pytest.mark.any_database
@pytest.mark.parametrize("name", ["", "a,b", "a/b", "x" * 81, "\x1b[2J"])
def test_an_invalid_queue_is_refused(queue, retry, fail, name):
    id = fail()
    for flags in ((), ("--dry-run",)):
        result = retry(id, "--to-queue", name, *flags)
        assert (result.exit_code, "--to-queue" in result.stderr, "\x1b" in result.stderr) == (2, True, False)
    with pytest.raises(OptionError, match="to_queue"):
        queue.failed.retry(id=id, to_queue=name)
    assert queue.failed.count() == 1


@pytest.mark.parametrize("how", ["all", "ids", "library", "slowly"])
def test_of_several_copies_of_a_unique_job_only_the_oldest_is_retried(queue, retry, serve, fail, caplog, how):
    """F2: a copy whose key is held stays failed."""
    serve()
    ids = [fail(), *(fail(unique=name) for name in "aaab")]
    caplog.clear()
    if how in ("library", "slowly"):
        assert queue.failed.retry(all=True, rate=10**6 if how == "slowly" else None) == 3
        said = [record.message for record in caplog.records if record.levelname == "WARNING"]
    else:
        result = retry("--all") if how == "all" else retry(*ids)
        assert (result.stdout, result.exit_code) == ("3 jobs put back\n", int(how == "ids"))
        said = warnings_of(result)[:1]
    advice = "forget the copies, and retry the others later"
    assert said == [f"2 jobs ({ids[2]}, {ids[3]}) stay failed, because other jobs have their unique keys: {advice}"]
    assert sorted(job.id for job in queue.failed.list()) == ids[2:4]
    assert [job.id for job in queue.claim(limit=10)] == [ids[0], ids[1], ids[4]]


@pytest.mark.any_database
def test_a_slow_retry_leaves_a_copy_although_the_first_has_ended(queue, fail, monkeypatch):
    first, copy = fail(unique="a"), fail(unique="a")
    pause = SimpleNamespace(sleep=lambda seconds: queue.drain().assert_all_done())
    monkeypatch.setattr("sqlqueue._admin.failed.failed_jobs.time", pause)
    assert queue.failed.retry(all=True, rate=1) == 1
    assert (queue.failed.get(first), [job.id for job in queue.failed.list()]) == (None, [copy])


@pytest.mark.any_database
def test_a_job_whose_key_is_held_is_not_called_missing_and_can_be_retried_later(queue, retry, fail):
    id = fail(unique="a")
    with queue.begin() as session:
        queue.push_named(session, "job", {"number": 2}, unique="a")
    result = retry(id)
    assert (result.exit_code, f"1 job ({id}) stays failed" in result.stderr) == (1, True)
    assert result.stderr.endswith(" 1 job could not be put back\n")
    assert "no failed job" not in result.stderr
    queue.drain().assert_all_done()
    assert retry(id).stdout == "1 job put back\n"


def test_new_arguments_are_not_stored_if_their_key_is_held(queue, fail, caplog):
    """F2: a retry that is refused changes nothing."""
    id = fail(unique=True)
    before = queue.failed.get(id)
    with queue.begin() as session:
        queue.push_named(session, "job", {"number": 2}, unique=True)
    assert queue.failed.retry(id=id, arguments={"number": 2}) == 0
    assert queue.failed.get(id) == before
    assert f"1 job ({id}) stays failed" in caplog.text
    assert queue.failed.retry(id=id, arguments={"number": 3}) == 1
