"""
The retry of a failed job with other arguments, in the library and on the command line.
"""

from __future__ import annotations

import sys
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from types import ModuleType
from typing import Annotated
from uuid import UUID

import pytest

from sqlqueue import ArgumentError, Fail, JobContext, NotConfigured, OptionError, Queue, Sensitive, UnknownJob, batch, chain
from tests.support.cli import directory, done, refused, run  # noqa: F401  # a fixture
from tests.support.encryption import dump, key
from tests.support.steps import failing, send

pytestmark = [pytest.mark.any_database, pytest.mark.usefixtures("directory")]
ONE, TWO = UUID(int=1), UUID(int=2)


@dataclass
class Address:
    city: str


@pytest.fixture
def shop(queue, database, monkeypatch, directory):  # noqa: F811
    with Queue(database.url, encryption_keys=[key(1)], max_payload=1000) as shop:
        module = ModuleType("changed_shop")
        module.queue = shop
        monkeypatch.setitem(sys.modules, "changed_shop", module)
        monkeypatch.setenv("SQLQUEUE_APP", "changed_shop:queue")
        yield shop


def fail_once(shop, function, *args, push=None, **kwargs):
    """Register a function, and put a call of it into the failed table. Returns its id."""
    job = shop.job(name="job")(function)
    id = job.options(**push or {}).enqueue_now(*args, **kwargs).id
    shop.cancel(id)
    return id


def retry(id, *options):
    return "failed", "retry", "--id", str(id), *options


def everything(shop):
    with shop.begin() as session:
        return dump(session.connection(), shop)


@pytest.mark.every_database
def test_the_job_keeps_its_id_its_steps_its_signal_its_chain_and_its_batch(shop):
    calls = []

    @shop.job(name="split")
    def split(context: JobContext, order: int, parts: int) -> None:
        context.step("reserve", calls.append, "reserve")
        paid = context.wait_for("paid")
        if not parts:
            raise Fail("no parts")
        calls.append((context.id, order, parts, paid))

    note = shop.job(name="note")(lambda text: calls.append(text))
    with shop.begin() as session:
        batch([chain(split.bind(7, 0), note.bind("next"))], on_success=note.bind("success")).push(session)
    send(shop, "paid", 99)
    shop.drain()
    (failed,) = shop.failed.list()
    assert shop.failed.retry(id=failed.id, arguments={"parts": 2}) == 1
    shop.drain().assert_all_done()
    assert calls == ["reserve", (failed.id, 7, 2, 99), "next", "success"]
    assert shop.failed.retry(id=failed.id, arguments={"parts": 3}) == 0


@pytest.mark.parametrize(
    ("annotation", "old", "typed", "new"),
    [
        (int, 1, "2", 2),
        (str, "a", "2", "2"),
        (str, "a", "False", "False"),
        (str, "a", "[urgent] a=b", "[urgent] a=b"),
        (str, "a", '" b"', " b"),
        (str, "a", "", ""),
        (str | None, "a", "null", None),
        (str | None, None, "0123", "0123"),
        (str | None, None, "123", "123"),
        (str | None, None, "true", "true"),
        (bytes, b"a", '"YWJj"', b"abc"),
        (bool, True, "false", False),
        (Decimal, Decimal(1), "9.90", Decimal("9.90")),
        (date, date(2026, 1, 1), "2026-02-03", date(2026, 2, 3)),
        (Address, Address("Oslo"), '{"city": "Rome"}', Address("Rome")),
        (object, "01067", "10117", "10117"),
        (object, "1.9", "1.10", "1.10"),
        (object, "no", "true", "true"),
        (object, "{}", '{"a": 1}', '{"a": 1}'),
        (object, "a", '"2"', "2"),
        (object, "a", "null", None),
        (object, 1, "2", 2),
        (Annotated[object, Sensitive], "0000", "1234", "1234"),
        (int | str, "all", "2", 2),
        (object, ONE, str(TWO), TWO),
        (object, ONE, "null", None),
        (object, Decimal(1), "9.90", Decimal("9.90")),
        (object, {"ids": (ONE,)}, f'{{"ids": ["{TWO}", "{ONE}"]}}', {"ids": (TWO, ONE)}),
    ],
)
def test_a_typed_value_arrives_as_its_parameter_takes_it(shop, annotation, old, typed, new):
    got = []

    def handler(value, other):
        got.append((value, other))

    handler.__annotations__ = {} if annotation is object else {"value": annotation}
    id = fail_once(shop, handler, old, ONE)
    assert done(*retry(id, "--set", f"value={typed}")).splitlines()[0] == "1 job put back with a new value for 'value'"
    shop.drain().assert_all_done()
    assert repr(got) == repr([(new, ONE)])


