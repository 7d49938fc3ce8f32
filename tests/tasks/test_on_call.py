"""
Finding a task by the id in a log, and changing its arguments.
"""

from __future__ import annotations

import json
import sys
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import wraps
from types import ModuleType
from typing import Annotated
from uuid import UUID

import dramatiq
import pytest
from celery import chain, current_task

from sqlqueue import ArgumentError, Queue, ResultNotKept, Sensitive
from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
from tests.support.cli import directory, done, refused  # noqa: F401  # a fixture
from tests.support.encryption import dump, key

pytestmark = [pytest.mark.any_database, pytest.mark.usefixtures("directory")]


@pytest.fixture(params=["plain", "encrypted"])
def shop(request, queue, database):
    with Queue(database.url, keep=3600, encryption_keys=[key(1)] if request.param == "encrypted" else None) as shop:
        yield shop


@pytest.fixture
def celery(make_app, shop):
    attach(app := make_app(), shop)
    return app


def found(queue, text):
    return [(job.state, job.task_id) for job in queue.search(text) if not job.name.startswith("sqlqueue.")]


@pytest.mark.every_database
def test_a_task_is_found_by_its_id_in_every_state(shop, celery, queue, database):
    divide = celery.task(name="divide")(lambda number: 1 / number)
    ids = {"done": divide.delay(1).id, "failed": divide.delay(0).id, "delayed": divide.apply_async((2,), countdown=60).id}
    shop.drain()
    for state, id in ids.items():
        for asking in (shop, queue):  # with and without the code
            assert found(asking, id) == found(asking, f"divide[{id}]") == [(state, id)]
        assert found(shop, id[:-1]) == []
        (line,) = done("jobs", "list", id, "--url", database.url).splitlines()[1:]
        assert line.endswith("task id")
        job = line.split()[0]
        assert f"task id     {id}\n" in done("jobs", "show", job, "--url", database.url)
        assert state != "failed" or f"task id     {id}\n" in done("failed", "show", job, "--url", database.url)
    assert [job.task_id for job in shop.find()] == [ids["delayed"]]


def test_a_kept_task_says_where_its_result_is(shop, celery, queue, database):
    id = celery.task(name="add")(lambda a, b: a + b).delay(1, 2).id
    celery.task(name="quiet", ignore_result=True)(lambda: 1).delay()
    shop.drain()
    quiet, add = shop.finished.list()
    assert add.arguments == queue.lookup(add.id).arguments == {"a": 1, "b": 2}
    assert add.result_location.startswith("in Celery's result backend (cache+memory)")
    assert add.result_location.endswith(f"AsyncResult({id!r})")
    assert quiet.result_location == "not stored, because the task has ignore_result"
    shown = done("jobs", "show", str(add.id), "--url", database.url)
    assert "result      in the result backend of Celery, if" in shown
    with pytest.raises(ResultNotKept, match="Its result is in Celery's result backend"):
        shop.result(add.id)


def test_the_address_of_a_backend_is_not_shown(make_app, queue):
    app = make_app()
    attach(app, queue)
    id = app.task(name="add")(lambda: 1).delay().id
    app.backend_cls = "redis://user:hunter2@cache.example/0"
    assert queue.search(id)[0].result_location.startswith("in Celery's result backend (redis),")
    app.backend_cls = app.conf.result_backend = None
    assert queue.search(id)[0].result_location == "not stored, because Celery has no result backend"


def test_an_actor_is_found_by_the_id_of_its_message(queue, broker):
    queue.route("add", keep=60)
    queue.route("quiet", keep=60)
    add = dramatiq.actor(actor_name="add", store_results=True)(lambda a, b: a + b).send(1, 2)
    quiet = dramatiq.actor(actor_name="quiet")(lambda: None).send()
    queue.drain()
    assert found(queue, add.message_id) == [("done", add.message_id)]
    assert queue.search(add.message_id)[0].result_location.startswith("in Dramatiq's StubBackend")
    assert queue.search(quiet.message_id)[0].result_location.startswith("not stored")


def test_a_task_that_was_pushed_by_name_is_found_by_the_id_that_it_ran_under(shop, celery, queue):
    ran_as = []
    celery.task(name="note")(lambda number: (ran_as.append(current_task.request.id), 1 / number))
    with shop.begin() as session:
        for number in (1, 0):
            shop.push_named(session, "note", {"number": number})
    shop.drain()
    assert [found(shop, id) for id in ran_as] == [[("done", ran_as[0])], [("failed", ran_as[1])]]
    assert [len(queue.search(id)) for id in ran_as] == [1, 1]
    assert queue.search(f"{'0' * 8}{ran_as[0][8:]}") == []


def test_a_native_job_that_has_taken_the_name_of_a_task_has_its_own_result(shop, celery, queue):
    id = celery.task(name="add")(lambda a, b: None).delay(1, 2).id
    shop.cancel(job := shop.search(id)[0].id)

    @shop.job(name="add")
    def add(a: int, b: int) -> int:
        return a + b

    with pytest.raises(ArgumentError, match="b is of type str"):
        shop.failed.retry(id=job, arguments={"b": "5"})
    shop.failed.retry(id=job, arguments={"b": 5})
    shop.drain()
    assert (shop.result(job), queue.result(job), found(shop, id)) == (6, 6, [("done", id)])


