"""
The record of a kept job whose producer has encrypted all arguments, because it could not tell which are sensitive.
"""

from __future__ import annotations

import sys
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Annotated
from uuid import UUID

import pytest

from sqlqueue import Queue, Sensitive
from sqlqueue.testing import Clock
from tests.support.cli import done
from tests.support.encryption import dump, key

pytestmark = pytest.mark.any_database

OLD, NEW = key(1), key(2)
HIDDEN = "(sensitive)"
Secret = Annotated[str, Sensitive]


@pytest.fixture
def bare(queue, engine):
    with Queue(engine, encryption_keys=[OLD]) as bare:
        yield bare


@pytest.fixture
def app(queue, engine):
    with Queue(engine, encryption_keys=[NEW, OLD], keep=60) as app:

        @app.job(name="send", on_deadline="discard")
        def send(user, token: Secret = "") -> None: ...

        @app.job(name="any", on_deadline="discard")
        def anything(**values) -> None: ...

        yield app


@pytest.fixture
def kept(app, queue, observer):
    def arguments():
        with observer.connect() as connection:
            stored = dump(connection, queue)
        assert "s3cret" not in stored
        (record,) = app.finished.list()
        assert [other.arguments for other in queue.finished.list()] == [record.arguments]  # without the code and the keys
        return record.arguments

    return arguments


def push(producer, name, **arguments):
    with producer.begin() as session:
        producer.push_named(session, name, arguments, deadline=600)


def complete_by_hand(app):
    app.complete(*app.claim())


def discard(app):
    Clock(app).advance(601)
    app.drain()


@pytest.mark.parametrize("end", [Queue.drain, complete_by_hand, discard])
@pytest.mark.parametrize(
    ("name", "given", "shown"),
    [
        ("send", {"user": 7, "token": "s3cret"}, {"user": 7, "token": HIDDEN}),
        ("send", {"user": UUID(int=7)}, {"user": str(UUID(int=7))}),
        ("any", {"user": 7}, {"user": 7}),
    ],
)
def test_the_record_has_the_arguments_that_are_not_sensitive(app, bare, kept, end, name, given, shown):
    push(bare, name, **given)
    end(app)
    assert kept() == shown


def test_a_rotation_of_keys_changes_nothing(app, bare, kept, monkeypatch):
    push(bare, "send", user=7, token="s3cret")
    monkeypatch.setitem(sys.modules, "encrypting", SimpleNamespace(queue=app))
    done("reencrypt", "--app", "encrypting:queue")
    app.drain()
    assert kept() == {"user": 7, "token": HIDDEN}


def test_a_producer_with_older_code_hides_only_what_it_knows_to_be_sensitive(app, bare, kept):
    @bare.job(name="any")
    def older(token: Secret) -> None: ...

    push(bare, "any", user=7, token="s3cret")
    app.drain()
    assert kept() == {"user": 7, "token": HIDDEN}


def test_an_event_stays_hidden_that_only_its_publisher_marks(app, kept):
    @app.event("login")
    @dataclass
    class Login:
        password: Secret

    @app.subscribe("login", name="audit")
    def audit(event: PlainLogin) -> None: ...

    with app.begin() as session:
        app.publish(session, Login("s3cret"))
    app.drain()
    assert set(kept().values()) == {HIDDEN}


@dataclass
class PlainLogin:
    password: str


def test_a_process_without_the_key_still_ends_the_job(engine, bare, kept):
    with Queue(engine, keep=60) as keyless:
        keyless.job(name="send", on_deadline="discard")(lambda user, token: None)
        push(bare, "send", user=7, token="s3cret")
        discard(keyless)
    assert kept() == {"user": HIDDEN, "token": HIDDEN}
