"""
F8: kept jobs are pushed again as they were pushed, each once, or are named and left out.
"""

from __future__ import annotations

import asyncio
import json
import re
import sys
from datetime import UTC, datetime
from decimal import Decimal
from types import SimpleNamespace
from typing import Annotated
from uuid import UUID

import pytest
import sqlalchemy as sa

from sqlqueue import Discard, JobContext, OptionError, Queue, Release, Retry, Sensitive, batch, chain, events
from sqlqueue.testing import Clock
from tests.support.cli import directory, done, run  # noqa: F401  # a fixture
from tests.support.encryption import dump, key
from tests.support.relay import Scripted
from tests.support.rows import Trap, at_statement, jobs_in
from tests.support.steps import start

pytestmark = [pytest.mark.any_database, pytest.mark.usefixtures("directory")]

Secret = Annotated[str, Sensitive]
TYPED = {"id": UUID(int=7), "price": Decimal("9.90"), "pair": (1, b"x"), "by_number": {1: datetime(2026, 1, 31, tzinfo=UTC)}}


@pytest.fixture
def calls():
    return []


@pytest.fixture
def note(queue, calls):
    return queue.job(name="note", keep=60)(lambda value=None: calls.append(value))


@pytest.fixture
def finish(queue, note, calls):
    def finish(*values):
        ids = [note.enqueue_now(value).id for value in values]
        queue.drain()
        calls.clear()
        return ids

    return finish


@pytest.fixture
def small_groups(monkeypatch):
    monkeypatch.setattr("sqlqueue._admin.reruns.JOBS_PER_TRANSACTION", 2)
    monkeypatch.setattr("sqlqueue._admin.jobs.search.MAX_ROWS_PER_READ", 2)


@pytest.fixture
def rerun(database):
    return lambda *arguments: run("jobs", "rerun", *map(str, arguments), "--url", database.url)


@pytest.mark.every_database
def test_a_job_runs_again_as_a_new_job_that_names_its_origin(queue, finish, calls, caplog):
    first, _, third = finish(1, 2, 3)
    report = queue.finished.rerun([third, first, first, 0, 2**70])
    assert list(report.pushed) == [first, third]
    assert report.left_out == dict.fromkeys((0, 2**70), "it has not finished, or is not kept")
    assert "job 0 is left out of the rerun" in caplog.text
    new = report.pushed[first]
    assert (queue.lookup(new).state, queue.lookup(new).rerun_of) == ("pending", first)
    queue.drain()
    assert calls == [1, 3]
    assert [(job.state, job.rerun_of, job.headers) for job in map(queue.lookup, (first, new))] == [("done", None, {}), ("done", first, {})]
    again = asyncio.run(queue.finished.rerun_async(new)).pushed[new]
    assert queue.lookup(again).rerun_of == new


def test_only_kept_jobs_run_again(queue, finish, note):
    (expired,) = finish(1)
    Clock(queue).advance(61)
    queued, failed = (note.enqueue_now().id for _ in range(2))
    queue.cancel(failed)
    report = queue.finished.rerun([expired, queued, failed])
    assert (report.pushed, list(report.left_out)) == ({}, [expired, queued, failed])


@pytest.mark.every_database
@pytest.mark.parametrize("text", ["north", "a key with spaces, which is stored as a digest"])
def test_the_options_of_the_push_stay_without_the_code(queue, engine, observer, note, text):
    """I2: all but the delay, the deadline and the unique key."""
    options = {"queue": "mail", "priority": 7, "max_attempts": 2, "timeout": 30, "ordered_by": text, "fair_by": text}
    id = note.options(**options, headers={"tenant": "north"}, delay=5, deadline=9, unique="a", unique_for=60).enqueue_now(1).id
    old = jobs_in(observer, queue)[id]
    Clock(queue).advance(6)
    queue.drain()
    with Queue(engine) as bare:
        bare.finished.rerun(id)
    (new,) = jobs_in(observer, queue).values()
    same = ("name", "payload", "queue", "priority", "max_attempts", "ordered_by", "fair_key")
    assert [new[name] for name in same] == [old[name] for name in same]
    assert json.loads(new["headers"]) == json.loads(old["headers"]) | {"sqlqueue-rerun-of": str(id)}
    assert (new["attempts"], new["deadline"], new["unique_key"], new["due_at"]) == (0, None, None, new["created_at"])