@pytest.mark.parametrize("send", ["by position", "by keyword", "without the code"])
def test_a_changed_task_keeps_its_id_and_its_chain(shop, celery, make_app, database, send):
    got = []

    @celery.task(name="split", bind=True)
    def split(self, total, parts, at=None):
        got.append((self.request.id, self.request.argsrepr, at))
        return total / parts

    report = celery.task(name="report")(lambda share: got.append(share))
    if send == "without the code":
        with Queue(database.url) as producer:
            attach(other := make_app("other"), producer)
            id = other.send_task("split", (6, 0), link=report.s()).id
    else:
        id = chain(split.s(6, 0) if send == "by position" else split.s(total=6, parts=0), report.s()).delay().parent.id
    shop.drain()
    at = datetime(2026, 1, 31, tzinfo=UTC)
    shop.failed.retry(id=shop.search(id, state="failed")[0].id, arguments={"parts": 2, "at": at})
    shop.drain().assert_all_done()
    assert got[1:] == [(id, "(changed by a retry)", at), 3]
    assert celery.AsyncResult(id).result == 3


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"arguments": {"prats": 2}}, "has no parameter 'prats'"),
        ({"arguments": {"$message": 2}}, "has no parameter"),
        ({"arguments": {"parts": object()}}, "cannot serialize 'parts'"),
        ({"arguments": {"*args": 2}}, "has no parameter"),
        ({"unset": ["total"]}, "is missing the argument 'total'"),
    ],
)
def test_a_change_that_does_not_fit_the_task_is_refused(shop, celery, changes, words):
    id = celery.task(name="split")(lambda total, parts: 1 / 0).delay(6, 0).id
    shop.drain()
    (job,) = shop.search(id)
    with pytest.raises(ArgumentError, match=words):
        shop.failed.retry(id=job.id, **changes)
    assert shop.search(id) == [job]


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"arguments": {"$message": 2}}, "has no parameter"),
        ({"arguments": {"*args": 2}}, "must be a list"),
        ({"unset": ["first"]}, "would shift"),
    ],
)
def test_a_change_that_would_garble_a_variadic_task_is_refused(shop, celery, changes, words):
    id = celery.task(name="note")(lambda first=0, *rest, **more: None).delay(1, 2).id
    shop.cancel(job := shop.search(id)[0].id)
    with pytest.raises(ArgumentError, match=words):
        shop.failed.retry(id=job, **changes)


def test_an_argument_that_a_decorator_may_shift_is_changed_by_its_position(shop, celery):
    got = []

    def note(token: Annotated[str, Sensitive], number):
        got.append((token, number))

    id = celery.task(name="note")(wraps(note)(lambda *args: note(*args))).delay("a", 1).id
    shop.cancel(job := shop.search(id)[0].id)
    with pytest.raises(ArgumentError, match="stored without its name"):
        shop.failed.retry(id=job, arguments={"number": 2})
    shop.failed.retry(id=job, arguments={"*args": ["a", 2]})
    shop.drain()
    assert got == [("a", 2)]


def test_removing_a_positional_argument_does_not_shift_the_others(shop, celery):
    got = []
    id = celery.task(name="note")(lambda first=0, second=0: got.append((first, second))).delay(1, 2).id
    shop.cancel(job := shop.search(id)[0].id)
    shop.failed.retry(id=job, unset=["first"])
    shop.drain()
    assert got == [(0, 2)]


@pytest.mark.parametrize("shop", ["encrypted"], indirect=True)
def test_the_new_secret_of_a_task_is_encrypted(shop, celery):
    got = []

    @celery.task(name="reset")
    def reset(user, token: Annotated[str, Sensitive]):
        got.append(token)

    shop.cancel(job := shop.search(reset.delay(1, "hunter1").id)[0].id)
    shop.failed.retry(id=job, arguments={"token": "hunter2"})
    with shop.begin() as session:
        assert "hunter" not in dump(session.connection(), shop) + json.dumps(shop.arguments(job))
    shop.drain()
    assert got == ["hunter2"]


def test_a_changed_actor_keeps_its_message_id_and_its_pipeline(queue, broker):
    got = []
    split = dramatiq.actor(actor_name="split", max_retries=0, store_results=True)(lambda total, parts: total / parts)
    report = dramatiq.actor(actor_name="report")(lambda share: got.append(share))
    message = (split.message(6, 0) | report.message()).run().messages[0]
    queue.drain()
    queue.failed.retry(id=queue.search(message.message_id, state="failed")[0].id, arguments={"parts": 2})
    queue.drain().assert_all_done()
    assert (got, message.get_result()) == ([3], 3)


ORDER, OTHER = UUID("d4c1eb6f-60b6-46be-a98c-6dec5edf9171"), UUID(int=2)


