"""
The error of a step that its handler catches is stored when the handler goes on, and raised again in later runs.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
from dataclasses import dataclass
from typing import Annotated

import pytest
import sqlalchemy as sa
from pydantic import TypeAdapter, ValidationError
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Release, Retry, Sensitive
from tests.support.encryption import dump
from tests.support.internals import tables_of
from tests.support.steps import failing, start, statuses, write

pytestmark = pytest.mark.any_database


class Declined(ValueError, KeyError):
    def __init__(self, *, code, reply):
        super().__init__()
        self.code, self.reply = code, reply

    def __str__(self):
        return f"declined with {self.reply['text']}"


class Final(Exception):
    def __init_subclass__(cls):
        raise TypeError("this class is final")


@dataclass(frozen=True)
class Frozen(Exception):
    code: int


def raising(error):
    raise error


def replayed(shop, function, between=lambda: None):
    """The errors that the first and the second run have caught."""
    caught = []

    def flow(context):
        try:
            context.step("try", function)
        except Exception as error:
            caught.append(error)
        context.step("go on", between)

    start(shop, flow)
    shop.drain(stopping=True)
    return caught[:2]


@pytest.mark.every_database
@pytest.mark.parametrize("going_on", ["step", "sleep", "wait_for", "join"])
def test_a_compensated_step_cannot_succeed_later(shop, written, going_on):
    card, runs = failing(1), []

    def bill(session: Session) -> None:
        write(session, "bill")
        card()

    def flow(context):
        try:
            context.step("bill", bill)
        except ConnectionError:
            with contextlib.suppress(TimeoutError):
                {
                    "step": lambda: context.step("undo", str),
                    "sleep": lambda: context.sleep("undo", 0),
                    "wait_for": lambda: context.wait_for("undo", timeout=0),
                    "join": lambda: context.join("undo", []),
                }[going_on]()
            runs.append("compensated")
        if len(runs) == 1:
            raise Release

    start(shop, flow)
    assert statuses(shop.drain()) == ["released", "done"]
    assert (runs, card.calls, written()) == (["compensated"] * 2, 1, [])


def test_an_error_after_which_the_handler_does_not_go_on_is_retried(shop):
    card = failing(1)

    def flow(context):
        try:
            context.step("bill", card)
        except ConnectionError:
            raise Retry from None

    start(shop, flow)
    assert statuses(shop.drain()) == ["retrying", "done"]


@pytest.mark.parametrize(("outcome", "status"), [(Release, "released"), (Retry, "retrying")])
def test_release_and_retry_are_never_stored_and_end_a_handler_that_would_compensate(shop, outcome, status):
    effects, busy = [], failing(1, lambda message: outcome())

    def flow(context):
        try:
            context.step("bill", busy)
        except Exception:
            context.step("restock", effects.append, "restock")
        else:
            context.step("ship", effects.append, "ship")

    start(shop, flow)
    assert (statuses(shop.drain()), effects) == ([status, "done"], ["ship"])


@pytest.mark.parametrize(
    "function",
    [
        lambda: raising(Declined(code=402, reply={"text": "no funds"})),
        lambda: raising(Frozen(7)),
        lambda: raising(Final("final")),
        lambda: raising(KeyError("missing")),
        lambda: open("/no/such/file"),  # noqa: SIM115
        lambda: b"\xff".decode(),
        lambda: json.loads("{"),
        lambda: TypeAdapter(int).validate_python("x"),
        lambda: raising(sa.exc.IntegrityError("INSERT", {}, ValueError("duplicate"))),
        lambda: raising(ValueError("\x00 and \ud800")),
    ],
)
def test_the_same_except_clause_matches_again(shop, function):
    first, second = replayed(shop, function)
    assert first is not second
    assert isinstance(second, type(first))
    assert type(second).__name__ == type(first).__name__
    if not isinstance(first, ValidationError) and "\x00" not in str(first):
        assert str(second) == str(first)
    for name in ("code", "errno", "filename", "lineno"):
        assert getattr(second, name, None) == getattr(first, name, None)


def test_except_star_matches_again(shop):
    _, second = replayed(shop, lambda: raising(ExceptionGroup("both", [KeyError(1), ExceptionGroup("inner", [OSError()])])))
    assert second.subgroup(KeyError) is not None
    assert second.subgroup(OSError) is not None
    assert second.subgroup(ValueError) is None


def test_a_class_that_each_run_makes_anew_matches_again(shop):
    matched = []

    def flow(context):
        class NoSuchKey(Exception): ...

        try:
            context.step("read", raising, NoSuchKey())
        except NoSuchKey:
            matched.append(True)
        context.step("go on", str)

    start(shop, flow)
    assert statuses(shop.drain(stopping=True)) == ["released", "released", "done"]
    assert matched == [True] * 3


@pytest.mark.any_database
def test_an_odd_exception_class_elsewhere_in_the_process_does_not_disturb_a_replay(shop):
    class Nameless:
        def __str__(self):
            raise RuntimeError("no name")

    class Unhashable(type):
        __hash__ = None

    card, odd = failing(1), Unhashable("Unplaced", (Exception,), {"__module__": Nameless()})

    def flow(context):
        with contextlib.suppress(ConnectionError):
            context.step("bill", card)
        context.step("undo", str)

    start(shop, flow)
    assert (statuses(shop.drain(stopping=True))[-1], card.calls, odd.__name__) == ("done", 1, "Unplaced")


def test_a_stored_name_is_not_imported_and_its_bases_still_match(shop, observer):
    def rename():
        steps = tables_of(shop).steps
        with observer.connect() as connection:
            stored = json.loads(connection.scalar(sa.select(steps.c.error)))
            stored["classes"].insert(0, ["tabnanny", "NannyNag"])
            connection.execute(steps.update().values(error=json.dumps(stored)))

    caught = []

    def flow(context):
        try:
            context.step("try", raising, KeyError())
        except LookupError as error:
            caught.append(type(error).__name__)
        context.step("rename", rename)

    start(shop, flow)
    shop.drain(stopping=True)
    assert caught[-1] == "NannyNag"
    assert "tabnanny" not in sys.modules


def test_a_sensitive_job_stores_no_message(shop, observer):
    @shop.job(name="flow")
    def flow(context: JobContext, card: Annotated[str, Sensitive]):
        with contextlib.suppress(ValueError):
            context.step("bill", raising, Declined(code=card, reply={"text": card}))
        with contextlib.suppress(ExceptionGroup):
            context.step("group", raising, ExceptionGroup(card, [OSError(2, card, card)]))
        context.sleep("nap", 60)

    flow.enqueue_now("4111-1111")
    assert statuses(shop.drain(stopping=True)) == ["released"] * 3
    with observer.connect() as connection:
        stored = str(connection.execute(tables_of(shop).steps.select()).all())
    assert "Declined" in stored
    assert "4111-1111" not in stored


def test_a_handler_that_goes_on_after_a_cancelled_step_is_retried_before_it_compensates(shop):
    effects, delays = [], iter([60, 0])

    async def bill() -> None:
        await asyncio.sleep(next(delays))

    @shop.job(name="flow")
    async def flow(context: JobContext) -> None:
        try:
            async with asyncio.timeout(0.3 if context.attempt == 1 else 60):
                await context.step_async("bill", bill)
        except TimeoutError:
            await context.step_async("restock", effects.append, "restock")
        else:
            await context.step_async("ship", effects.append, "ship")

    flow.enqueue_now()
    assert (statuses(shop.drain()), effects) == (["retrying", "done"], ["ship"])


def test_a_step_with_a_sensitive_parameter_stores_no_attribute(shop, observer):
    class Refused(Exception):
        def __init__(self, api_key):
            super().__init__("the provider has refused the call")
            self.api_key = api_key

    def bill(api_key: Annotated[str, Sensitive]) -> None:
        raise Refused(api_key)

    def flow(context):
        with contextlib.suppress(Refused):
            context.step("bill", bill, "sk-live-123")
        context.sleep("nap", 60)

    start(shop, flow)
    shop.drain()
    with observer.connect() as connection:
        assert "sk-live-123" not in dump(connection, shop)
