"""
With keys, sensitive arguments are in no table as plain text, and reach their handlers whole.
"""

from __future__ import annotations

import base64
import hmac
import json
import logging
import re
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from types import ModuleType
from typing import Annotated, Any
from uuid import UUID

import pytest
import sqlalchemy as sa
from cryptography.fernet import Fernet
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from sqlalchemy.orm import Session
from starlette.testclient import TestClient

from sqlqueue import ArgumentError, Fail, NotConfigured, OptionError, Pushed, Queue, Sensitive, batch, chain
from sqlqueue.events import JobProcessing, JobReleased
from sqlqueue.testing import Clock
from sqlqueue.web import dashboard
from tests.support.cli import refused, run
from tests.support.encryption import dump, key
from tests.support.extras import hint_for
from tests.support.internals import own_database, sweep_keys, tables_of
from tests.support.rows import Trap, at_statement, before_each, holding, lock_of
from tests.support.workers import PATIENCE, change, failures, jobs, make_due, work_off

pytestmark = pytest.mark.sampled

once = pytest.mark.databases("sqlite")
OLD, NEW, OTHER = key(1), key(2), key(3)
Secret = Annotated[str, Sensitive]


@dataclass
class Login:
    user: str
    password: Secret


@dataclass
class PlainLogin:
    user: str
    password: str


class App:
    """One process of an application."""

    def __init__(self, engine, keys, got, **options):
        self.queue = queue = Queue(engine, encryption_keys=keys, **options)

        @queue.job(name="send")
        def send(user: int, token: Secret = "") -> None:
            got.append(token)

        @queue.job(name="mourn")
        def mourn(user: int, token: Secret = "") -> None:
            got.append(f"mourned {token}")

        @queue.job(name="fails", on_failure=mourn)
        def fails(user: int, token: Secret = "") -> None:
            raise Fail

        @queue.job(name="writes")
        def writes(session: Session, user: int, token: Secret) -> None:
            got.append(token)

        @queue.job(name="awaits")
        async def awaits(user: int, token: Secret) -> None:
            got.append(token)

        @queue.job(name="limited", limit=1, limit_key=lambda context: len(context.arguments["token"]))
        def limited(user: int, token: Secret) -> None:
            got.append(token)

        @queue.chunked(name="many")
        def many(tokens: list[Secret]) -> None:
            got.extend(tokens)

        @queue.job(name="public")
        def public(user: int) -> None:
            got.append(user)

        self.send, self.fails, self.writes, self.awaits, self.limited, self.many = send, fails, writes, awaits, limited, many
        self.public = public

    def push(self, *works):
        with self.queue.begin() as session:
            return [work.push(session) for work in works][-1]

    def push_everywhere(self):
        """Returns what the handlers will get. The schedule and one job wait for an hour, and another job has failed."""
        send = self.send.bind
        self.push(self.fails.bind(1, "s3cret-failed"), chain(self.fails.bind(1, "s3cret-first"), send(1, "s3cret-never")))
        self.queue.drain()
        self.push(
            chain(send(1, "s3cret-a"), send(1, "s3cret-link"), batch([send(1, "s3cret-member")], on_finish=send(1, "s3cret-inner"))),
            chain(batch([send(1, "s3cret-b")], on_success=send(1, "s3cret-callback")), send(1, "s3cret-after")),
            self.many.bind("s3cret-item"),
            self.send.options(delay=3000).bind(1, "s3cret-later"),
        )
        with self.queue.begin() as session:
            self.queue.schedules.set(session, "hourly", self.send.options(unique=True).bind(1, "s3cret-stored"), every=3600)
        names = ("a", "link", "member", "inner", "b", "callback", "after", "item", "later", "stored")
        return ["mourned s3cret-failed", "mourned s3cret-first", *(f"s3cret-{name}" for name in names)]

    def work_for_an_hour(self):
        self.queue.drain()
        Clock(self.queue).advance(3600)
        self.queue.drain()


@pytest.fixture
def got():
    return []


@pytest.fixture
def app(queue, engine, got):
    made = []

    def make(*keys, **options):
        made.append(App(engine, keys or None, got, **options))
        return made[-1]

    yield make
    for application in made:
        application.queue.close()


@pytest.fixture
def stored(queue, observer):
    def read():
        with observer.connect() as connection:
            return dump(connection, queue)

    return read


