"""
The log of `sqlqueue work` prints a line for each failure, and each distinct traceback once a minute.
"""

import json
import logging
import time
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from tests.support.internals import log_to_stderr
from tests.support.workers import work_off

pytestmark = pytest.mark.databases("sqlite")

TRACEBACK = "Traceback (most recent call last)"


def fail(how: str, text: str = "down"):
    if how == "here":
        raise ConnectionError(text)
    if how == "there":
        raise ConnectionError(text)
    if how == "syntax":
        compile(text, "template", "eval")
    error = TimeoutError("down") if how == "class" else ConnectionError("down")
    if how == "note":
        error.add_note(text)
    raise error from (OSError(text) if how == "cause" else None)


@contextmanager
def our_log(**options):
    with patch.object(logging.root, "handlers", []), log_to_stderr(verbose=False, **options):  # without pytest's handlers
        yield


@pytest.fixture
def run(queue, capsys):
    """Runs jobs with these arguments, and returns what was printed."""
    job = queue.job(name="fail", max_attempts=1)(fail)

    def run(*calls):
        for arguments in calls:
            job.enqueue_now(*arguments)
        work_off(queue)
        return capsys.readouterr().err

    return run


def test_a_repeated_traceback_is_printed_once_a_minute_and_stored_each_time(run, queue, monkeypatch):
    with our_log():
        printed = run(*[("here", f"order {number}") for number in range(3)])
        first = min(failed.id for failed in queue.failed.list())
        assert (printed.count(TRACEBACK), printed.count(f"(same traceback as job {first})")) == (1, 2)
        assert all(f"order {number}" in printed for number in range(3))
        assert all(TRACEBACK in failed.traceback for failed in queue.failed.list())
        make_record = logging.getLogRecordFactory()

        def a_minute_later(*arguments, **options):
            record = make_record(*arguments, **options)
            record.created = time.time() + 61
            return record

        monkeypatch.setattr(logging, "_logRecordFactory", a_minute_later)
        assert run(("here",), ("here",)).count(TRACEBACK) == 1


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (("here",), ("there",)),
        (("plain",), ("class",)),
        (("syntax", "a = 1"), ("syntax", "b = 1")),
        (("cause", "refused"), ("cause", "reset")),
        (("note", "refused"), ("note", "reset")),
        (("here", "down\nrefused"), ("here", "down\nreset")),
    ],
)
def test_failures_in_another_place_or_for_another_cause_are_distinct(run, first, second):
    with our_log():
        printed = run(first, second, first, second)
    assert (printed.count(TRACEBACK), printed.count("same traceback")) == (2, 2)


def test_a_line_of_json_keeps_its_error_and_its_job(run):
    with our_log(as_json=True):
        lines = [json.loads(line) for line in run(("here",), ("here",)).splitlines()]
    first, second = (line for line in lines if line["logger"] == "sqlqueue.jobs")
    assert TRACEBACK in first["traceback"]
    assert (second["error"], second["traceback"], second["job_name"]) == ("ConnectionError", "", "fail")
    assert second["message"].endswith(f"(same traceback as job {first['job_id']})")


@pytest.mark.parametrize("logger", ["sqlqueue.jobs", "sqlqueue"], ids=["before ours", "after ours"])
def test_the_handlers_of_the_application_get_every_traceback(run, tmp_path, logger):
    theirs = logging.FileHandler(tmp_path / "app.log", encoding="utf-8")
    with our_log():
        logging.getLogger(logger).addHandler(theirs)
        try:
            assert run(*[("here",)] * 3).count(TRACEBACK) == 1
        finally:
            logging.getLogger(logger).removeHandler(theirs)
            theirs.close()
    assert (tmp_path / "app.log").read_text("utf-8").count(TRACEBACK) == 3
