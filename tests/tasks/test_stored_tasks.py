"""
What is stored of a task: its secrets, its format, and what a native job makes of it.
"""

from __future__ import annotations

import json
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import wraps
from typing import Annotated
from uuid import UUID

import dramatiq
import pytest
from celery import Task, chain, chord, group
from celery.exceptions import TaskError

from sqlqueue import Queue, Sensitive
from sqlqueue.celery import attach, take_over
from sqlqueue.testing import Clock
from tests.support.encryption import dump, key
from tests.support.internals import reencrypt_all, tables_of
from tests.support.workers import change, jobs

pytestmark = pytest.mark.any_database

SECRET = "hunter2-hunter2"


def drain_without_leaks(queue, observer):
    """Searches all tables, and all that people are shown, after each run."""
    for _ in range(50):
        with observer.connect() as connection:
            assert SECRET not in dump(connection, queue)
        if not queue.drain(limit=1) and not queue.find():
            return
        Clock(queue).advance(30)
    raise AssertionError("jobs are left")


@pytest.fixture
def queue(queue, engine):
    with Queue(engine, metadata=queue.metadata, encryption_keys=[key(1)], keep=3600) as encrypting:
        yield encrypting


def test_a_sensitive_argument_of_a_celery_task_is_in_no_plain_column(app, queue, observer, make_app, engine):
    seen = []
    queue.route("mail", sensitive=("body",))
    first = app.task(name="first")(lambda: "ann")

    @app.task(name="mail", autoretry_for=(ValueError,), max_retries=1, default_retry_delay=0)
    def mail(to, body):
        seen.append(body)
        raise ValueError(body)

    @app.task(name="annotated")
    def annotated(token: Annotated[str, Sensitive]):
        seen.append(token)

    id = mail.delay("ann", body=SECRET) and queue.find()[0].id
    assert queue.arguments(id) == {"to": "ann", "body": "(sensitive)"}
    annotated.delay(SECRET)
    mail.starmap([("ann", SECRET)]).delay()
    chain(first.s(), annotated.si(SECRET)).delay()
    first.apply_async(link_error=annotated.si(SECRET))
    app.tasks["celery.chord_unlock"].delay("group", annotated.si(SECRET), result=[])
    chord(group([first.s()]), annotated.si(SECRET)).delay()
    mail.apply_async(("ann", SECRET), expires=0)
    with Queue(engine, encryption_keys=[key(1)]) as elsewhere:
        attach(sender := make_app(), elsewhere)
        sender.send_task("annotated", (SECRET,))

    drain_without_leaks(queue, observer)
    assert seen == [SECRET] * 8


def test_a_wrapper_that_shifts_the_arguments_does_not_reveal_a_sensitive_one(app, broker, queue, observer):
    seen = []

    def charge(db, user, card: Annotated[str, Sensitive]):
        seen.append(card)

    class WithDatabase(Task):
        def __call__(self, *args):
            return self.run("db", *args)

    app.task(name="task", base=WithDatabase, typing=False)(charge).delay(7, SECRET)
    dramatiq.actor(wraps(charge)(lambda *args: charge("db", *args))).send(7, SECRET)
    drain_without_leaks(queue, observer)
    assert seen == [SECRET] * 2


def test_a_sensitive_argument_of_an_actor_is_in_no_plain_column(broker, queue, observer):
    seen = []
    queue.route("mail", sensitive=("body",))
    first = dramatiq.actor(lambda: "ann", actor_name="first")
    alert = dramatiq.actor(lambda message, about: seen.append(message["args"][0]), actor_name="alert")

    @dramatiq.actor(max_retries=1, min_backoff=1)
    def mail(body, to):
        raise ValueError(body)

    (first.message() | mail.message_with_options(args=(SECRET,), on_failure=alert)).run()
    drain_without_leaks(queue, observer)
    assert seen == [SECRET] * 2


