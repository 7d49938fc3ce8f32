"""
`sqlqueue jobs cancel` with filters, and the retry of what it has cancelled.
"""

import json

import pytest
from click.testing import _NamedTextIOWrapper
from sqlalchemy import Engine

from sqlqueue import batch
from sqlqueue._admin import controls
from sqlqueue.cli import cancel
from tests.support.cli import done, run
from tests.support.internals import tables_of
from tests.support.rows import holding, lock_of, put, statements_of
from tests.support.stepped import SteppedWorker
from tests.support.steps import start
from tests.support.workers import work_off

pytestmark = pytest.mark.any_database
NOTHING = {"changed": 0, "dry_run": False, "unchanged_ids": [], "locked_ids": [], "skipped_ids": []}


@pytest.fixture
def url(database):
    return "--url", database.url


@pytest.fixture
def ids(queue):
    mail = queue.job(name="mail")(lambda order=0, city="": None)
    ship = queue.job(name="ship", queue="shipping")(lambda order: None)
    pushes = {
        "plain": mail.enqueue_now(1),
        "tenant": mail.options(fair_by="north", headers={"request": "r-1"}).enqueue_now(2, "New York"),
        "delayed": mail.options(delay=600, unique="k").enqueue_now(3),
        "ship": ship.enqueue_now(1),
    }
    return {pushed.id: name for name, pushed in pushes.items()}


def cancelled(queue, ids):
    return {ids[job.id] for job in queue.failed.list(reason="cancelled")}


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (["--name", "mail"], {"plain", "tenant", "delayed"}),
        (["--queue", "shipping"], {"ship"}),
        (["order=1"], {"plain", "ship"}),
        (["order=1", "--name", "mail"], {"plain"}),
        (["city=New York"], {"tenant"}),
        (["--search", "shi"], {"ship"}),
        (["--state", "delayed"], {"delayed"}),
        (["--name", "mail", "--key", "k"], {"delayed"}),
        (["--fair-by", "north"], {"tenant"}),
        (["--header", "request=r-1"], {"tenant"}),
        (["--before", "1h"], set()),
    ],
)
def test_a_filter_cancels_what_a_dry_run_has_counted(queue, ids, url, words, expected):
    assert json.loads(done("jobs", "cancel", *words, "--dry-run", "--json", *url)) == NOTHING | {"changed": len(expected), "dry_run": True}
    assert cancelled(queue, ids) == set()
    assert done("jobs", "cancel", *words, *url).startswith(f"{len(expected)} job")
    assert cancelled(queue, ids) == expected


@pytest.mark.parametrize(
    "words",
    [
        [],
        ["--children"],
        ["--state", "queued"],
        ["1", "--name", "mail"],
        ["1", "order=1"],
        ["mail"],
        ["order="],
        ["--header", "request="],
        *([option, blank] for option in ("--name", "--queue", "--search", "--fair-by", "--header", "--since") for blank in ("", " ")),
        [""],
        ["--name", "mail", "--key", ""],
    ],
    ids=" ".join,
)
def test_an_empty_or_mixed_selection_is_refused(queue, ids, url, words):
    assert run("jobs", "cancel", *words, *url).exit_code == 2
    assert cancelled(queue, ids) == set()


def test_it_changes_only_what_it_has_counted_and_still_matches(queue, ids, url, monkeypatch):
    later = queue.job(name="later")(lambda: None).options(delay=600)
    due, retried = later.enqueue_now().id, later.enqueue_now().id
    queue.cancel(retried)

    def answer(question):
        assert question == "Cancel 2 jobs?"
        later.enqueue_now()
        queue.run_now(due)

    monkeypatch.setattr(_NamedTextIOWrapper, "isatty", lambda self: True)
    monkeypatch.setattr(cancel, "confirm", answer)
    assert done("jobs", "cancel", "--state", "delayed", *url) == "1 job cancelled\n"
    assert cancelled(queue, ids | {retried: "earlier"}) == {"delayed", "earlier"}


@pytest.mark.every_database
def test_a_second_call_leaves_the_reaction_to_the_first(queue, url):
    convert = queue.job(name="convert", on_cancel=queue.job(name="mark")(lambda document: None))(lambda document: None)
    queue.cancel(convert.enqueue_now(7).id)
    assert "1 job of on_cancel or on_failure left" in done("jobs", "cancel", "document=7", *url)
    assert [job.name for job in queue.find()] == ["mark"]
    assert done("jobs", "cancel", "document=7", "--name", "mark", *url) == "1 job cancelled\n"


@pytest.mark.every_database
def test_a_filter_sends_no_statement_for_each_job(queue, observer, url):
    put(observer, queue, 1200, name="mail")
    with statements_of(Engine) as statements:
        assert done("jobs", "cancel", "--name", "mail", *url) == "1,200 jobs cancelled\n"
    assert len(statements) < 100