@pytest.fixture
def reencrypt(monkeypatch):
    def command(app, *options, code=0):
        monkeypatch.setitem(sys.modules, "encrypting", module := ModuleType("encrypting"))
        module.queue = app.queue
        result = run("reencrypt", "--app", "encrypting:queue", *options)
        assert result.exit_code == code, result.output
        assert not any(secret in result.output + result.stderr for secret in (OLD[:20], NEW[:20], "s3cret"))
        return json.loads(result.stdout) if options else result.stdout

    return command


def tamper(observer, queue, id):
    payload = next(row["payload"] for row in jobs(observer, queue) if row["id"] == id)
    changed = payload[:-30] + ("A" if payload[-30] != "A" else "B") + payload[-29:]
    change(observer, queue, {"payload": changed}, sa.column("id") == id)
    return changed


# --- what is stored


@pytest.mark.integration
def test_no_table_ever_holds_a_sensitive_value(app, got, stored):
    one = app(NEW, keep=86_400)
    expected = one.push_everywhere()
    one.push(one.writes.bind(1, "s3cret-writes"), one.awaits.bind(1, "s3cret-awaits"), one.limited.bind(1, "s3cret-limited"))
    replacing = one.send.options(unique="one", on_conflict="replace")
    one.push(replacing.bind(1, "s3cret-replaced"), replacing.bind(1, "s3cret-replacing"))
    with one.queue.begin() as session:
        one.queue.push_many(session, [one.send.bind(1, "s3cret-bulk"), one.send.bind(2, "s3cret-bulk")])
        one.queue.push_named(session, "send", {"user": 1, "token": "s3cret-named"})
    assert "s3cret" not in stored()
    one.queue.on(JobProcessing)(lambda event: got.append("leak") if "s3cret" in stored() else None)
    one.work_for_an_hour()
    names = ("writes", "awaits", "limited", "replacing", "bulk", "bulk", "named")
    assert sorted(got) == sorted([*expected, *(f"s3cret-{name}" for name in names)])
    assert "s3cret" not in stored()


@once
def test_a_declared_schedule_and_a_stored_one_from_before_push_encrypted_jobs(app, observer, got, stored):
    before, one = app(), app(NEW)
    with before.queue.begin() as session:
        before.queue.schedules.set(session, "stored", before.send.bind(1, "s3cret-stored"), every=365 * 86_400)
    one.queue.schedule("declared", one.send.bind(1, "s3cret-declared"), every=365 * 86_400)
    for name in ("stored", "declared"):
        one.queue.schedules.run(name)
    assert ["s3cret" in row["payload"] for row in jobs(observer, one.queue)] == [False, False]
    one.queue.drain()
    assert got == ["s3cret-stored", "s3cret-declared"]
    assert "s3cret-declared" not in stored()


@once
def test_the_failure_job_of_a_row_from_before_is_encrypted(app, observer):
    before, one = app(), app(NEW)
    before.push(before.fails.bind(1, "s3cret"))
    one.queue.fail(one.queue.claim()[0], "no")
    assert [(row["name"], "s3cret" in row["payload"]) for row in jobs(observer, one.queue)] == [("mourn", False)]


@once
@pytest.mark.parametrize("keys", [(OLD,), (NEW, OLD), (OTHER,)], ids=["same key", "rotated", "key missing"])
def test_an_argument_that_only_the_failure_job_marks_is_encrypted_beside_the_others(engine, queue, observer, got, keys):
    def deploy(*keys):
        made = Queue(engine, encryption_keys=keys)

        @made.job(name="alert")
        def alert(user: Annotated[Any, Sensitive], token: Secret) -> None:
            got.append((user, token))

        @made.job(name="late", on_failure=alert, deadline=60)
        def late(user, token: Secret) -> None: ...

        return made

    with deploy(OLD) as producer, deploy(*keys) as worker, deploy(NEW, OLD) as later:
        with producer.begin() as session:
            producer.push_named(session, "late", {"user": UUID(int=7), "token": "s3cret"})
        Clock(worker).advance(61)
        worker.claim()
        [row] = jobs(observer, queue)
        # Without the key the job still fails, and its arguments are passed on as they are.
        assert (row["name"], str(UUID(int=7)) in row["payload"], "s3cret" in row["payload"]) == ("alert", OLD not in keys, False)
        Clock(later).advance(120)
        later.drain()
    assert got == [(UUID(int=7), "s3cret")]


@once
def test_a_stored_schedule_pushes_an_argument_encrypted_that_was_marked_after_it_was_stored(app, engine, observer):
    one = app(NEW)
    with one.queue.begin() as session:
        one.queue.schedules.set(session, "stored", one.send.bind(4711, "s3cret"), every=365 * 86_400)
    with Queue(engine, encryption_keys=[NEW]) as later:

        @later.job(name="send")
        def send(user: Annotated[int, Sensitive], token: Secret) -> None: ...

        later.schedules.run("stored")
        assert json.loads(jobs(observer, later)[0]["payload"])["user"] == "(sensitive)"
        assert later.claim()[0].payload == {"user": 4711, "token": "s3cret"}


