"""
What the log says of jobs that fail, so that whoever alerts on it, or has an error tracker read it, hears of each.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Annotated, Any

import pytest
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from sqlqueue import Fail, Fixed, Queue, Sensitive
from sqlqueue.events import JobFailed
from tests.support.rows import moment_of, put, put_each
from tests.support.workers import push, work_off

pytestmark = pytest.mark.any_database

Records = Callable[[], list[Any]]


@pytest.fixture
def failures(caplog: pytest.LogCaptureFixture) -> Records:
    """What has been logged about jobs, from warnings on."""
    return lambda: [record for record in caplog.records if record.name == "sqlqueue.jobs" and record.levelno >= logging.WARNING]


def test_jobs_that_fail_at_their_claim_are_logged_and_counted(queue: Queue, observer: Engine, failures: Records) -> None:
    kinds: dict[str, dict[str, Any]] = {
        "died or lost its lease": {"lease_in": -1, "attempts": 5},
        "the deadline passed": {"deadline": moment_of(observer)},
        "all 5 attempts are used": {"attempts": 5},
        "the row is damaged": {"payload": "[]"},
    }
    ids = dict(zip(kinds, put_each(observer, queue, [{"name": "mail", "queue": "post"} | kind for kind in kinds.values()]), strict=True))
    assert work_off(queue).counts == {"failed": 4}
    assert {record.job_id for record in failures()} == set(ids.values())
    for record in failures():
        (text,) = [text for text, id in ids.items() if id == record.job_id]
        assert record.levelno == logging.ERROR
        assert record.getMessage().startswith(f"failed {record.job_id} mail")
        assert text in record.getMessage()
        assert (record.job_name, record.queue) == ("mail", "post")


@pytest.mark.parametrize("transactional", [False, True])
def test_a_failure_has_its_traceback_and_says_which_job_it_was(queue: Queue, failures: Records, transactional: bool) -> None:
    def pay() -> None:
        raise ValueError("no money")

    def pay_here(session: Session) -> None:
        pay()

    queue.job(name="shop.pay", max_attempts=2, backoff=Fixed(0), queue="money")(pay_here if transactional else pay)
    (id,) = push(queue, "shop.pay")
    work_off(queue)
    first, last = failures()
    assert [record.levelno for record in (first, last)] == [logging.WARNING, logging.ERROR]
    assert [record.attempt for record in (first, last)] == [1, 2]
    for record in (first, last):
        assert (record.job_id, record.job_name, record.queue) == (id, "shop.pay", "money")
        assert "shop.pay" in record.msg, "error trackers group by the text before its values are filled in"
        assert str(id) not in record.msg
        kind, error, trace = record.exc_info
        assert (kind, str(error)) == (ValueError, "no money")
        assert trace.tb_frame.f_code.co_name == ("pay_here" if transactional else "pay"), "it begins in the application's code"
    (failed,) = queue.failed.list()
    assert __file__ in (failed.traceback or "").splitlines()[1]


def test_the_traceback_of_a_coroutine_is_there_too(queue: Queue, failures: Records) -> None:
    @queue.job(name="fetch", max_attempts=1)
    async def fetch() -> None:
        raise ValueError("no answer")

    push(queue, "fetch")
    work_off(queue)
    (record,) = failures()
    assert record.exc_info[2].tb_frame.f_code.co_name == "fetch"


def test_a_job_with_a_sensitive_argument_has_no_traceback_in_the_log(queue: Queue, failures: Records) -> None:
    @queue.job(name="log_in", max_attempts=1)
    def log_in(password: Annotated[str, Sensitive]) -> None:
        raise ValueError(f"wrong: {password}")

    with queue.begin() as session:
        log_in.push(session, "")
        log_in.push(session, "s3cret")
    work_off(queue)
    assert len(failures()) == 2
    for record in failures():
        assert not record.exc_info
        assert "s3cret" not in record.getMessage()


def test_what_a_handler_had_in_its_hands_is_not_kept_for_the_log(queue: Queue, failures: Records) -> None:
    """Error trackers send the variables of all functions along."""

    @queue.job(name="pay", max_attempts=1)
    def pay(card: str) -> None:
        try:
            raise KeyError
        except KeyError:
            raise ValueError from None

    with queue.begin() as session:
        pay.push(session, "4111")
    work_off(queue)
    error = failures()[0].exc_info[1]
    for link in (error, error.__context__):
        trace = link.__traceback__
        while trace:
            assert "card" not in trace.tb_frame.f_locals
            trace = trace.tb_next


def test_an_odd_name_of_a_job_is_no_format(queue: Queue, observer: Engine, failures: Records) -> None:
    put(observer, queue, name="100%s", attempts=5)
    work_off(queue)
    (record,) = failures()
    assert " 100%s" in record.getMessage()


HUGE = "start " + "x" * 1_000_000 + " end"


def with_attributes(error, **attributes):
    for name, value in attributes.items():
        setattr(error, name, value)
    return error


HUGE_ERRORS = {
    "message": lambda: ValueError(HUGE),
    "many lines": lambda: ValueError("line\n" * 200_000),
    "Fail": lambda: Fail(HUGE),
    "cause": lambda: with_attributes(ValueError("short"), __cause__=KeyError(HUGE)),
    "context": lambda: with_attributes(ValueError("short"), __context__=KeyError(HUGE)),
    "note": lambda: with_attributes(ValueError("short"), __notes__=[HUGE]),
    "group": lambda: ExceptionGroup("several", [ValueError(HUGE) for _ in range(3)]),
}


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("where", HUGE_ERRORS)
def test_a_huge_error_is_truncated_and_keeps_its_class_name_and_frames(queue, caplog, failures, where, is_async):
    def parse():
        raise HUGE_ERRORS[where]()

    async def parse_async():
        parse()

    queue.job(name="parse", max_attempts=2, backoff=Fixed(0))(parse_async if is_async else parse)
    push(queue, "parse")
    work_off(queue)
    assert len(caplog.text) < 10_000
    assert {record.exc_info[0].__name__ for record in failures()} == {type(HUGE_ERRORS[where]()).__name__}
    assert ", in parse\n" in caplog.text
    assert where == "note" or "characters cut" in caplog.text


@pytest.mark.databases("sqlite")
def test_huge_errors_of_listeners_and_huge_columns_are_truncated(queue, observer, caplog):
    @queue.on(JobFailed)
    def alert(event):
        raise ValueError(HUGE)

    caplog.set_level(logging.DEBUG, "sqlqueue")
    put(observer, queue, name=HUGE, max_attempts=1)
    put(observer, queue, last_error=HUGE, attempts=5)
    put(observer, queue, reserved_by=HUGE, lease_in=-1, max_attempts=2)
    assert work_off(queue).counts == {"failed": 3}
    assert len(caplog.text) < 20_000
