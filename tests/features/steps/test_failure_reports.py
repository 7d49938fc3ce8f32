"""
The failure of a job names the step that has raised, and its traceback shows the application's frames.
"""

from __future__ import annotations

import asyncio
import gc
import re
import time
import traceback
import weakref
from contextlib import suppress
from typing import Annotated

import pytest
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Fail, Fixed, JobContext, Retry, Sensitive
from tests.support.cli import directory, done  # noqa: F401  # a fixture
from tests.support.steps import start, start_async
from tests.support.workers import eventually, working

pytestmark = pytest.mark.any_database


def fetch(page: int, message: str = "it is down") -> None:
    if page >= 2:
        raise ConnectionError(message)


def fetch_in_session(session: Session, page: int) -> None:
    fetch(page)


async def fetch_async(page: int) -> None:
    fetch(page)


async def fetch_in_async_session(session: AsyncSession, page: int) -> None:
    fetch(page)


def failure_of(queue, flow, start=start, **options):
    id = start(queue, flow, max_attempts=1, **options)
    queue.drain()
    return queue.failed.get(id)


def functions_in(text):
    return re.findall(r'File ".*", line \d+, in (.*)', text)


@pytest.mark.usefixtures("directory")
@pytest.mark.parametrize("message", ["it is down", "", "long " * 100, "two\nlines"], ids=["short", "empty", "long", "lines"])
def test_commands_and_log_lines_name_the_step(shop, database, caplog, message):
    def flow(context):
        for page in range(4):
            context.step(f"page {page}", fetch, page, message)

    id = start(shop, flow, max_attempts=2)
    with working(shop):
        eventually(lambda: shop.failed.get(id))
    for command in (("failed", "list"), ("failed", "show", str(id)), ("jobs", "show", str(id))):
        assert "in the step 'page 2'" in done(*command, "--url", database.url)
    retried, failed = (record for record in caplog.records if "ConnectionError: in the step 'page 2'" in record.getMessage())
    assert (retried.levelname, failed.levelname) == ("WARNING", "ERROR")
    assert [frame.name for frame in traceback.extract_tb(failed.exc_info[2])] == ["handler", "flow", "fetch"]


@pytest.mark.parametrize("has_retries", [False, True])
@pytest.mark.parametrize("function", [fetch, fetch_in_session, fetch_async, fetch_in_async_session])
def test_each_kind_of_step_is_named_and_has_only_the_frames_of_the_application(shop, caplog, function, has_retries):
    def steps(context):
        return context.retrying(max_attempts=2, backoff=Fixed(0)) if has_retries else context

    if "async" in function.__name__:
        failure = failure_of(shop, lambda context: steps(context).step_async("page 2", function, 2), start_async)
    else:
        failure = failure_of(shop, lambda context: steps(context).step("page 2", function, 2))
    assert failure.error_message.startswith("in the step 'page 2': it is down")
    assert ("attempt 1 of 2 of the step 'page 2' raised" in caplog.text) is has_retries
    assert set(functions_in(failure.traceback)) - {"<lambda>"} == {"handler", function.__name__, "fetch"}


@pytest.mark.parametrize(("pages", "place"), [(3, "in the step 'page 2': "), (5, "in the step 'page [234]' and 2 more: ")])
def test_a_group_names_one_step_and_counts_the_others(shop, pages, place):
    async def flow(context):
        ended = await asyncio.gather(*(context.step_async(f"page {n}", fetch_async, n) for n in range(pages)), return_exceptions=True)
        raise ExceptionGroup("some failed", [error for error in ended if error])

    failure = failure_of(shop, flow, start_async)
    assert re.match(place, failure.error_message)
    assert set(functions_in(failure.traceback)) == {"handler", "flow", "fetch_async", "fetch"}


def test_a_task_group_names_the_step(shop):
    async def flow(context):
        async with asyncio.TaskGroup() as group:
            for page in range(3):
                group.create_task(context.step_async(f"page {page}", fetch_async, page))

    assert failure_of(shop, flow, start_async).error_message.startswith("in the step 'page 2': ")