@once
def test_types_variadic_arguments_and_fields_come_back(app, got, stored):
    one = app(NEW)

    @one.queue.job(name="odd")
    def odd(login: Login, open, *rest: Annotated[Any, Sensitive], **more: Annotated[Any, Sensitive]):
        got.append((login, open, rest, more))

    login, more = Login("ann", "s3cret é"), {"by": {"s3cret": UUID(int=1)}}
    one.push(odd.bind(login, UUID(int=2), ("s3cret", 1), **more))
    assert ("s3cret" in stored(), str(UUID(int=2)) in stored()) == (False, True)
    one.queue.drain()
    assert got == [(login, UUID(int=2), (("s3cret", 1),), more)]


@once
def test_an_event_is_encrypted_although_the_class_of_its_subscriber_has_no_mark(app, got, stored):
    one = app(NEW)
    one.queue.event("login")(Login)

    @one.queue.subscribe("login", name="audit")
    def audit(event: PlainLogin) -> None:
        got.append(event)

    with one.queue.begin() as session:
        one.queue.publish(session, Login("ann", "s3cret"))
    assert "s3cret" not in stored()
    one.queue.drain()
    assert got == [PlainLogin("ann", "s3cret")]


@once
def test_a_producer_without_the_code_encrypts_all_arguments_and_its_duplicates_are_found(app, engine, got, stored):
    one = app(NEW)
    with Queue(engine, encryption_keys=[NEW]) as bare, bare.begin() as session:
        bare.push_named(session, "send", {"user": 1, "token": "s3cret"}, unique=True)
        bare.push_named(session, "public", {"user": 7}, unique=True)
    assert "s3cret" not in stored()
    assert not one.push(one.send.options(unique=True).bind(1, "s3cret")).created
    assert not one.push(one.public.options(unique=True).bind(7)).created
    one.queue.drain()
    assert got == ["s3cret", 7]


@once
def test_a_job_that_another_queue_has_bound_is_encrypted_by_the_one_that_pushes_it(app, engine, got, stored):
    plain, one = app(), app(NEW)
    job = plain.send.options(unique=True).bind(1, "s3cret")
    with Queue(engine, encryption_keys=[NEW]) as bare, bare.begin() as session:
        assert [side.push_many(session, [job]) for side in (bare, one.queue)] == [1, 0]
    assert ("s3cret" in stored(), job.key[-64:] in stored()) == (False, False)
    one.queue.drain()
    assert got == ["s3cret"]


@pytest.mark.integration
def test_encrypted_rows_are_copied_without_a_key(fresh_database, tmp_path, got):
    source, target = f"sqlite:///{tmp_path}/old.db", fresh_database.url
    for url in (source, target):
        assert run("migrate", "--url", url).exit_code == 0
    old, new = App(source, [NEW], got), App(target, [NEW], got)
    with old.queue, new.queue:
        expected = old.push_everywhere()
        id = old.push(old.send.options(unique=True).bind(2, "s3cret-unique")).id
        assert run("copy", source, target).exit_code == 0
        assert new.push(new.send.options(unique=True).bind(2, "s3cret-unique")) == Pushed(id, created=False)
        with own_database(new.queue).engine.connect() as connection:
            assert "s3cret" not in dump(connection, new.queue)
        new.work_for_an_hour()
    assert sorted(got) == sorted([*expected, "s3cret-unique"])


@once
def test_other_jobs_are_stored_as_without_keys(app, observer):
    plain, one = app(), app(NEW)
    one.push(one.public.options(unique=True).bind(7))
    bound = plain.public.options(unique=True).bind(7)
    assert [(row["payload"], row["unique_key"]) for row in jobs(observer, one.queue)] == [(bound.payload, bound.key)]


@once
def test_the_stored_format_is_the_one_in_the_manual(app, observer):
    def derive(purpose, length=32):
        return HKDF(SHA256(), length, salt=None, info=b"sqlqueue " + purpose).derive(base64.urlsafe_b64decode(NEW))

    one, job = app(NEW), app().send.options(unique=True)
    one.push(one.send.options(unique=True).bind(7, "s3cret"))
    [row] = jobs(observer, one.queue)
    payload = json.loads(row["payload"])
    id, token = payload.pop("$sqlqueue")["encrypted"].split(":")
    assert (payload, id) == ({"user": 7, "token": "(sensitive)"}, derive(b"id", 8).hex())
    assert Fernet(base64.urlsafe_b64encode(derive(b"arguments"))).decrypt(token) == b'{"token":"s3cret"}'
    assert row["unique_key"] == f"unique-hmac:{id}:{hmac.new(derive(b'unique'), job.bind(7, 's3cret').key.encode(), 'sha256').hexdigest()}"