def test_python_values_bring_their_own_types(shop):
    got = []
    id = fail_once(shop, lambda first, second, *rest, **more: got.append((first, second, rest, more)), ONE, 1, 5, gone=ONE)
    shop.failed.retry(id=id, arguments={"first": "a", "second": {TWO}, "*args": [6, TWO], "new": b"x"}, unset=["gone"])
    shop.drain().assert_all_done()
    assert got == [("a", {TWO}, (6, TWO), {"new": b"x"})]


def parcel(parts: int, owner=None, note: str = "") -> None: ...


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (("--set", "parts=many"), "parts is of type str, not int"),
        (("--set", "parts=True"), "write true for the JSON value"),
        (("--set", "prats=2"), "has no parameter 'prats'; it has: parts, owner, note"),
        (("--set", "$sqlqueue=2"), "has no parameter '$sqlqueue'"),
        (("--set", "owner=7"), "'owner' was a uuid"),
        (("--set", "note=" + "x" * 1000), "more than max_payload=1000"),
        (("--unset", "parts"), "is missing the argument 'parts'"),
        (("--unset", "note"), "no stored argument 'note'"),
        (("--set", "parts=2", "--set", "parts=3"), "twice"),
        (("--set", "=2"), "NAME=VALUE"),
        (("--set", '{"parts": 2}'), "NAME=VALUE"),
        (("--set", "parts=2", "--from-step", "nothing"), "no record of a step"),
        (("--set", "parts=2", "--id", "99"), "--set is about one job"),
        (("--set", "parts=2", "--all"), "--set is about one job"),
    ],
)
def test_a_refusal_says_why_and_changes_nothing(shop, options, words):
    id = fail_once(shop, parcel, 1, ONE)
    before = everything(shop)
    assert words in refused(2, *retry(id, *options))
    assert everything(shop) == before


@pytest.mark.parametrize("payload", ["not JSON", '{"parts":1,"$sqlqueue":7}', '{"parts":1,"$sqlqueue":{"types":7}}'])
def test_a_damaged_payload_is_left_as_it_is(shop, payload):
    id = fail_once(shop, parcel, 1)
    with shop.begin() as session:
        session.execute(shop.metadata.tables["sqlqueue_failed_jobs"].update().values(payload=payload))
    refused(2, *retry(id, "--set", "parts=2"))
    assert shop.failed.get(id).payload == payload


def test_a_plain_word_is_not_taken_for_base64(shop):
    id = fail_once(shop, lambda data: None, b"a")
    assert "base64 in double quotes" in refused(2, *retry(id, "--set", "data=abcd"))


def test_a_dry_run_checks_the_values_and_changes_nothing(shop):
    id = fail_once(shop, parcel, 1)
    before = everything(shop)
    assert done(*retry(id, "--set", "parts=2", "--dry-run")).startswith("1 job would be put back with a new value")
    assert "not int" in refused(2, *retry(id, "--set", "parts=x", "--dry-run"))
    assert everything(shop) == before


def test_the_advice_for_a_stored_string_does_not_promise_another_type(shop):
    id = fail_once(shop, parcel, 1, "ann")
    assert refused(2, *retry(id, "--set", "owner=False")).endswith("Correct it, or write a string in double quotes")


@pytest.mark.parametrize("old", [ONE, "7"])
def test_removing_and_setting_an_argument_drops_its_stored_type(shop, old):
    id = fail_once(shop, parcel, 1, old)
    done(*retry(id, "--unset", "owner", "--set", "owner=7"))
    assert shop.arguments(id) == {"parts": 1, "owner": 7}


def test_an_argument_that_the_handler_has_renamed_can_be_repaired(shop):
    shop.job(name="job")(parcel)
    with shop.begin() as session:
        id = shop.push_named(session, "job", {"pieces": 2}, max_attempts=1).id
    shop.drain()
    assert "has no parameter 'pieces'" in refused(2, *retry(id, "--set", "parts=2"))
    assert done(*retry(id, "--set", "parts=2", "--unset", "pieces")) == "1 job put back with a new value for 'parts' and without 'pieces'\n"
    shop.drain().assert_all_done()