def test_a_rerun_neither_replaces_the_holder_of_its_key_nor_is_dropped_for_it(queue, calls):
    job = queue.job(name="sync", keep=60, unique="sync", on_conflict="replace")(lambda value: calls.append(value))
    old = job.enqueue_now("old").id
    queue.drain()
    job.enqueue_now("new")
    queue.finished.rerun(old)
    queue.drain()
    assert calls == ["old", "new", "old"]


def test_headers_are_not_filled_in_again_and_listeners_hear_of_the_push(queue, finish):
    (id,) = finish(1)
    heard = []
    queue.headers.fill(lambda name: {"tenant": "the operator's"})
    queue.on(events.JobCommitted)(lambda event: heard.append((event.id, event.headers)))
    new = queue.finished.rerun(id).pushed[id]
    assert (queue.lookup(new).headers, heard) == ({}, [(new, {})])


@pytest.mark.parametrize("keys", [None, [key(1)]], ids=["plain", "encrypted by a producer without the code"])
def test_arguments_without_annotations_keep_their_types(queue, engine, calls, keys):
    with Queue(engine, encryption_keys=keys) as bare, bare.begin() as session:
        id = bare.push_named(session, "note", {"value": TYPED}).id
    with Queue(engine, encryption_keys=keys, keep=60) as app:
        app.job(name="note")(lambda value: calls.append(value))
        app.drain()
        assert list(app.lookup(id).arguments) == ["value"]
        queue.finished.rerun(id)
        app.drain()
    assert calls == [TYPED, TYPED]


@pytest.mark.parametrize("keys", [None, [key(1)]], ids=["plain", "encrypted"])
def test_a_job_whose_sensitive_argument_was_not_kept_is_left_out(queue, engine, observer, keys):
    """F3: nor does the record have that argument's type table, which repeats the keys of a dict."""
    with Queue(engine, encryption_keys=keys, keep=60) as app:
        job = app.job(name="send", sensitive=["token"])(lambda user, token=None: None)
        with_token, without = job.enqueue_now(1, {"s3cret": UUID(int=1)}).id, job.enqueue_now(2).id
        app.drain()
        for one in (app, queue):
            report = one.finished.rerun(name="send")
            assert (list(report.pushed), report.left_out) == ([without], {with_token: "its sensitive arguments were not kept"})
    with observer.connect() as connection:
        assert "s3cret" not in dump(connection, queue)


def test_the_present_code_checks_and_encrypts_the_arguments(queue, engine, observer, finish, calls):
    fitting, unfit = finish("s3cret", 7)
    with Queue(engine, encryption_keys=[key(1)]) as newer:

        @newer.job(name="note")
        def note(value: Secret):
            calls.append(value)

        report = newer.finished.rerun(name="note")
        assert list(report.left_out) == [unfit]
        assert "value" in report.left_out[unfit]
        assert "s3cret" not in jobs_in(observer, queue)[report.pushed[fitting]]["payload"]
        newer.drain()
    assert calls == ["s3cret"]


def test_steps_checkpoints_and_output_start_afresh(queue, observer, calls):
    def body(context):
        calls.append((context.attempt, context.cursor))
        if context.cursor is None:
            context.step("first", calls.append, "step")
            context.emit("value")
            context.checkpoint("half")
            raise Release
        if context.attempt == 1:
            raise Retry(delay=0)

    id = start(queue, body, keep=60)
    queue.drain()
    first = calls.copy()
    assert first == [(1, None), "step", (1, "half"), (2, "half")]
    new = queue.finished.rerun(id).pushed[id]
    assert json.loads(jobs_in(observer, queue)[new]["headers"]) == {"sqlqueue-rerun-of": str(id)}
    queue.drain()
    assert calls == first * 2
    assert [item.value for item in queue.follow(new)] == [item.value for item in queue.follow(id)]
    assert queue.lookup(new).rerun_of == id