@once
def test_max_payload_counts_the_plain_text(app, got):
    one = app(NEW, max_payload=40)
    with one.queue.begin() as session:
        one.queue.schedules.set(session, "stored", one.send.bind(1, "s3cret"), every=365 * 86_400)
        with pytest.raises(ArgumentError, match="max_payload"):
            one.send.push(session, 1, "x" * 40)
        with pytest.raises(ArgumentError, match="max_payload"):
            one.queue.push_named(session, "send", {"user": 1, "token": "x" * 40})
    one.queue.schedules.run("stored")
    one.queue.drain()
    assert got == ["s3cret"]


@once
def test_operators_search_list_and_retry_without_a_key(app, database, got):
    one, keyless = app(NEW), app()
    id = one.push(one.send.bind(77, "s3cret")).id
    assert keyless.queue.arguments(id) == {"user": 77, "token": "(sensitive)"}
    keyless.queue.cancel(id)
    client = TestClient(dashboard(keyless.queue, authorize=lambda request: "ann", read_only=True))
    assert [f"/jobs/{id}" in client.get(f"/jobs?q={text}").text for text in ("user=77", "user=78", "s3cret")] == [True, False, False]
    assert "gAAAA" not in client.get(f"/jobs/{id}").text
    assert "user, token" in run("failed", "show", str(id), "--url", database.url).stdout
    assert run("failed", "retry", str(id), "--url", database.url).exit_code == 0
    one.queue.drain()
    assert got == ["s3cret"]


@once
def test_the_testing_kit_sees_the_values(app, got):
    one = app(NEW)
    with one.queue.fake() as pushes:
        one.send.push(None, 1, "s3cret")
    assert [dict(job.arguments) for job in pushes] == [{"user": 1, "token": "s3cret"}]
    with one.queue.inline():
        one.push(one.send.options(unique=True).bind(1, "s3cret"))
    assert got == ["s3cret"]


# --- keys that are malformed or missing, and tampered values


@pytest.mark.parametrize(
    "keys", [NEW, [], [NEW[:-2]], [NEW + "A"], ["*" + NEW[1:]], [OLD, "é" + NEW[1:]], [None], [b"\xff" * 44], [NEW, NEW], {NEW}, [""]]
)
def test_a_malformed_key_is_refused_at_once_and_not_printed(keys):
    with pytest.raises(OptionError, match=r"^encryption_keys") as raised:
        Queue(encryption_keys=keys)
    assert NEW[2:20] not in "".join(traceback.format_exception(raised.value))


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        (f"{NEW},".split(","), r"\[1\] is empty"),
        ([f"{NEW},{OLD}"], r"\[0\] has a comma"),
        (["ab" * 32], r"\[0\] has 64 characters"),
        (f"['{NEW}']".split(","), r"\[0\] has a character that base64 does not use"),
        ([None], r"\[0\] is of type NoneType"),
    ],
)
def test_the_refusal_of_a_key_names_the_cause(keys, cause):
    with pytest.raises(OptionError, match=cause) as raised:
        Queue(encryption_keys=keys)
    assert not any(part in str(raised.value) for part in (NEW[2:10], "abab"))


@once
@pytest.mark.parametrize("written", ['"{}"', "'{}'", "b'{}'", ' "{}"\n', '"{}', '{}"', "{}"])
@pytest.mark.parametrize("encode", [base64.urlsafe_b64encode, base64.b64encode])
def test_a_key_in_quotes_or_in_standard_base64_is_the_same_key(app, got, written, encode):
    secret = b"\x6f\xff\xfe\xfb" * 8  # in base64 it starts with b, and has both of the characters that differ
    sloppy, clean = app(written.format(encode(secret).decode())), app(base64.urlsafe_b64encode(secret))
    sloppy.push(sloppy.send.bind(1, "s3cret"))
    clean.queue.drain()
    assert got == ["s3cret"]


@once
def test_keys_may_be_bytes_unpadded_or_given_later(app, engine, got):
    one, later = app(NEW.encode(), OLD.rstrip("=") + "\n"), app()
    later.queue.configure(engine, encryption_keys=[NEW])
    later.queue.configure(engine)
    one.push(one.send.bind(1, "s3cret"))
    later.queue.drain()
    assert got == ["s3cret"]


