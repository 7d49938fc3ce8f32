"""
The guides to pushes and handlers do what they say.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import shlex
import sys
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock, Mock
from uuid import UUID

import pytest
from sqlalchemy import make_url
from sqlalchemy.orm import Session

from sqlqueue.testing import Clock, worker_dies
from tests.docs.pages import calls_of_sqlqueue, execute, run
from tests.support.encryption import dump, key
from tests.support.installing import table_names
from tests.support.manual import blocks
from tests.support.nested_pytest import run_pytest
from tests.support.paths import ROOT
from tests.support.startup import python_path
from tests.support.startup.preloaded import run_python


@pytest.fixture
def queue(shop: Any) -> Any:
    """The queue of a shop with one order."""
    with shop.queue.begin() as session:
        session.add(shop.Order(email="Ann@example.com"))
    return shop.queue


def block(guide: str, text: str, language: str = "python") -> str:
    """The one block of a guide that contains a text."""
    [code] = [code for code in blocks(f"docs/guides/{guide}.md", language) if text in code]
    return code


def example(guide: str, text: str, names: dict[str, Any] | None = None) -> dict[str, Any]:
    """Run one block by itself, as a reader who copies it does."""
    return execute(block(guide, text), guide, names)


def save(code: str) -> None:
    Path(code.split("\n", maxsplit=1)[0].removeprefix("# ")).write_text(code)


def receipts(shop: Any) -> int:
    with shop.Session(shop.engine) as session:
        return sum(order.receipts for order in session.query(shop.Order))


@pytest.mark.parametrize(
    ("guide", "text", "now", "in_an_hour"),
    [
        ("pushing", "the order gets its id", 1, 1),
        ("pushing", "priority=", 0, 1),
        ("pushing", "push_many", 4, 4),
        ("pushing", "current_session", 2, 2),
        ("pushing", "queue.delete", 0, 0),
        ("unique", "max_delay", 0, 1),
        ("unique", "latest", 1, 1),
        ("transactional", "sa.Connection", 1, 1),
    ],
)
def test_an_example_sends_its_receipts(shop, queue, guide, text, now, in_an_hour):
    example(guide, text)
    queue.drain()
    assert receipts(shop) == now
    Clock(queue).advance(hours=1)
    queue.drain()
    assert receipts(shop) == in_an_hour
    assert not queue.size("default")


@pytest.mark.parametrize(
    ("guide", "job", "arguments", "status"),
    [
        ("handlers", "import_rows", [3], "done"),
        ("handlers", "hang", [], "retrying"),
        ("retries", "check_response", [200], "done"),
        ("retries", "check_response", [400], "failed"),
        ("retries", "check_response", [429], "retrying"),
        ("retries", "check_response", [503], "retrying"),
        ("retries", "collect_payment", ["open"], "done"),
        ("retries", "collect_payment", ["paid"], "discarded"),
        ("retries", "collect_payment", ["declined"], "failed"),
        ("retries", "collect_payment", ["pending"], "released"),
        ("isolated", "add_up", [10], "done"),
        ("chunked", "index_pages", ["/"], "done"),
    ],
)
def test_a_job_ends_as_its_guide_says(queue, guide, job, arguments, status):
    example(guide, f"def {job}(")[job].enqueue_now(*arguments)
    assert queue.drain().counts == {status: 1}


def test_a_secret_is_redacted(queue):
    pushed = example("pushing", "save_card")["save_card"].enqueue_now("s3cret")
    assert queue.lookup(pushed.id).arguments == {"card": "(sensitive)"}


def test_each_attempt_has_the_same_idempotency_key(queue, capsys):
    example("handlers", "uuid4")
    with worker_dies(queue):
        queue.drain()
    Clock(queue).advance(minutes=2)
    queue.drain().assert_all_done()
    first, second = capsys.readouterr().out.splitlines()
    assert first == second
    assert UUID(first.split()[1])


def test_the_lifespan_opens_the_client(shop, monkeypatch):
    monkeypatch.setitem(sys.modules, "httpx", MagicMock())
    names = example("handlers", "lifespan")
    with names["queue"] as queue:

        @queue.job(name="fetch")
        async def fetch():
            assert "http" in names["clients"]

        fetch.enqueue_now()
        queue.drain().assert_all_done()


@pytest.mark.parametrize(("lost", "printed"), [(False, "/\n"), (True, "")])
def test_a_lost_job_stops(queue, capsys, lost, printed):
    example("handlers", "crawl")["crawl"].function(Mock(lost=lost), ["/"])
    assert capsys.readouterr().out == printed


def test_a_job_runs_under_its_old_name(queue):
    with queue.begin() as session:
        queue.push_named(session, "shop.remind", {"order_id": 1})
    example("handlers", "aliases")
    queue.drain().assert_all_done()


def test_a_job_backs_off_fails_and_is_retried(queue, monkeypatch):
    pushed = example("retries", "call_bank")["call_bank"].enqueue_now()
    for seconds in (10, 60, 600):
        assert queue.drain().counts == {"retrying": 1}
        Clock(queue).advance(seconds=seconds)
    assert queue.drain().counts == {"failed": 1}
    export, *commands = block("retries", "failed retry", "sh").replace("42", str(pushed.id)).splitlines()
    monkeypatch.setenv(*export.removeprefix("export ").split("="))
    for command in commands:
        run(*shlex.split(command, comments=True)[1:])
    assert queue.drain().counts == {"retrying": 1}


def test_a_failure_pushes_the_apology(queue):
    example("retries", "apologize")["charge"].options(deadline=60).enqueue_now(1)
    Clock(queue).advance(minutes=2)
    assert [run.name for run in queue.drain() if run.status == "done"] == ["apologize"]


def test_a_late_job_is_discarded(queue):
    pushed = example("retries", "on_deadline")["send_login_code"].enqueue_now()
    Clock(queue).advance(minutes=6)
    assert not queue.drain().counts
    assert queue.lookup(pushed.id) is None


@pytest.mark.parametrize("attempts", [1, 5])
def test_a_payout_does_not_run_again_after_a_crash(queue, attempts):
    pushed = example("retries", "pay_out")["pay_out"].options(max_attempts=attempts).enqueue_now()
    with worker_dies(queue):
        queue.drain()
    Clock(queue).advance(minutes=2)
    queue.drain()
    assert queue.failed.get(pushed.id).reason == "worker_lost"


def test_a_job_is_due_tomorrow(queue):
    example("pushing", "available_at")
    Clock(queue).advance(hours=7)
    assert not queue.drain()
    Clock(queue).advance(hours=28)
    queue.drain().assert_all_done()


def test_the_progress_of_a_job_is_read(queue):
    names = example("results", "percent_done", example("results", "def write_invoice"))
    pushed = names["convert"].enqueue_now(4)
    assert names["percent_done"](pushed.id) is None
    queue.drain()
    assert names["percent_done"](pushed.id) == 100


def test_a_job_is_cancelled(queue):
    names = example("results", "def write_invoice")
    example("results", "queue.cancel(unwanted.id)", names)
    assert queue.failed.get(names["unwanted"].id).reason == "cancelled"
    example("results", "session=session", names)
    assert queue.failed.count(reason="cancelled") == 2


def test_a_cancellation_pushes_its_reaction(queue, capsys):
    names = example("results", "on_cancel", example("results", "def write_invoice"))
    queue.cancel(names["transcribe"].enqueue_now(7).id)
    queue.drain()
    assert capsys.readouterr().out == "recording 7 is no longer being transcribed\n"


def test_a_finished_job_runs_again(queue):
    names = example("results", "def write_invoice")
    queue.drain()
    example("results", "finished.rerun", names)
    queue.drain()
    assert queue.result(names["report"].pushed[names["pushed"].id]) == queue.result(names["pushed"].id)


def test_a_push_during_a_run_is_not_dropped(shop, queue):
    example("unique", "unique_until")
    example("unique", "unique_until")
    with worker_dies(queue):  # leaves the job running
        queue.drain()
    example("unique", "unique_until")
    assert queue.drain().counts == {"done": 1}


def test_steady_pushes_delay_a_debounced_job_for_ten_minutes(queue):
    runs = []
    for _ in range(14):
        example("unique", "max_delay")
        Clock(queue).advance(seconds=43)
        runs.append(len(queue.drain()))
    assert runs == [0] * 13 + [1]


@pytest.mark.parametrize(("text", "expected"), [("unique_for", [1, 0, 1]), ("queue.once", [1, 0, 0])])
def test_a_key_outlasts_its_job(queue, text, expected):
    runs = []
    for _ in expected:
        example("unique", text)
        runs.append(len(queue.drain()))
        Clock(queue).advance(minutes=40)
    assert runs == expected


def test_the_page_about_encryption_encrypts(shop, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", str(shop.engine.url))
    monkeypatch.setenv("QUEUE_KEYS", f"{key(1)},{key(2)}")
    exec(blocks("docs/guides/encryption.md", "python")[0], names := {"__name__": "calendars"})
    with names["queue"] as queue:
        with queue.begin() as session:
            names["sync_calendar"].push(session, 7, "s3cret")
            assert "s3cret" not in dump(session.connection(), queue)
        assert [run.status for run in queue.drain()] == ["done"]


def test_a_job_is_encrypted_and_its_key_rotated(queue, shop, monkeypatch):
    save(block("encryption", "# calendars.py"))
    with queue.begin() as session:
        queue.push_named(session, "calendars.sync_calendar", {"user_id": 7, "token": "s3cret"})
    monkeypatch.setenv("DATABASE_URL", str(shop.engine.url))
    [command] = calls_of_sqlqueue("docs/guides/encryption.md")
    assert shlex.split(block("encryption", "$NEW", "sh")) == ["QUEUE_KEYS=$NEW,$OLD", "sqlqueue", *command]
    for keys in (key(1), f"{key(2)},{key(1)}"):
        monkeypatch.setenv("QUEUE_KEYS", keys)
        run(*command)
        sys.modules.pop("calendars").queue.close()
        with queue.begin() as session:
            assert "s3cret" not in dump(session.connection(), queue)
    monkeypatch.setenv("QUEUE_KEYS", key(2))
    with example("encryption", "# calendars.py", {"__name__": "calendars"})["queue"] as rotated:
        rotated.drain().assert_all_done()


def test_the_worker_commits_for_a_transactional_handler(shop, queue):
    shop.send_receipt.function(1)
    example("transactional", "cancel_receipt")
    queue.drain().assert_all_done()
    assert receipts(shop) == 0


def test_a_handler_gets_a_session_of_the_factory(shop):
    with example("transactional", "autoflush")["queue"] as queue:

        @queue.job(name="check")
        def check(session: Session):
            assert not session.autoflush

        check.enqueue_now()
        queue.drain().assert_all_done()


def test_an_async_handler_writes_as_its_page_says(shop, queue):
    names = example("asyncio", "async def main")
    assert receipts(shop) == 1
    example("asyncio", "to_thread", names)
    with names["queue"]:
        assert asyncio.run(names["count_jobs"]()) == 0
    assert example("asyncio", "pool_size")["engine"].pool.size() == 20


def test_a_chunk_commits_its_writes(shop, queue):
    job = example("chunked", "count_receipts")["count_receipts"]
    job.enqueue_now(1)
    job.enqueue_now(1)
    queue.drain().assert_all_done()
    assert receipts(shop) == 2


def test_an_outage_releases_a_chunk(queue):
    names = example("chunked", "index_pages")
    names["print"] = Mock(side_effect=ConnectionError)
    for page in "ab":
        names["index_pages"].enqueue_now(page)
    assert queue.drain().counts == {"released": 2}


def test_a_backfill_resumes(shop, queue):
    save(block("long-jobs", "# jobs.py"))
    assert example("long-jobs", "stopping=True")["runs"].counts == {"released": 1, "done": 1}
    with queue.begin() as session:
        assert session.get(shop.Order, 1).email == "ann@example.com"


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [["embedded.py"], *(["-m", "sqlqueue", *call, "--max-jobs=1"] for call in calls_of_sqlqueue("docs/guides/isolated.md"))],
)
def test_a_runaway_regex_is_stopped(queue, directory, arguments):
    if "--fork" in arguments and sys.platform != "linux":
        pytest.skip("--fork needs Linux")
    save(block("isolated", "# jobs.py"))
    save(block("isolated", "# embedded.py").replace("Worker(queue)", "Worker(queue, max_jobs=1)"))
    pushed = import_module("jobs").search.options(max_attempts=1).enqueue_now("(a+)+$", "a" * 99 + "!")
    done = run_python(*arguments, cwd=directory, env=os.environ | {"PYTHONPATH": python_path(ROOT)})
    assert done.returncode == 0, done.stderr
    assert queue.failed.get(pushed.id).reason == "timed_out"


@pytest.mark.slow
@pytest.mark.parametrize("rolls_back", [False, True])
def test_the_tests_of_the_page_about_testing_pass(directory: Path, rolls_back: bool) -> None:
    *tests, own_conftest, own_test = blocks("docs/guides/testing.md", "python")[:-2]
    [conftest] = [code for code in blocks("docs/tutorial.md", "python") if code.startswith("# conftest.py")]
    files = [own_conftest, own_test] if rolls_back else [conftest, *tests]
    for code in files:
        save(code)
    printed = run_pytest(directory, "-p", "asyncio", "-o", "asyncio_default_fixture_loop_scope=function")
    assert f" {len(files) - 1} passed in " in printed, printed


@pytest.mark.slow
@pytest.mark.drivers({"sqlite": ["aiosqlite"], "postgresql": ["asyncpg", "psycopg"], "mysql": ["aiomysql"], "mariadb": ["asyncmy"]})
def test_the_async_rollback_fixture_leaves_nothing_behind(directory, fresh_database, driver, monkeypatch):
    conftest, test = blocks("docs/guides/testing.md", "python")[-2:]
    url = make_url(fresh_database.url)
    if url.get_backend_name() != "sqlite":
        conftest = re.sub(r"@event.*# only for SQLite\n.*\n.*\n", "", conftest)
    for code in (blocks("docs/recipes/fastapi.md", "python")[0], conftest, test, test.replace("test_api", "test_again")):
        save(code)
    save("# httpx.py\nfrom httpx2 import ASGITransport, AsyncClient")
    monkeypatch.setenv("DATABASE_URL", url.set(drivername=f"{url.get_backend_name()}+{driver}").render_as_string(hide_password=False))
    printed = run_pytest(directory, "-p", "asyncio", "-o", "asyncio_default_fixture_loop_scope=function")
    assert " 2 passed in " in printed, printed
    if url.get_backend_name() in ("mysql", "mariadb"):  # which commit a CREATE TABLE
        assert fresh_database.committed("SELECT id FROM orders") == []
    else:
        assert table_names(fresh_database.url) == set()


def test_a_failed_job_can_be_debugged_as_the_guide_says(shop, queue, monkeypatch):
    with queue.begin() as session:
        shop.place_order(session, "nowhere")
    queue.drain()
    Clock(queue).advance(minutes=1)
    queue.drain()
    with pytest.raises(ValueError, match="@"):
        example("developing", "queue.arguments")
    with queue.begin() as session:
        session.get_one(shop.Order, 2).email = "ann@example.com"
    monkeypatch.setenv("SQLQUEUE_APP", "shop:queue")
    for line in block("developing", "--to-queue", "sh").splitlines():
        run(*shlex.split(line)[1:])
    assert receipts(shop) == 1


STRUCTLOG_JOB = """\
# speaking.py
import structlog
from shop import queue

