"""
The log of a job with `keep_log`.
"""

import asyncio
import logging
from typing import Annotated

import pytest

from sqlqueue import JobContext, Sensitive
from sqlqueue._queue import parts_of
from tests.support.output import told
from tests.support.steps import start, start_async
from tests.support.workers import work_off, work_off_in_threads

pytestmark = pytest.mark.any_database

log = logging.getLogger("shop.orders")


def messages(queue, id):
    return [item.value["message"] for item in queue.follow(id, logs=True) if item.kind == "log"]


def test_records_are_stored_with_their_steps_and_followed_only_on_request(shop):
    def flow(context):
        log.debug("below the logger's level")
        context.emit("value")
        context.step("bill", log.warning, "billing %d", 7)
        try:
            {}["missing"]
        except KeyError:
            log.exception("no luck")

    id = start(shop, flow, keep_log=True)
    other = start(shop, flow, name="other")
    work_off(shop)
    _, billing, error = shop.follow(id, logs=True)
    assert (billing.kind, billing.step) == ("log", "bill")
    assert billing.value == {"level": "WARNING", "logger": "shop.orders", "message": "billing 7"}
    assert error.value["message"].startswith("no luck\nTraceback")
    assert told(shop.follow(id)) == told(shop.follow(other, logs=True)) == ["value"]


def test_jobs_at_once_get_only_their_own_records(shop):
    both = asyncio.Barrier(2)

    async def flow(context):
        await both.wait()
        log.warning(context.name)
        await both.wait()

    ids = {name: start_async(shop, flow, name=name, keep_log=True) for name in "ab"}
    work_off_in_threads(shop)
    assert {name: messages(shop, id) for name, id in ids.items()} == {"a": ["a"], "b": ["b"]}


def test_a_long_log_is_cut_with_one_line_and_the_job_goes_on(shop):
    def flow(context):
        for _ in range(50):
            log.warning("x" * 20_000 + "end")
        context.emit(context.attempt)
        if context.attempt < 3:
            raise ConnectionError

    id = start(shop, flow, keep_log=True)
    work_off(shop)
    *records, last = messages(shop, id)
    assert {(len(record), record[-3:]) for record in records} == {(16_003, "end")}
    assert (len(records), last) == (66, "the log is cut here, as it has reached 1 MiB")
    assert told(shop.follow(id))[-1] == 3


def test_a_sensitive_job_stores_no_log_and_pages_do_not_get_its_values(shop):
    """F3."""

    def sign_in(context: JobContext, password: Annotated[str, Sensitive]):
        log.warning("with %s", password)
        context.emit(password)

    def later(context):
        log.warning("before")
        context.step("sign in", sign_in, "hunter2")

    marked = shop.job(name="marked", keep_log=True)(sign_in).enqueue_now("hunter2").id
    by_step = start(shop, later, keep_log=True)
    work_off(shop)
    assert (messages(shop, marked), messages(shop, by_step)) == ([], ["before"])
    for id in (marked, by_step):
        assert told(shop.follow(id)) == ["hunter2"]
        assert told(parts_of(shop).admin.output.follow(id, hides_secrets=True)) == ["(sensitive)"]


def test_what_a_filter_has_redacted_stays_redacted(shop, monkeypatch):
    def redact(record):
        record.msg = record.msg.replace("hunter2", "***")
        return True

    handler = logging.Handler()
    handler.emit = lambda record: None
    handler.addFilter(redact)
    monkeypatch.setattr(logging.root, "handlers", [handler])
    id = start(shop, lambda context: log.warning("with hunter2"), keep_log=True)
    work_off(shop)
    assert messages(shop, id) == ["with ***"]


def test_logging_works_as_without_it(shop, monkeypatch, capsys):
    """H2, W3."""

    def flow(context):
        log.warning("to stderr")
        log.warning("%d", "no number")

    monkeypatch.setattr(logging.root, "handlers", [])
    id = start(shop, flow, keep_log=True)
    shop.drain().assert_all_done()
    assert capsys.readouterr().err.startswith("to stderr\n")
    assert (messages(shop, id), logging.root.handlers) == (["to stderr"], [])