def test_keys_name_the_missing_extra(monkeypatch):
    monkeypatch.setitem(sys.modules, "cryptography.hazmat.primitives.hashes", None)
    with pytest.raises(NotConfigured, match=re.escape(hint_for("encryption"))):
        Queue(encryption_keys=[NEW])


@pytest.mark.parametrize("keys", [(), (OTHER,)])
def test_a_worker_without_the_key_uses_no_attempt_and_says_so(app, observer, got, caplog, keys):
    one, lacking = app(NEW), app(*keys)
    for job in (one.send, one.writes, one.awaits, one.limited):
        one.push(job.options(max_attempts=1).bind(1, "s3cret"))
    one.push(one.many.options(max_attempts=1).bind("s3cret"), lacking.many.bind("readable"))
    with caplog.at_level(logging.ERROR):
        lacking.queue.drain()
    assert got == ["readable"]
    assert caplog.text.count("which is not in encryption_keys") >= 5
    assert [row["attempts"] for row in jobs(observer, one.queue)] == [0] * 5
    make_due(observer, one.queue)
    one.queue.drain()
    assert got == ["readable", *["s3cret"] * 5]


@once
def test_the_pause_for_a_missing_key_grows_and_never_ends_the_job(app, observer):
    one, lacking, pauses = app(NEW), app(OLD), []
    id = one.push(one.send.options(max_attempts=1).bind(1, "s3cret")).id
    lacking.queue.on(JobReleased)(lambda event: pauses.append(event.delay))
    for _ in range(15):
        make_due(observer, one.queue)
        lacking.queue.drain()
    assert pauses[0] < 2 < pauses[3] < 30 < pauses[-1] <= 75
    assert (one.queue.get(id).attempts, one.queue.get(id).headers) == (0, {})


@once
def test_items_of_an_order_key_wait_behind_one_whose_key_is_missing(app, observer, got):
    one, lacking = app(NEW, OLD), app(OLD)
    one.push(*(side.many.options(ordered_by="k").bind(item) for side, item in ((lacking, "a"), (one, "b"), (lacking, "c"))))
    lacking.queue.drain()
    assert got == ["a"]
    make_due(observer, one.queue)
    one.queue.drain()
    assert got == ["a", "b", "c"]


@once
def test_a_unique_schedule_waits_for_a_worker_with_its_key(app, got):
    one, lacking = app(NEW), app()
    with one.queue.begin() as session:
        one.queue.schedules.set(session, "stored", one.send.options(unique=True).bind(1, "s3cret"), every=3600)
    lacking.work_for_an_hour()
    assert "encryption key" in one.queue.schedules.list()[0].error
    Clock(one.queue).advance(120)
    one.queue.drain()
    assert got == ["s3cret"]


def test_a_tampered_value_fails_only_its_own_job(app, observer, got):
    one = app(NEW)
    ids = [one.push(work).id for work in (one.fails.bind(1, "s3cret"), one.many.bind("a"), one.many.bind("b"), one.many.bind("c"))]
    payloads = [tamper(observer, one.queue, ids[0]), tamper(observer, one.queue, ids[2])]
    work_off(one.queue)
    assert got == ["a", "c"]
    assert [(row["reason"], row["payload"]) for row in failures(observer, one.queue)] == [("damaged", payload) for payload in payloads]


@once
@pytest.mark.parametrize("entry", [None, 7, "", "é", "0" * 16, {"a": 1}])
def test_an_entry_of_another_shape_counts_as_tampered(app, observer, got, entry):
    one = app(NEW)
    one.push(one.send.bind(1, "s3cret"))
    change(observer, one.queue, {"payload": json.dumps({"user": 1, "token": "(sensitive)", "$sqlqueue": {"encrypted": entry}})})
    one.queue.drain()
    assert (got, [row["reason"] for row in failures(observer, one.queue)]) == ([], ["damaged"])


@once
def test_a_claim_by_hand_gets_plain_text_or_passes_over_the_job(app, observer):
    one, other = app(NEW), app(OTHER)
    waiting, tampered = other.push(other.send.bind(1, "a")).id, one.push(one.send.bind(2, "b")).id
    one.push(one.send.bind(3, "c"))
    tamper(observer, one.queue, tampered)
    assert [delivery.payload for delivery in one.queue.claim(wait=PATIENCE)] == [{"user": 3, "token": "c"}]
    assert (one.queue.get(waiting).attempts, one.queue.failed.get(tampered).reason) == (0, "damaged")


# --- unique keys