def test_a_rerun_is_no_link_member_or_child(queue, note, calls):
    start(queue, lambda context: context.join("children", [note.bind("child")]))
    chain(note.bind("first"), note.bind("second")).enqueue_now()
    members = batch([note.bind("member")], on_success=note.bind("callback")).enqueue_now().id
    queue.drain()
    for value in ("child", "first", "member"):
        calls.clear()
        (new,) = queue.finished.rerun(arguments={"value": value}).pushed.values()
        assert (queue.lookup(new).batch, queue.lookup(new).parent) == (None, None)
        assert queue.drain().counts == {"done": 1}
        assert calls == [value]
    assert queue.batches.get(members).total == 1


def test_a_callback_and_an_on_failure_job_still_know_what_they_are_about(queue, note, calls):
    @queue.job(name="react", keep=60)
    def react(context: JobContext):
        calls.append((context.callback_of, context.failure_of))

    members = batch([], on_success=react.bind()).enqueue_now().id
    failed = queue.job(name="fail", max_attempts=1, on_failure=react)(lambda: 1 / 0).enqueue_now().id
    queue.drain()
    queue.finished.rerun(name="react")
    queue.drain()
    assert calls == [(members, None), (None, failed)] * 2


def test_a_key_of_once_stays_taken(queue, calls):
    @queue.job(name="book", keep=60)
    def book(connection: sa.Connection, key: str):
        calls.append(queue.once(connection, key))

    id = book.enqueue_now("payment 7").id
    queue.drain()
    queue.finished.rerun(id)
    queue.drain()
    assert calls == [True, False]


def test_a_relayed_message_keeps_its_id(queue):
    relay = queue.relay("events", broker := Scripted(), keep=60)
    for body in ({"order": 1}, b"\xff"):
        relay.enqueue_now("orders", body, key="customer 7", headers={"tenant": "north"})
    queue.drain()
    queue.finished.rerun(name="events")
    queue.drain()
    sent = [(message.id, message.topic, message.body, message.key, message.headers) for message in broker.arrived]
    assert (len(sent), sent[2:]) == (4, sent[:2])


def test_a_filter_takes_discarded_jobs_only_if_it_names_their_state(queue):
    @queue.job(name="pick", keep=60)
    def pick(is_wanted):
        if not is_wanted:
            raise Discard

    wanted, discarded = (pick.enqueue_now(is_wanted).id for is_wanted in (True, False))
    queue.drain()
    selections = ({"name": "pick"}, {"state": "discarded"}, {"id": discarded})
    assert [list(queue.finished.rerun(**selection).pushed) for selection in selections] == [[wanted], [discarded], [discarded]]


@pytest.mark.parametrize(
    "selection",
    [{}, {"name": None}, {"arguments": {}}, {"name": ""}, {"id": 1, "name": "note"}, {"id": "1"}, {"id": [True]}, {"state": "failed"}],
)
def test_an_empty_or_invalid_selection_is_refused(queue, finish, selection):
    finish(1)
    with pytest.raises(OptionError):
        queue.finished.rerun(**selection)
    assert queue.finished.rerun([]).pushed == {}
    assert queue.pending() == 0


@pytest.mark.every_database
@pytest.mark.usefixtures("small_groups")
def test_a_long_run_takes_no_job_that_finishes_meanwhile(queue, finish, note, calls):
    ids = finish(*range(5))
    late = note.enqueue_now("late").id

    @queue.on(events.JobCommitted)
    def meanwhile(event):
        if len(calls) < 20:  # or a fault would never end
            queue.drain()

    assert list(queue.finished.rerun(name="note").pushed) == ids
    assert queue.lookup(late).state == "done"
    assert calls == ["late", *range(5)]


def test_a_filter_takes_one_of_a_job_and_its_earlier_reruns(queue, finish, calls):
    first, second = finish(1, 2)
    Clock(queue).advance(1)
    child = queue.finished.rerun(first).pushed[first]
    queue.drain()
    others = [queue.finished.rerun(id).pushed[id] for id in (child, first)]
    queue.drain()
    report = queue.finished.rerun(name="note")
    assert (list(report.pushed), report.repeats) == ([first, second], [child, *others])
    report = queue.finished.rerun(since=queue.lookup(child).finished_at)
    assert (list(report.pushed), report.repeats) == ([child], others)
    report = queue.finished.rerun(name="note", after_id=first)
    assert (list(report.pushed), report.repeats) == ([second], [child, *others])