@pytest.mark.integration
@pytest.mark.parametrize("is_async", [False, True])
def test_a_timeout_names_the_step_that_it_has_interrupted(shop, is_async):
    def hang():
        while True:
            time.sleep(0.01)

    if is_async:
        failure = failure_of(shop, lambda context: context.step_async("hang", asyncio.sleep, 600), start_async, timeout=2)
    else:
        failure = failure_of(shop, lambda context: context.step("hang", hang), timeout=2)
    assert failure.reason == "timed_out"
    assert failure.error_message.startswith("in the step 'hang': ")


@pytest.mark.parametrize(
    ("reaction", "message"),
    [
        ("wrap", "in the step 'book': no trip"),
        ("retry", "in the step 'book': it is down"),
        ("compensate", "in the step 'book': it is down"),
        ("fail to compensate", "in the step 'cancel': it is gone"),
        ("mistake", "division by zero"),
    ],
)
def test_only_the_step_that_has_caused_the_failure_is_named(shop, reaction, message):
    def flow(context):
        try:
            context.step("book", fetch, 2)
        except ConnectionError as error:
            if reaction == "wrap":
                raise Fail("no trip") from error
            if reaction == "retry":
                raise Retry(1)  # noqa: B904
            if reaction == "mistake":
                return 1 / 0
            context.step("cancel", fetch, 0 if reaction == "compensate" else 2, "it is gone")
            raise

    assert failure_of(shop, flow).error_message == message


def test_the_exception_is_unchanged_and_failures_of_different_steps_form_one_group(shop):
    @shop.job(name="flow", max_attempts=1)
    def flow(context: JobContext):
        context.step(f"page {context.id}", fetch, 2)

    flow.enqueue_now()
    flow.enqueue_now()
    assert [(run.error.args, vars(run.error)) for run in shop.drain()] == [(("it is down",), {})] * 2
    assert [(group.error_class, group.count) for group in shop.failed.groups()] == [("ConnectionError", 2)]


def test_a_sensitive_job_names_no_step(shop, caplog):
    def log_in(token: Annotated[str, Sensitive]) -> None:
        raise ConnectionError

    token = "hunter2"
    failure = failure_of(shop, lambda context: context.retrying(backoff=Fixed(0)).step(f"log in {token}", log_in, token))
    assert token not in failure.error_message + failure.traceback + caplog.text


def test_a_wait_keeps_its_message_and_the_frame_that_has_raised(shop):
    failure = failure_of(shop, lambda context: context.wait_for("paid", timeout=0))
    assert failure.error_message == "the signal 'paid' did not come in time"
    assert functions_in(failure.traceback)[:-1] == ["handler", "<lambda>"]


def test_a_call_of_the_library_inside_a_step_keeps_its_frames(shop):
    failure = failure_of(shop, lambda context: context.step("hurry", lambda: shop.run_now("seven")))
    assert functions_in(failure.traceback)[:4] == ["handler", "<lambda>", "<lambda>", "run_now"]


def test_an_error_that_is_its_own_cause_or_hides_its_traceback_is_reported(shop):
    class Odd(Exception):
        __traceback__ = property(lambda self: 1 / 0)

    def flow(context):
        with suppress(ConnectionError):
            context.step("page 2", fetch, 2)
        error = ValueError()
        error.__cause__ = error
        raise ExceptionGroup("odd", [error, Odd()])

    assert failure_of(shop, flow).error_message == "odd (2 sub-exceptions)"


def test_the_logged_error_does_not_keep_the_arguments_of_the_step_alive(shop, caplog):
    class Document: ...

    documents = weakref.WeakSet()

    def upload(document):
        documents.add(document)
        raise ConnectionError

    id = start(shop, lambda context: context.step("upload", upload, Document()), max_attempts=1)
    with working(shop):
        eventually(lambda: shop.failed.get(id))
    gc.collect()
    assert any(record.exc_info for record in caplog.records)
    assert not documents