def test_without_keys_a_sensitive_argument_is_not_shown_and_is_encrypted_later(queue, engine, observer, make_app):
    with Queue(engine) as plain:
        attach(app := make_app(), plain)
        plain.route("mail", sensitive=("body",))
        app.send_task("mail", (SECRET, "more"))
        mail, first = app.task(name="mail")(lambda body, *rest: None), app.task(name="first")(lambda: None)
        mail.map([SECRET]).delay()
        chain(first.s(), mail.si(SECRET)).delay()
        assert SECRET not in str([plain.arguments(job.id) for job in plain.find()])

        for keys in ([key(1)], [key(2), key(1)]):
            plain.configure(engine, encryption_keys=keys)
            reencrypt_all(plain)
        with observer.connect() as connection:
            assert SECRET not in dump(connection, plain)
        plain.cancel(plain.find()[0].id)
        assert plain.drain().counts == {"done": 3}  # the notice too


def test_version_1_of_the_stored_form_still_runs(app, broker, queue, observer):
    seen = []
    app.task(name="task", bind=True)(lambda self, a, b: seen.append((self.request.id, a, b)))
    dramatiq.actor(lambda a, b: seen.append((a, b)), actor_name="actor")
    headers = {"task": "task", "id": "one", "retries": 0}
    fields = {"queue_name": "default", "actor_name": "actor", "options": {}, "message_id": "two", "message_timestamp": 1}
    messages = {
        "task": ("celery", {"content_type": "application/json", "encoding": "utf-8", "embed": {}, "headers": headers, "properties": {}}),
        "actor": ("dramatiq", {"fields": fields, "max_age": None}),
    }
    for version in (1, 2):
        for name, (library, message) in messages.items():
            entry = {"library": library, "links": False, "awaited": False, "version": version, "positional": ["a"]}
            payload = json.dumps({"$sqlqueue": {"task": entry}, "a": 1, "b": 2, "$message": message}, separators=(",", ":"))
            with queue.begin() as session:
                id = queue.push_named(session, name, {}, max_attempts=1).id
            change(observer, queue, {"payload": payload}, tables_of(queue).jobs.c.id == id)
    queue.drain()
    assert seen == [("one", 1, 2), (1, 2)]
    assert ["needs a newer version" in job.error_message for job in queue.failed.list()] == [True, True]


@pytest.mark.parametrize("how", ["name", "alias", "registered first"])
def test_a_native_job_takes_over_the_messages_of_a_task(app, queue, engine, how):
    seen = []
    values = (datetime(2026, 1, 2, tzinfo=UTC), date(2026, 1, 2), [Decimal("1.10")])

    def native(when: datetime, day: date, amounts: list[Decimal], *, id: UUID, blob: bytes):
        seen.append((when, day, amounts, id, blob))

    if how == "registered first":
        queue.job(name="old")(native)
    app.task(name="old")(lambda a, b, c, id, blob: 1 / 0).delay(*values, id=UUID(int=7), blob=b"\xff")
    if how != "registered first":
        queue.job(**({"name": "old"} if how == "name" else {"name": "new", "aliases": ["old"]}))(native)
    queue.drain().assert_all_done()
    assert seen == [(*values, UUID(int=7), b"\xff")]


def test_a_native_job_fails_visibly_for_a_message_with_links(app, broker, queue):
    task, actor = app.task(name="task")(lambda: None), dramatiq.actor(lambda: None, actor_name="actor")
    result = chain(task.si(), task.si()).delay()
    (actor.message() | actor.message()).run()
    for name in ("task", "actor"):
        queue.job(name=name, backoff=lambda attempt: 0)(lambda: None)
    queue.drain()
    assert ["has links, callbacks or a chord" in job.error_message for job in queue.failed.list()] == [True, True]
    assert type(result.result) is TaskError


def test_messages_are_taken_over_from_celerys_old_broker(make_app, queue, observer):
    settings = {"broker_url": "memory://", "task_routes": {"add": {"queue": "taken.over"}}, "task_default_queue": "taken"}
    old, app = make_app(**settings), make_app(**settings)
    ids = [old.send_task("add", (1, 2), link=old.signature("add", (4,))).id, old.send_task("add", (5, 5), countdown=60).id]
    attach(app, queue)
    app.task(name="add")(lambda a, b: a + b)

    assert [take_over(app, "memory://") for _ in range(2)] == [2, 0]
    assert [row["queue"] for row in jobs(observer, queue)] == ["taken.over"] * 2
    assert queue.drain().counts == {"done": 2}
    Clock(queue).advance(61)
    queue.drain()
    assert [app.AsyncResult(id).result for id in ids] == [3, 10]
