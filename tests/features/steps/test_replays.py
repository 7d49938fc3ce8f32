"""
A run that cannot follow its job's record says so.
"""

from __future__ import annotations

import csv
import io
import time
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from enum import Enum
from functools import partial
from http import HTTPStatus
from typing import Annotated
from unittest.mock import Mock

import pytest
from pydantic import BaseModel

from sqlqueue import ArgumentError, Fail, JobContext, Release, Retry, Sensitive
from tests.support.encryption import dump
from tests.support.internals import own_database
from tests.support.rows import Trap, apply_and_lose, at_commit, at_statement, listening, lose
from tests.support.steps import failing, send, start, start_async, statuses, wake

pytestmark = pytest.mark.any_database


class Receipt(BaseModel):
    day: date


@dataclass
class Login:
    password: Annotated[str, Sensitive]


RECEIPT = Receipt(day=date(2027, 1, 2))
OUTSIDE = []


class Refund(Receipt): ...


def refund() -> Receipt:
    return Refund(day=RECEIPT.day)


@pytest.mark.parametrize("wrapper", [None, RuntimeError, Retry, Release])
def test_a_replayed_error_that_escapes_fails_the_job_and_names_the_remedies(shop, wrapper):
    upload = failing(1)

    def flow(context):
        try:
            context.step("the upload", upload)
        except ConnectionError as error:
            if wrapper is None:
                raise
            raise wrapper() from error
        finally:
            context.step("clean up", str)

    id = start(shop, flow)
    assert (statuses(shop.drain(limit=5))[1:], upload.calls) == (["failed"], 1)
    for text in ("context.retrying()", f"--id {id} --from-step 'the upload'"):
        assert text in shop.failed.get(id).error_message


@pytest.mark.parametrize("error", [ConnectionError, lambda message: Retry()])
def test_a_compensation_that_fails_is_retried(shop, error):
    undo = failing(2, error)

    def flow(context):
        try:
            context.step("bill", failing(1))
        except ConnectionError:
            context.step("undo", undo)

    start(shop, flow)
    assert statuses(shop.drain()) == ["retrying", "retrying", "done"]


def test_a_replayed_timeout_that_escapes_fails_the_job(shop):
    id = start(shop, lambda context: context.wait_for("paid", timeout=0))
    assert statuses(shop.drain()) == ["retrying", "failed"]
    assert "context.receive()" in shop.failed.get(id).error_message


def test_an_attribute_that_a_stored_error_lacks_is_explained(shop):
    error = OSError()
    error.response = Mock(status=402)

    def flow(context):
        try:
            context.step("bill", Mock(side_effect=error))
        except OSError as caught:
            context.step("note", str, caught.response.status)

    id = start(shop, flow)
    assert statuses(shop.drain(stopping=True)) == ["released", "failed"]
    assert "raise an error of your own" in shop.failed.get(id).error_message


@pytest.mark.parametrize("wrapper", [RuntimeError, Fail])
def test_a_wait_stays_a_wait_in_middleware_that_wraps_every_error(shop, wrapper):
    def wrapping(context, call_next):
        try:
            return call_next()
        except Exception:
            raise wrapper("the job has failed") from None

    start(shop, lambda context: context.wait_for("paid"), middleware=[wrapping], max_attempts=1)
    assert statuses(shop.drain()) == ["released"]
    send(shop, "paid")
    assert statuses(shop.drain()) == ["done"]


@pytest.mark.every_database
@pytest.mark.parametrize("fault", ["outage", "no answer"])
def test_the_record_of_a_step_outlasts_an_outage(shop, fault):
    engine, charges = own_database(shop).engine, []

    def flow(context):
        with ExitStack() as outage:

            def charge() -> None:
                charges.append(1)
                if fault == "outage":
                    outage.enter_context(at_statement(engine, Trap(lose, times=7)))
                else:
                    outage.enter_context(at_commit(engine, Trap(apply_and_lose)))

            context.step("charge", charge)

    id = start(shop, flow, max_attempts=1, keep=60)
    assert (statuses(shop.drain()), charges, len(shop.lookup(id).steps)) == (["done"], [1], 1)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_that_returns_before_its_open_wait_is_warned_of(shop, caplog, is_async):
    handled = []

    def plain(context):
        if not handled:
            context.step("handle", handled.append, True)
            context.wait_for("paid")

    async def awaiting(context):
        if not handled:
            await context.step_async("handle", handled.append, True)
            await context.wait_for_async("paid")

    start_async(shop, awaiting) if is_async else start(shop, plain)
    shop.drain()
    assert "differs between runs" not in caplog.text
    send(shop, "paid")
    assert statuses(shop.drain()) == ["done"]
    assert "ends, and has left open the signal 'paid'" in caplog.text