def test_duplicates_are_found_across_the_start_of_encryption_and_rotations(app, got, stored):
    def push(side, token):
        return side.push(side.send.options(unique=True).bind(1, token))

    plain, first, adding, rotated = app(), app(OLD), app(OLD, NEW), app(NEW, OLD)
    for token, producer, others in (("a", plain, (first, rotated)), ("b", first, (adding, rotated)), ("c", rotated, (adding, app(NEW)))):
        id = push(producer, token).id
        assert [push(other, token) for other in others] == [Pushed(id, created=False)] * 2
    digests = [plain.send.options(unique=True).bind(1, token).key[-64:] for token in "abc"]
    assert [digest in stored() for digest in digests] == [True, False, False]
    with adding.queue.begin() as session:
        assert adding.queue.push_many(session, [adding.send.options(unique=True).bind(1, token) for token in "abcdd"]) == 1
    rotated.queue.drain()
    assert got == list("abcd")
    assert [push(side, "d").created for side in (rotated, adding)] == [True, False]


def test_a_replacement_and_unique_for_hold_across_a_rotation(app, observer, got):
    first, rotated = app(OLD), app(NEW, OLD)
    id = first.push(first.send.options(unique=True, unique_for=600, delay=60).bind(1, "a")).id
    assert rotated.push(rotated.send.options(unique=True, on_conflict="replace").bind(1, "a")) == Pushed(id, created=False)
    app(NEW).queue.drain()
    assert got == ["a"]
    assert not rotated.push(rotated.send.options(unique=True).bind(1, "a")).created


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("keys", [(OLD,), (OLD, NEW)])
def test_a_duplicate_is_found_in_an_open_transaction_with_another_first_key(app, engine, keys):
    first, rotated, is_locking = app(*keys), app(NEW, OLD), threading.Event()
    with ThreadPoolExecutor(1) as pool, Session(engine) as session:
        id = first.send.options(unique=True).push(session, 1, "a").id
        with before_each(engine, "INSERT", lambda connection: is_locking.set()):  # its reads are over by then
            second = pool.submit(rotated.push, rotated.send.options(unique=True).bind(1, "a"))
            assert is_locking.wait(PATIENCE)
        session.commit()
        assert second.result(PATIENCE) == Pushed(id, created=False)


@pytest.fixture
def by_name(engine):
    """Pushes in a process that has the keys and no code."""
    with Queue(engine, encryption_keys=[NEW, OLD]) as bare:
        yield lambda session, name="public", **arguments: bare.push_named(session, name, {"user": 7, **arguments}, unique=True)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("name", ["public", "send"])
@pytest.mark.parametrize("order", [1, -1], ids=["code first", "name first"])
def test_overlapping_pushes_with_and_without_the_code_make_one_job(app, engine, by_name, name, order):
    job, is_locking = getattr(app(OLD, NEW), name).options(unique=True), threading.Event()
    first, second = [lambda session: job.push(session, 7), lambda session: by_name(session, name)][::order]

    def push_second():
        with Session(engine) as session, session.begin():
            return second(session)

    with ThreadPoolExecutor(1) as pool, Session(engine) as session:
        id = first(session).id
        with before_each(engine, "INSERT", lambda connection: is_locking.set()):
            pushed = pool.submit(push_second)
            assert is_locking.wait(PATIENCE)
        session.commit()
        assert pushed.result(PATIENCE) == Pushed(id, created=False)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_push_by_name_makes_no_duplicate_of_a_job_that_is_newer_than_its_snapshot(app, engine, observer, by_name):
    one = app(NEW)
    with Session(engine.execution_options(isolation_level="REPEATABLE READ")) as session:
        session.execute(sa.text("SELECT count(*) FROM sqlqueue_keys"))
        one.push(one.public.options(unique=True).bind(7))
        sweep_keys(one.queue)
        with suppress(sa.exc.OperationalError):  # PostgreSQL reports a serialization failure, as for any such duplicate
            by_name(session)
            session.commit()
    assert len(jobs(observer, one.queue)) == 1


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("name", ["public", "send", "by name"])
def test_duplicates_of_a_committed_job_do_not_wait_for_each_other(app, engine, by_name, name):
    push = by_name if name == "by name" else partial(getattr(app(NEW, OLD), name).options(unique=True).push, user=7)
    with ThreadPoolExecutor(1) as pool, Session(engine) as second, Session(engine) as first:
        id = push(first).id
        first.commit()
        assert [push(first), pool.submit(push, second).result(PATIENCE)] == [Pushed(id, created=False)] * 2