@pytest.mark.every_database
def test_the_command_pushes_by_id_and_by_filter(queue, database, finish, calls):
    first, second = finish(1, 2)
    text = done("jobs", "rerun", str(first), "--url", database.url)
    (new,) = queue.find()
    assert text == f"1 job pushed again\njob {first} as job {new.id}\n"
    assert f"rerun of    job {first}\n" in done("jobs", "show", str(new.id), "--url", database.url)
    assert json.loads(done("jobs", "show", str(new.id), "--json", "--url", database.url))["rerun_of"] == first
    report = json.loads(done("jobs", "rerun", "value=2", "--since", "1h", "--json", "--url", database.url))
    pushed = [{"id": queue.find()[0].id, "rerun_of": second}]
    assert report == {"changed": 1, "dry_run": False, "pushed": pushed, "left_out": [], "repeats": 0}
    queue.drain()
    assert calls == [1, 2]
    text = done("jobs", "rerun", "--name", "note", "--dry-run", "--url", database.url)
    assert (text, queue.pending()) == ("2 jobs would be pushed again\n2 earlier reruns of the same jobs passed over\n", 0)


def test_the_command_names_what_it_leaves_out(queue, engine, finish, monkeypatch, rerun):
    secret = queue.job(name="send", keep=60, sensitive=["token"])(lambda token: None).enqueue_now("s3cret").id
    (plain,) = finish(1)
    result = rerun("--since", "1h", "--dry-run")
    assert (result.exit_code, result.stderr) == (1, f"job {secret} would be left out: its sensitive arguments were not kept\n")
    result = rerun(secret, plain)
    assert (result.exit_code, result.stderr) == (1, f"job {secret} is left out: its sensitive arguments were not kept\n")
    assert [job.name for job in queue.find()] == ["note"]
    with Queue(engine) as newer:
        newer.job(name="note")(lambda renamed: None)
        monkeypatch.setitem(sys.modules, "newer", SimpleNamespace(queue=newer))
        result = run("jobs", "rerun", str(plain), "--json", "--app", "newer:queue")
    (left_out,) = json.loads(result.stdout)["left_out"]
    assert (result.exit_code, left_out["id"], queue.pending()) == (1, plain, 1)
    assert "no parameter 'value'" in left_out["reason"]


@pytest.mark.parametrize(
    "arguments", [[], ["--dry-run"], [""], ["--name", ""], ["--search", " ", "--since", "1h"], ["1", "--name", "note"]]
)
def test_the_command_refuses_an_empty_selection(queue, finish, rerun, arguments):
    finish(1)
    assert rerun(*arguments).exit_code == 2
    assert queue.pending() == 0


def test_on_a_terminal_the_command_asks_and_pushes_what_it_has_counted(queue, finish, rerun, monkeypatch):
    def answer(question, **options):
        asked.append(question)
        finish("late")

    asked = []
    ids = finish(1, 2)
    monkeypatch.setattr("sqlqueue.cli.rerun.sys", SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: True)))
    monkeypatch.setattr("click.confirm", answer)
    rerun("--name", "note")
    assert sorted(job.rerun_of for job in queue.search(state="queued")) == ids
    rerun("--name", "note", "--yes")
    assert (asked, queue.pending()) == (["Run 2 jobs again? (--yes does not ask)"], 5)


@pytest.mark.usefixtures("small_groups")
def test_an_interrupted_run_says_how_to_go_on(queue, finish, calls, rerun):
    def interrupt(connection):
        raise KeyboardInterrupt

    ids = finish(*range(5))
    with at_statement(sa.Engine, Trap(interrupt, at=4), "INSERT INTO"):
        result = rerun("--since", "1h")
    assert result.stdout.startswith("2 jobs pushed again\n")
    advice = re.search(f"to go on, add (--after-id {ids[1]} --since .+ --before .+)", result.stderr)[1]
    queue.drain()
    assert rerun("--since", "1h", *advice.split()).exit_code == 0
    queue.drain()
    assert calls == [*range(5)]
    with at_statement(sa.Engine, Trap(interrupt, at=4), "INSERT INTO"), pytest.raises(KeyboardInterrupt, match=f"up to {ids[1]} were"):
        queue.finished.rerun(ids)