@pytest.mark.parametrize(
    ("call", "warning"),
    [
        (lambda context, run, child: context.step(f"mail {run}", str), "is suspended without reaching the step 'mail 0'"),
        (lambda context, run, child: context.step("mail", str, [{"user": run}]), "passes other arguments to the step 'mail'"),
        (lambda context, run, child: context.step("mail", lambda: run), "passes other arguments"),
        (lambda context, run, child: context.step("mail", partial(abs, run)), "passes other arguments"),
        (lambda context, run, child: context.step("mail", str, Receipt(day=date(2027, 1, 1 + run))), "passes other arguments"),
        (lambda context, run, child: context.step("pay", lambda order: order.update(paid=True), {}), "lacks what the step 'pay'"),
        (lambda context, run, child: context.step("note", [].append, 1), "lacks what the step 'note'"),
        (lambda context, run, child: context.step("note", OUTSIDE.append, 1), None),
        (lambda context, run, child: context.step("push", lambda: child.options(delay=60).enqueue_now().id), None),
        (lambda context, run, child: context.step("refund", refund), "gets the Refund of the step 'refund' as its base class"),
        (lambda context, run, child: context.step("next", next, iter("abc")), "lacks what the step 'next'"),
        (lambda context, run, child: context.step("next", next, (name for name in "abc")), "lacks what the step 'next'"),
        (lambda context, run, child: context.step("status", lambda: HTTPStatus.OK), "gets the HTTPStatus"),
        (lambda context, run, child: context.step("next", next, io.BytesIO(b"abc")), "lacks what the step 'next'"),
        (lambda context, run, child: context.step("next", next, csv.DictReader("abc")), "lacks what the step 'next'"),
        (lambda context, run, child: context.sleep(f"nap {run}", 60), "is suspended, and has left open the sleep 'nap 0'"),
        (lambda context, run, child: context.receive("answer", f"chat {run}"), "passes another key to the receive 'answer'"),
        (lambda context, run, child: context.step("mail", lambda *_: None, 7, object(), {"a", "b"}), None),
    ],
)
def test_other_differences_from_the_record_are_warned_of(shop, caplog, call, warning):
    runs, child = iter(range(2)), shop.job(name="child")(lambda: None)
    id = start(shop, lambda context: (call(context, next(runs), child), context.sleep("last", 60)))
    shop.drain()
    wake(shop, id)
    assert statuses(shop.drain()) == ["released"]
    assert warning in caplog.text if warning else caplog.text == ""


@pytest.mark.parametrize(
    ("value", "annotation", "result"),
    [
        (RECEIPT, Receipt, RECEIPT),
        ({"a": [RECEIPT]}, dict[str, list[Receipt]], {"a": [RECEIPT]}),
        (object(), None, None),
        (Login("hunter2"), None, None),
    ],
)
def test_a_result_without_its_annotation_is_kept_and_adding_that_resumes_the_job(shop, observer, value, annotation, result):
    def annotated():
        raise AssertionError("it has run before")

    annotated.__annotations__ = {"return": annotation}
    charge, results = Mock(return_value=value), []
    versions = iter([charge, charge, annotated])
    id = start(shop, lambda context: results.append(context.step("charge", next(versions))))
    for _ in range(2):
        assert statuses(shop.drain()) == ["failed"]
        assert "The step has run" in shop.failed.get(id).error_message
        shop.failed.retry(id=id)
    with observer.connect() as connection:
        assert "hunter2" not in dump(connection, shop)
    assert (statuses(shop.drain()), charge.call_count, results) == (["done"], 1, [result])


def test_a_signal_takes_a_model_as_json(shop):
    for value, text in (
        (object(), "pass text, numbers, lists, dicts, dataclasses"),
        (Login("hunter2"), "Sensitive field"),
        (Enum("State", "PAID").PAID, "pass text"),
    ):
        with pytest.raises(ArgumentError, match=text):
            send(shop, "paid", value)
    send(shop, "paid", RECEIPT)
    id = start(shop, lambda context: context.wait_for("paid"), keep=60)
    shop.drain()
    assert shop.result(id) == {"day": "2027-01-02"}


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_clean_up_after_an_error_that_is_not_stored_fails_the_job(shop, is_wrapped):
    read, done = failing(1), []

    def flow(context):
        context.step("charge", done.append, "charged")
        try:
            read()
            context.step("ship", done.append, "shipped")
        except ConnectionError:
            context.step("refund", done.append, "refunded")
            if is_wrapped:
                raise RuntimeError("no stock") from None
            raise

    id = start(shop, flow)
    assert (statuses(shop.drain()), done) == (["failed"], ["charged", "refunded"])
    assert "has run the step 'refund' because of a ConnectionError" in shop.failed.get(id).error_message


@pytest.mark.parametrize(("outcome", "status"), [(Release, "released"), (Retry, "retrying")])
def test_a_handler_may_ask_for_another_run_after_such_a_step(shop, outcome, status):
    def flow(context):
        try:
            failing(1)()
        except ConnectionError:
            context.step("alert", str)
            raise outcome(60) from None

    start(shop, flow)
    assert statuses(shop.drain()) == [status]