def test_the_library_refuses_what_it_cannot_check(shop, queue, database, monkeypatch):
    def reset(user: int, token: Annotated[str, Sensitive]) -> None: ...

    id = fail_once(shop, reset, 1, "a")
    before = everything(shop)
    for given in ({"arguments": [("user", 2)]}, {"arguments": {1: 2}}, {"unset": "user"}, {"arguments": {"user": 2}, "all": True}):
        with pytest.raises(OptionError):
            shop.failed.retry(id=id, **given)
    with pytest.raises(ArgumentError, match="user is of type str"):
        shop.failed.retry(id=id, arguments={"user": "2"})
    with pytest.raises(UnknownJob):
        queue.failed.retry(id=id, arguments={"user": 2})
    queue.job(name="job")(reset)
    with pytest.raises(NotConfigured, match="encryption key"):
        queue.failed.retry(id=id, arguments={"user": 2})
    monkeypatch.delenv("SQLQUEUE_APP")
    assert "--app" in refused(2, *retry(id, "--set", "user=2", "--url", database.url))
    assert everything(shop) == before


@pytest.mark.every_database
def test_secrets_are_encrypted_and_never_shown(shop, caplog):
    got = []

    def reset(user: int, token: Annotated[str, Sensitive], card: Annotated[dict[str, str], Sensitive]) -> None:
        got.append((user, token, card))

    id = fail_once(shop, reset, 1, "hunter1", {"number": "hunter0"})
    caplog.set_level("INFO")
    said = refused(2, *retry(id, "--set", "card={'number': 'hunter3'}")) + refused(2, *retry(id, "--set", 'card={"hunter3": 3}'))
    result = run(*retry(id, "--set", "token", "--set", "user=2"), input="hunter2\n")
    assert result.exit_code == 0
    assert shop.arguments(id) == {"user": 2, "token": "(sensitive)", "card": "(sensitive)"}
    assert "hunter" not in said + result.stdout + result.stderr + caplog.text + everything(shop)
    shop.drain().assert_all_done()
    assert got == [(2, "hunter2", {"number": "hunter0"})]


def test_what_a_producer_without_the_code_has_encrypted_stays_so(shop):
    with shop.begin() as session:
        id = shop.push_named(session, "job", {"parts": 1, "note": "hunter1"}).id
    shop.cancel(id)
    shop.job(name="job")(parcel)
    shop.failed.retry(id=id, arguments={"parts": 2})
    assert "hunter" not in everything(shop)
    assert shop.arguments(id) == {"parts": "(encrypted)", "note": "(encrypted)"}


@pytest.mark.parametrize("name", ["job", "j" * 180])
@pytest.mark.parametrize("sensitive", [None, ("parts",)])
def test_a_key_that_follows_from_the_arguments_follows_their_change(shop, name, sensitive):
    job = shop.job(name=name, unique=True, sensitive=sensitive)(parcel)
    id = job.enqueue_now(1).id
    shop.cancel(id)
    shop.failed.retry(id=id, arguments={"parts": 2})
    assert (job.enqueue_now(2).id, job.enqueue_now(1).created) == (id, True)


def test_a_key_that_was_given_stays(shop):
    id = fail_once(shop, parcel, 1, push={"unique": "order:7"})
    shop.failed.retry(id=id, arguments={"parts": 2})
    assert [job.id for job in shop.find(name="job", key="order:7")] == [id]


def test_finished_steps_get_the_new_value_only_from_a_step_on(shop):
    calls, upload = [], failing(9)

    def flow(context: JobContext, parts: int) -> None:
        context.step("split", calls.append, parts)
        try:
            context.step("upload", upload)
        finally:
            context.step("clean up", str)

    id = shop.job(name="job", max_attempts=1)(flow).enqueue_now(1).id
    shop.drain()
    result = run(*retry(id, "--set", "parts=2"))
    assert ("only --from-step runs them" in result.stdout, "replays the stored error" in result.stderr) == (True, True)
    shop.drain()
    done(*retry(id, "--set", "parts=3", "--from-step", "split", "--yes"))
    shop.drain()
    assert calls == [1, 3]


def test_the_item_of_a_chunked_handler_can_be_changed(shop):
    got = []

    @shop.chunked(name="count", size=5)
    def count(addresses: list[Address]) -> None:
        got.extend(addresses)

    id = count.enqueue_now(Address("Olso")).id
    shop.cancel(id)
    done(*retry(f"#{id}", "--set", 'item={"city": "Oslo"}'))
    shop.drain()
    assert got == [Address("Oslo")]