@pytest.mark.databases("mysql", "mariadb")
@pytest.mark.parametrize("name", ["public", "send", "by name"])
def test_pushes_that_meet_at_an_unused_spelling_do_not_deadlock(app, engine, observer, by_name, name):
    one = app(NEW, OLD)
    push = by_name if name == "by name" else partial(getattr(one, name).options(unique=True).push, user=7)
    with Session(engine) as session, session.begin():
        push(session)
    one.queue.drain()
    # Two that each had a shared lock on its row, and went on to change it, would be a deadlock.
    shared, keys = [], tables_of(one.queue).keys

    def try_to_share(connection):
        with observer.begin() as other:
            shared.append(other.scalar(sa.select(keys.c.key).where(keys.c.key == unused).with_for_update(read=True, skip_locked=True)))

    with observer.connect() as connection:
        unused = connection.scalar(sa.select(sa.func.min(keys.c.key)))
    with Session(engine) as session, before_each(engine, "UPDATE sqlqueue_keys", try_to_share):
        assert push(session).created
    assert set(shared) == {None}


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_duplicate_is_found_that_was_pushed_by_name_after_the_job_that_was_seen_had_ended(app, engine, by_name):
    one, later = app(NEW), []
    job = one.public.options(unique=True)
    id = one.push(job.bind(7)).id

    def overtake(connection):
        with Session(engine) as other, other.begin():
            one.queue.delete(other, id)
        with Session(engine) as other, other.begin():
            later.append(by_name(other).id)

    # The first statement sees the first job. The second would find it again or lock its key.
    with Session(engine) as session, at_statement(engine, Trap(overtake, at=2), "sqlqueue_keys"):
        assert job.push(session, 7) == Pushed(later[0], created=False)


@pytest.mark.databases("postgresql")
def test_a_push_that_waits_for_an_unused_spelling_has_taken_no_other(app, engine, observer):
    one = app(NEW)
    job, keys, taken = one.public.options(unique=True).bind(7), tables_of(one.queue).keys, []
    one.push(job)
    one.queue.drain()

    def take_the_other(connection):  # as a push would that has the unused one
        with observer.connect().execution_options(isolation_level="READ COMMITTED") as other:
            other.exec_driver_sql("SET LOCAL lock_timeout = '10ms'")
            taken.append(other.execute(sa.insert(keys).values(key=job.key)))

    with Session(engine) as session, before_each(engine, "FOR UPDATE", take_the_other):
        assert job.push(session).created
    assert taken


@once
def test_a_job_that_was_pushed_by_name_with_a_default_value_is_found(app, engine, by_name):
    with Session(engine) as session, session.begin():
        id = by_name(session, "send", token="").id
    one = app(NEW)
    assert one.push(one.send.options(unique=True).bind(7, "")) == Pushed(id, created=False)


# --- reencrypt


@pytest.mark.integration
@pytest.mark.parametrize("keys", [(), (OLD,)])
def test_after_reencrypt_all_runs_with_the_new_key_alone(app, reencrypt, got, stored, keys):
    expected = app(*keys).push_everywhere()
    report = reencrypt(app(NEW, OLD), "--json")
    assert (report["rewritten"], report["busy"], [use["can_go"] for use in report["old_keys"]]) == (8, 0, [True])
    assert "s3cret" not in stored()
    assert "rewrote 0 rows" in reencrypt(app(NEW, OLD))
    new = app(NEW)
    new.queue.failed.retry(name="fails")
    new.work_for_an_hour()
    assert sorted(got) == sorted(expected + expected[:2])


def test_an_old_key_is_needed_while_a_unique_key_is_held(app, reencrypt):
    plain, first, rotated = app(), app(OLD), app(NEW, OLD)
    plain.push(plain.send.options(unique=True).bind(1, "before"))
    first.push(first.send.options(unique=True).bind(1, "a"), first.send.options(unique=True, unique_for=600).bind(1, "b"))
    rotated.push(rotated.send.options(unique=True, delay=9000).bind(1, "c"))
    output = reencrypt(rotated, code=1)
    assert ("still needed by 0 rows and 2 unique keys" in output, "1 unique key from before encryption" in output) == (True, True)
    rotated.queue.drain()
    assert "still needed by 0 rows and 1 unique key" in reencrypt(rotated, code=1)
    Clock(rotated.queue).advance(601)
    assert reencrypt(rotated).endswith("can be removed\n")