def test_a_step_in_an_except_block_is_retried_after_its_own_error(shop):
    fetch = failing(1)

    def flow(context):
        try:
            {}["cached"]
        except KeyError:
            context.step("fetch", fetch)

    start(shop, flow)
    assert statuses(shop.drain()) == ["retrying", "done"]


def test_a_stored_error_keeps_lists_enums_and_dates_and_warns_of_a_default(shop, caplog):
    class Refused(Exception):
        response = None

    kept = {"sent": ["ann", "bob"], "status": HTTPStatus.PAYMENT_REQUIRED, "day": RECEIPT.day, "code": (4, 2), "stderr": b"no"}
    error, seen = Refused(), []
    vars(error).update(kept, params=["secret"], response=object())
    error.__cause__ = TimeoutError()

    def flow(context):
        try:
            context.step("send", Mock(side_effect=error))
        except Refused as caught:
            context.step("undo", seen.append, caught)

    start(shop, flow)
    shop.drain(stopping=True)
    assert (vars(seen[0]), type(seen[0].status), caplog.text) == (kept, HTTPStatus, "")
    assert isinstance(seen[0].__cause__, TimeoutError)
    assert (seen[0].response, getattr(seen[0], "params", None)) == (None, None)
    assert "'params' of a stored Refused" in caplog.text
    assert "'response' of a stored Refused has lost its value" in caplog.text


def test_a_retry_from_a_final_timeout_repeats_no_step_before_it(shop):
    charge = failing(0)
    id = start(shop, lambda context: (context.step("charge", charge), context.wait_for("paid", timeout=0)))
    shop.drain()
    for name in ("charge", "paid"):
        assert shop.failed.retry(id=id, from_step=name) == 1
        shop.drain()
    assert charge.calls == 2


@pytest.mark.integration
def test_slow_answers_do_not_shorten_a_wait(shop):
    answered = []

    def stall(connection, cursor, statement, *rest):
        if statement.startswith("SELECT") and "sqlqueue_jobs" not in statement:
            time.sleep(0.3)
            answered.append(datetime.now(UTC))

    def flow(context):
        with listening(own_database(shop).engine, "after_cursor_execute", stall):
            context.sleep("nap", 60)

    id = start(shop, flow)
    shop.drain()
    assert shop.lookup(id).steps[0].due_at > answered[-1] + timedelta(seconds=59.9)


@pytest.mark.parametrize("trouble", ["misuse", "open wait", "stored error"])
def test_advice_for_a_sensitive_job_quotes_no_name(shop, caplog, trouble):
    runs = []

    @shop.job(name="reset")
    def reset(context: JobContext, token: Annotated[str, Sensitive]) -> None:
        runs.append(1)
        if trouble == "misuse":
            context.step(token, str)
            context.step(token, str)
        elif trouble == "stored error":
            try:
                context.step(token, failing(1))
            finally:
                context.step("clean up", str)
        elif len(runs) == 1:
            context.wait_for(token)

    id = reset.enqueue_now("it's hunter2").id
    shop.drain()
    wake(shop, id)
    shop.drain()
    assert caplog.text
    assert "hunter2" not in caplog.text + "".join(job.error_message for job in shop.failed.list())


@dataclass
class Declined(Exception):
    code: int


class BadStatus(Exception):
    def __init__(self, *args):
        self.headers = {"Authorization": "hunter2"}


class VerboseStatus(BadStatus):
    def __repr__(self):
        return repr(self.headers)


def reprs_in_two_runs(shop, error):
    seen = []

    def flow(context):
        try:
            context.step("bill", Mock(side_effect=error))
        except Exception as caught:
            seen.append(repr(caught))
        context.sleep("nap", 60)

    id = start(shop, flow)
    shop.drain()
    wake(shop, id)
    shop.drain()
    return seen


@pytest.mark.parametrize(
    "error",
    [
        KeyError("card"),
        TimeoutError(),
        ValueError({"code": 402}),
        FileNotFoundError(2, "No such file", "a.csv"),
        Declined(code=402),
        BadStatus(402, "declined"),
        ExceptionGroup("both", [KeyError(1), OSError()]),
    ],
    ids=repr,
)
def test_a_stored_error_keeps_its_repr(shop, error):
    assert reprs_in_two_runs(shop, error) == [repr(error)] * 2


@pytest.mark.parametrize("error", [VerboseStatus(402), ExceptionGroup("all", [VerboseStatus(402)])])
def test_a_repr_does_not_store_an_attribute_that_is_left_out(shop, observer, error):
    assert len(reprs_in_two_runs(shop, error)) == 2
    with observer.connect() as connection:
        assert "hunter2" not in dump(connection, shop)