@pytest.fixture
def as_app(shop, monkeypatch):
    module = ModuleType("task_shop")
    module.queue = shop
    monkeypatch.setitem(sys.modules, "task_shop", module)
    return "--app", "task_shop"


@pytest.mark.parametrize(
    ("annotation", "old", "typed", "new"),
    [
        (Decimal, Decimal("1.10"), "9.90", Decimal("9.90")),
        (Decimal, 1.1, "9.90", Decimal("9.90")),
        (None, Decimal("1.10"), "9.90", Decimal("9.90")),
        (None, {"ids": [ORDER]}, f'{{"ids": ["{OTHER}"]}}', {"ids": [OTHER]}),
        (date | None, None, "2026-01-31", date(2026, 1, 31)),
        (str, "01067", "10115", "10115"),
        (UUID, str(ORDER), str(OTHER), str(OTHER)),
        ("Undefined", 1, "2", 2),
        (None, "01067", "10115", "10115"),
        (int, "1", "2", 2),
    ],
)
def test_a_typed_value_has_the_type_that_the_task_expects(shop, celery, as_app, annotation, old, typed, new):
    got = []

    def bill(value):
        got.append(value)

    bill.__annotations__ = {"value": annotation} if annotation else {}
    shop.cancel(job := shop.search(celery.task(name="bill")(bill).delay(old).id)[0].id)
    if new == date(2026, 1, 31):
        assert "jobs show --arguments" in refused(2, "failed", "retry", str(job), "--set", "value=tomorrow", *as_app)
    done("failed", "retry", str(job), "--set", f"value={typed}", *as_app)
    shop.drain()
    assert repr(got) == repr([new])


@pytest.mark.parametrize("shop", ["plain"], indirect=True)
def test_an_actor_gets_the_json_form_of_its_annotation(shop, as_app, monkeypatch):
    monkeypatch.setattr(dramatiq.broker, "global_broker", SqlQueueBroker(shop))
    got = []

    @dramatiq.actor(actor_name="bill")
    def bill(code: str, day: date | None):
        got.append((code, day))

    shop.cancel(job := shop.search(bill.send("a", None).message_id)[0].id)
    done("failed", "retry", str(job), "--set", "code=5", "--set", "day=2026-01-31", *as_app)
    shop.drain()
    assert got == [("5", "2026-01-31")]


@pytest.mark.parametrize("is_taken_over", [False, True])
def test_a_string_stays_one_for_an_optional_parameter(shop, celery, as_app, is_taken_over):
    def ship(postcode=None): ...

    shop.cancel(job := shop.search(celery.task(name="ship")(ship).delay("01067").id)[0].id)
    if is_taken_over:
        shop.job(name="ship")(ship)
    done("failed", "retry", str(job), "--set", "postcode=10117", *as_app)
    assert shop.arguments(job) == {"postcode": "10117"}


@pytest.mark.every_database
def test_the_typed_arguments_of_a_task_are_shown_and_found_like_those_of_a_job(shop, celery):
    id = celery.task(name="bill")(lambda order, amount, day: None).delay(ORDER, Decimal("1.10"), date(2026, 1, 31)).id
    for _ in ("queued", "kept"):
        assert shop.search(id)[0].arguments == {"order": str(ORDER), "amount": "1.10", "day": "2026-01-31"}
        for text in (str(ORDER), f"order={str(ORDER).upper()}", "amount=1.10", "day=2026-01-31"):
            assert [job.task_id for job in shop.search(text)] == [id]
        assert shop.search("decimal") == shop.search(str(OTHER)) == []
        shop.drain()


@pytest.mark.parametrize("shop", ["plain"], indirect=True)
def test_the_id_of_a_chain_finds_the_link_that_holds_it_up(shop, celery, database):
    divide = celery.task(name="divide")(lambda number: 1 / number)
    result = chain(divide.s(0), divide.s()).delay()
    shop.drain()
    assert found(shop, result.id) == [("failed", result.parent.id)]
    assert done("jobs", "list", result.id, "--url", database.url).endswith("later task\n")


def test_a_default_counts_only_beyond_the_positional_arguments_of_a_sender_without_the_code(queue, make_app):
    attach(app := make_app(), queue)
    old, _ = (app.send_task("deliver", arguments).id for arguments in ([7], [7, 2]))
    app.task(name="deliver")(lambda order, version=1: None)
    app.finalize()
    assert found(queue, "version=1") == [("pending", old)]


def test_tasks_are_left_out_of_a_rerun_because_their_messages_are_not_kept(queue, shop, celery, monkeypatch):
    """F8: without its links, or the arguments inside its message, a task would do something else."""
    monkeypatch.setattr(dramatiq.broker, "global_broker", broker := SqlQueueBroker(shop))
    celery.task(name="task")(lambda number: None).delay(1)
    dramatiq.actor(lambda number: None, actor_name="actor", broker=broker).send(1)
    shop.drain().assert_all_done()
    for one in (shop, queue):  # with and without the code
        report = one.finished.rerun(state="done")
        assert (report.pushed, [*report.left_out.values()]) == ({}, ["it is a task of Celery or Dramatiq, whose message was not kept"] * 2)