@once
@pytest.mark.parametrize("keys", [(), (OLD,)])
def test_a_failed_job_gets_the_new_spelling_of_its_unique_key(app, reencrypt, keys):
    first, new = app(*keys), app(NEW)
    first.queue.cancel(id := first.push(first.send.options(unique=True).bind(1, "a")).id)
    assert reencrypt(app(NEW, OLD)).endswith("can be removed\n")
    new.queue.failed.retry(id=id)
    assert new.queue.failed.count() == 0
    assert new.push(new.send.options(unique=True).bind(1, "a")) == Pushed(id, created=False)
    assert reencrypt(new, "--json")["plain_unique_keys"] == 0


def test_reencrypt_leaves_running_and_locked_rows_and_counts_them(app, engine, reencrypt):
    first, rotated = app(OLD), app(NEW, OLD)
    ids = [first.push(first.send.bind(1, "s3cret")).id for _ in range(3)]
    [running] = first.queue.claim()
    table = first.queue.metadata.tables["sqlqueue_jobs"]
    busy = 1 if engine.dialect.name == "sqlite" else 2
    with holding(engine, *[lock_of(table, table.c.id == ids[1])] * (busy - 1)):
        report = reencrypt(rotated, "--json", code=1)
    assert (report["rewritten"], report["busy"], report["old_keys"][0]["rows"]) == (3 - busy, busy, busy)
    first.queue.complete(running)
    assert reencrypt(rotated).endswith("can be removed\n")


@once
def test_reencrypt_fails_while_a_running_job_stays_in_plain_text(app, reencrypt):
    plain = app()
    plain.push(plain.send.bind(1, "s3cret"))
    [running] = plain.queue.claim()
    assert "skipped 1 row" in reencrypt(app(NEW), code=1)
    plain.queue.complete(running)
    reencrypt(app(NEW))


def test_reencrypt_does_not_overwrite_a_replacement(app, reencrypt, got, monkeypatch):
    first, rotated = app(OLD), app(NEW, OLD)
    first.push(first.send.options(unique="k").bind(1, "stale"))
    write = own_database(rotated.queue).write

    def replace_first(operation):
        monkeypatch.undo()
        first.push(first.send.options(unique="k", on_conflict="replace").bind(1, "fresh"))
        return write(operation)

    monkeypatch.setattr(own_database(rotated.queue), "write", replace_first)
    assert reencrypt(rotated).endswith("can be removed\n")
    app(NEW).queue.drain()
    assert got == ["fresh"]


def test_a_job_that_keeps_moving_out_of_the_way_is_still_counted(app, reencrypt):
    first, rotated = app(OLD), app(NEW, OLD)
    id = first.push(first.send.bind(1, "s3cret")).id

    def dodge(connection, cursor, statement, *rest):
        if "sqlqueue_jobs" in statement and "failed_jobs" not in statement:
            first.queue.cancel(id)
        elif "failed_jobs" in statement and "sqlqueue_jobs" not in statement:
            first.queue.failed.retry(id=id)

    own_database(rotated.queue).refuse_old_tables()  # now, as SQLite would let no job move during that read
    sa.event.listen(own_database(rotated.queue).engine, "before_cursor_execute", dodge)
    assert "is still needed by 1 row" in reencrypt(rotated, code=1)


@once
def test_reencrypt_names_what_it_cannot_read_and_goes_on(app, engine, observer, reencrypt):
    first, other, rotated = app(OLD), app(OTHER), app(NEW, OLD)
    tamper(observer, first.queue, first.push(first.send.bind(1, "s3cret")).id)
    other.push(other.send.bind(1, "s3cret"))
    change(observer, first.queue, {"payload": "[", "chain": "{"}, sa.column("id") == first.push(first.send.bind(1)).id)
    with Queue(engine) as bare, bare.begin() as session:
        bare.push_named(session, "stranger", {"a": 1})
        first.queue.push_many(session, [first.send.bind(number, "s3cret") for number in range(250)])
    lines = reencrypt(rotated, code=1).splitlines()
    assert lines[0].startswith("rewrote 250 rows")
    assert lines[1] == "sqlqueue_jobs 1: its encrypted arguments were changed after they were stored"
    assert lines[2].startswith("sqlqueue_jobs 2: its arguments need the encryption key")
    assert lines[3].endswith("does not define: stranger")
    assert lines[4].endswith("is still needed by 1 row and 0 unique keys")


@once
def test_reencrypt_needs_an_application_with_keys(app, database, monkeypatch):
    assert refused(2, "reencrypt", "--url", database.url).startswith("no application")
    monkeypatch.setitem(sys.modules, "encrypting", module := ModuleType("encrypting"))
    module.queue = app().queue
    assert refused(2, "reencrypt", "--app", "encrypting:queue").endswith("has no encryption_keys")