@queue.job(name="speak")
def speak():
    log = structlog.get_logger("billing").bind(name="Ann")
    log.info("paid", cents=100, items=[{"id": 1}])
    try:
        1 / 0
    except ZeroDivisionError as error:
        log.exception("first")
        log.warning("second", exc_info=True)
        caught = error
    log.warning("third", exc_info=caught)
"""


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--isolated"]])
def test_structlog_s_fields_stay_fields(directory, queue, options):
    save(block("developing", "structlog.configure"))
    save(STRUCTLOG_JOB)
    logs = []
    for line in block("developing", "log_setup", "sh").splitlines():
        with queue.begin() as session:
            queue.push_named(session, "speak", {})
        arguments = [*shlex.split(line), "-A", "shop", "--import", "speaking", "--stop-when-empty", *options]
        logs.append(run_python("-m", *arguments, cwd=directory, env=os.environ | {"PYTHONPATH": python_path(ROOT)}).stderr)
    text = re.sub(r"\x1b\[\d+m", "", logs[0])
    assert re.search(r"paid .*cents=100 .*job_id=1 job_name=speak", text), text
    paid, *errors = (line for line in map(json.loads, logs[1].splitlines()) if line["logger"] == "billing")
    assert paid.items() >= {"message": "paid", "cents": 100, "items": [{"id": 1}], "name": "Ann", "job_name": "speak"}.items()
    assert [(line["message"], line["error"]) for line in errors] == [(text, "ZeroDivisionError") for text in ("first", "second", "third")]