@pytest.mark.every_database
@pytest.mark.parametrize("is_claimed", [True, False])
def test_one_group_hands_on_turns_slots_and_keys_and_ends_batches(queue, url, is_claimed):
    ran = []
    plain = queue.job(name="plain")(lambda fate, kind: ran.append(kind))
    limited = queue.job(name="limited", limit=1)(lambda fate, kind: ran.append(kind))
    for fate in ("go", "go", "stay", "go", "stay"):
        plain.options(ordered_by="line").enqueue_now(fate, "ordered")
        limited.enqueue_now(fate, "limited")
    plain.options(unique="key").enqueue_now("go", "unique")
    with queue.begin() as session:
        batch([plain.bind("go", "member")] * 3, on_finish=plain.bind("stay", "callback")).push(session)
    with SteppedWorker(queue, concurrency=20) as worker:
        worker.stalled.add("slots")
        if is_claimed:
            worker.advance(1)
        assert bool(queue.find(state="running")) == is_claimed
        assert done("jobs", "cancel", "fate=go", *url) == "10 jobs cancelled\n"
        plain.options(unique="key").enqueue_now("stay", "unique")
        worker.advance(3)  # it hears of the cancellation
        worker.stalled.clear()
        worker.run_until(lambda: not queue.find(state="queued"))
    assert sorted(ran) == ["callback", "limited", "limited", "ordered", "ordered", "unique"]


def test_a_dry_run_names_missing_ids_and_a_word_gets_advice(queue, ids, url):
    report = json.loads(done("jobs", "cancel", str(min(ids)), "999999", "--dry-run", "--json", *url))
    assert (report["changed"], report["unchanged_ids"]) == (1, [999999])
    assert "'mail' is no id: select jobs with --name" in run("jobs", "cancel", "mail", *url).stderr


def test_a_terminal_is_asked_first(queue, ids, url, monkeypatch):
    monkeypatch.setattr(_NamedTextIOWrapper, "isatty", lambda self: True)
    assert run("jobs", "cancel", "--name", "mail", *url, input="n\n").exit_code == 1
    assert cancelled(queue, ids) == set()
    assert done("jobs", "cancel", "--name", "mail", "--yes", *url) == "3 jobs cancelled\n"


@pytest.mark.databases("postgresql")
def test_a_locked_job_is_named_and_the_others_are_cancelled(queue, engine, ids, url, monkeypatch):
    monkeypatch.setattr(controls, "LOCK_PATIENCE", 0)
    jobs = tables_of(queue).jobs
    with holding(engine, lock_of(jobs, jobs.c.id == min(ids))):
        result = run("jobs", "cancel", "--name", "mail", "--json", *url)
    assert (result.exit_code, json.loads(result.stdout)) == (1, NOTHING | {"changed": 2, "locked_ids": [min(ids)]})


def test_a_child_whose_id_is_in_a_later_group_is_not_missing(queue, url):
    leaf = queue.job(name="leaf", queue="leaves")(lambda: None)
    id = start(queue, lambda context: context.join("all", [leaf.bind()] * 501))
    queue.drain(queues="default")
    queue.cancel(id, children=True)
    result = run("failed", "retry", *(str(job.id) for job in queue.failed.list(limit=1000)), *url)
    assert (result.exit_code, result.stdout) == (0, "502 jobs put back\n")


def test_children_that_match_count_as_in_the_dry_run(queue, url):
    leaf = queue.job(name="leaf", queue="leaves")(lambda: None)
    start(queue, lambda context: context.join("all", [leaf.bind()] * 2))
    queue.drain(queues="default")
    command = ("jobs", "cancel", "--since", "1h", "--children", *url)
    assert [done(*command, "--dry-run"), done(*command)] == [f"3 jobs {verb}cancelled with all children\n" for verb in ("would be ", "")]
    assert done("failed", "list", *url).endswith("(or --reason cancelled)\n")


def test_the_error_of_a_parent_leads_to_its_child_that_was_cancelled_alone(queue, url):
    leaf = queue.job(name="leaf", queue="leaves")(lambda: 7)
    id = start(queue, lambda context: context.join("all", [leaf.bind()]), keep=60)
    queue.drain(queues="default")
    [child] = queue.find(name="leaf")
    done("jobs", "cancel", "--since", "1h", *url)
    done("failed", "retry", str(id), *url)
    work_off(queue)
    assert "a child that was cancelled alone needs a retry of its own first" in queue.lookup(id).last_error
    for failed in (child.id, id):
        done("failed", "retry", str(failed), *url)
    queue.drain()
    assert queue.result(id) == [7]


@pytest.mark.parametrize("by_id", [True, False])
def test_the_guides_retry_resumes_a_cancelled_tree(queue, url, by_id):
    leaf = queue.job(name="leaf", queue="leaves")(lambda number: number)
    id = start(queue, lambda context: context.join("all", map(leaf.bind, range(3))), keep=60)
    queue.drain(queues="default")
    selection = [str(id)] if by_id else ["--name", "flow"]
    assert done("jobs", "cancel", *selection, "--children", *url) == "1 job cancelled with all children\n"
    assert done("failed", "retry", "--id", str(id), *url) == "1 job put back\n3 child jobs put back too\n"
    queue.drain()
    assert queue.result(id) == [0, 1, 2]
