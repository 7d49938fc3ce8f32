"""
Sentry's real SDK, in processes of their own because it patches the standard library. Nothing is sent anywhere.
"""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from tests.support.hosts import Host
from tests.support.sentry import Sent, run

pytestmark = pytest.mark.databases("sqlite")

WORK = "Worker(queue, stop_when_empty=True, concurrency=1).run()"


def message(event: dict[str, Any]) -> str:
    if "exception" in event:
        return event["exception"]["values"][-1]["value"]
    return event["logentry"]["message"].replace("%d", "%s").replace("%g", "%s") % tuple(event["logentry"]["params"] or ())


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.parametrize("name", ["plain", "async", "isolated"])
@pytest.mark.parametrize("has_handlers", [False, True])
def test_each_run_has_its_own_scope_and_its_error_is_reported_in_it_once(host: Host, name: str, has_handlers: bool) -> None:
    ids = {user: host.push(name, {"user": user}, max_attempts=1) for user in ("ann", "bob")}
    sent = run(host, "logging.basicConfig()" if has_handlers else "", WORK)
    assert sorted(map(message, sent.events)) == ["about ann", "about bob", "ann", "bob"]
    for event in sent.events:
        user = message(event).removeprefix("about ")
        assert event.get("user") == ({"id": "ann"} if user == "ann" else None)
        assert event["tags"] == {"region": "north", user: "was here", "job": name, "queue": "default"}
        assert event["contexts"]["job"] == {"id": ids[user], "name": name, "queue": "default", "attempt": 1}
        assert {crumb["message"] for crumb in event["breadcrumbs"]["values"]} <= {user, f"about {user}"}
        assert event["transaction"] == name
        if "exception" in event:
            assert event["exception"]["values"][-1]["stacktrace"]["frames"][-1]["vars"] == {"user": repr(user)}
    assert [span["name"] for span in sent.transactions] == [name, name]
    assert all(span["status"].endswith("error") for span in sent.transactions)
    assert len({span["trace_id"] for span in sent.transactions}) == 2


def test_a_run_continues_the_trace_of_its_push_and_the_worker_itself_has_no_spans(host: Host) -> None:
    push = """
        with sentry_sdk.start_span(name="request"), queue.begin() as session:
            app.transactional.options(headers={"baggage": "tenant=north"}).push(session)
            baggage = session.execute(queue.metadata.tables["sqlqueue_jobs"].select()).one().headers
        assert "tenant=north" in baggage and "sentry-trace_id" in baggage
        queue.schedule("yearly", "0 0 1 1 *", app.released.bind())
    """
    sent = run(host, push, WORK)
    request, job = sent.transactions
    assert (request["name"], job["name"], job["status"]) == ("request", "transactional", "ok")
    assert (job["trace_id"], job["parent_span_id"]) == (request["trace_id"], request["span_id"])
    assert [span["parent_span_id"] for span in sent.spans if span["name"] == "SELECT 4711"] == [job["span_id"]]
    assert {span["trace_id"] for span in sent.spans} == {request["trace_id"]}
    assert sent.events == []


def test_a_scheduled_run_starts_a_trace(host: Host) -> None:
    sent = run(host, "queue.schedule('often', app.transactional.bind(), every=1)", "Worker(queue, max_jobs=2).run()")
    assert [(span["name"], span.get("parent_span_id")) for span in sent.transactions] == [("transactional", None)] * 2
    assert len({span["trace_id"] for span in sent.transactions}) == 2


def test_sensitive_arguments_are_not_sent(host: Host) -> None:
    push = """
        def push():
            with queue.begin() as session:
                app.secret.push(session, "s3c" + "ret")
        push()
        sentry_sdk.capture_message("pushed")
    """
    sent = run(host, push, WORK)
    assert len(sent.events) == 3
    assert {value["type"] for value in sent.events[-1]["exception"]["values"]} == {"ExceptionGroup", "KeyError", "ValueError"}
    assert "s3cret" not in sent.text


def test_a_trace_has_no_parameters_of_a_push(host: Host) -> None:
    push = """
        with sentry_sdk.start_span(name="request"), queue.begin() as session:
            app.secret.push(session, "s3c" + "ret")
    """
    sent = run(host, push)
    assert any(span["name"].startswith("INSERT INTO sqlqueue_jobs") for span in sent.spans)
    assert "s3cret" not in sent.text


FAILING_PUSHES = """
    import asyncio, sqlite3, sqlalchemy as sa
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
    from sqlalchemy.orm import Session
    from sqlqueue import chain

    engine = sa.create_engine("sqlite://")  # it has no tables
    def bound():
        return app.secret.bind("s3c" + "ret")

    async def on_loop():
        async with AsyncSession(async_engine := create_async_engine("sqlite+aiosqlite://")) as session:
            try:
                await bound().push_async(session)
            finally:
                await async_engine.dispose()

    def quote_the_row(connection, cursor, statement, parameters, *rest):  # as PostgreSQL does for a constraint
        raise sqlite3.IntegrityError(f"Failing row contains {parameters}")

    def quoting(session):
        sa.event.listen(engine, "before_cursor_execute", quote_the_row)
        bound().push(session)

    def request(push, order=4711):
        try:
            with Session(engine) as session:
                push(session)
        except Exception as error:
            sentry_sdk.capture_exception(error)

    request(lambda session: bound().push(session))
    request(lambda session: chain(bound(), bound()).push(session))
    request(lambda session: asyncio.run(on_loop()))
    with queue.begin() as session:
        session.execute(sa.text("CREATE TRIGGER full BEFORE INSERT ON sqlqueue_stored_schedules BEGIN SELECT RAISE(ABORT, 'no'); END"))
    def schedule(unused):
        with queue.begin() as session:
            queue.schedules.set(session, "often", bound(), every=60)
    request(schedule)
    request(quoting)
"""


def test_the_report_of_a_failed_push_has_no_arguments(host: Host) -> None:
    sent = run(host, FAILING_PUSHES)
    assert "s3cret" not in sent.text
    reports = sent.events
    assert len(reports) == 5
    assert "no such table: sqlqueue_jobs" in message(reports[0])
    assert "Failing row contains" in message(reports[-1])
    assert reports[0]["exception"]["values"][-1]["stacktrace"]["frames"][0]["vars"]["order"] in (4711, "4711")


@pytest.mark.parametrize("captures_retries", [False, True])
def test_retries_are_reported_only_on_request(host: Host, monkeypatch: pytest.MonkeyPatch, captures_retries: bool) -> None:
    if captures_retries:
        monkeypatch.setenv("CAPTURE_RETRIES", "1")
    host.push("released")
    host.push("flaky", max_attempts=2)
    sent = run(host, "Worker(queue, max_jobs=3, concurrency=1).run()")
    expected = [("warning", "attempt 1")] * captures_retries + [("error", "attempt 2")]
    assert [(event["level"], message(event)) for event in sent.events] == expected
    assert [span["status"] for span in sent.transactions if span["name"] == "released"] == ["ok"]


def test_failures_outside_of_a_handler_are_reported_with_their_job(host: Host) -> None:
    names = ["killed", "unknown", "plain"]  # the last one lacks its argument
    ids = {name: host.push(name, max_attempts=1) for name in names}
    ids["released"] = host.push("released", deadline=0.001)
    sent = run(host, WORK)
    assert len(sent.events) == len(ids)
    assert {event["tags"]["job"]: event["contexts"]["job"]["id"] for event in sent.events} == ids
    assert [(event["transaction"], event["breadcrumbs"]["values"]) for event in sent.events] == [
        (event["tags"]["job"], []) for event in sent.events
    ]


@pytest.mark.slow
@pytest.mark.parametrize("latency", ["0", "1.5"])
def test_the_timeout_of_an_isolated_job_is_reported_once_although_its_child_is_killed(host: Host, monkeypatch, latency) -> None:
    monkeypatch.setenv("SENTRY_ANSWERS_AFTER", latency)
    host.push("slow", max_attempts=1)
    assert [event["exception"]["values"][-1]["type"] for event in run(host, WORK).events] == ["JobTimeout"]


def test_the_worker_reports_for_a_child_without_sentry(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LATE_INIT", "1")
    id = host.push("isolated", {"user": "ann"}, max_attempts=1)
    sent = run(host, "app.init(); logging.basicConfig()", WORK)
    assert [(message(event), event["contexts"]["job"]["id"]) for event in sent.events] == [("about ann", id), ("ann", id)]


@pytest.mark.slow
def test_a_stuck_job_is_not_reported_in_the_scope_of_the_first_job_with_a_timeout(host: Host) -> None:
    host.push("timed")
    host.push("stubborn")
    [event] = run(host, "from tests.support.internals import timeouts; timeouts.STUCK_AFTER = 0.05", WORK).events
    assert "is stuck" in message(event)
    assert (event["tags"]["job"], event["transaction"]) == ("stubborn", "stubborn")


def test_only_the_bad_item_of_a_chunk_is_reported(host: Host) -> None:
    push = """
        with queue.begin() as session:
            ids = [app.chunked.push(session, item).id for item in range(4)]
    """
    [event] = run(host, push, WORK).events
    assert (message(event), event["contexts"]["job"]["id"]) == ("1 items", host.queue.failed.list()[0].id)


def test_an_error_inside_sentry_changes_no_outcome(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """W3 for telemetry."""
    monkeypatch.setenv("BROKEN_HOOK", "1")
    id = host.push("flaky", max_attempts=1)
    run(host, WORK)
    assert host.await_failure(id).error_message == "attempt 1"


LEAVING = """
import logging, os, signal, threading, sentry_sdk
from sqlqueue import Queue
from tests.support.sentry_transport import Collecting

sentry_sdk.init("http://key@sentry.invalid/1", transport=Collecting, auto_enabling_integrations=False)
queue = Queue()

@queue.job(name="stay")
def stay(in_thread: bool):
    sentry_sdk.capture_message("last words")
    os.kill(os.getpid(), signal.SIGTERM)
    threading.Thread(target=threading.Event().wait, daemon=False).start() if in_thread else threading.Event().wait()
"""


@pytest.mark.parametrize(("in_thread", "options"), [(False, "--shutdown-timeout 0.1"), pytest.param(True, "", marks=pytest.mark.slow)])
def test_events_are_flushed_when_the_process_exits_without_waiting_for_a_thread(host: Host, in_thread: bool, options: str) -> None:
    (host.folder / "leaving.py").write_text(LEAVING)
    host.push("stay", {"in_thread": in_thread})
    worker = host.work(f"--app leaving:queue --log-format json {options}")
    assert worker.wait() == (0 if in_thread else 1)
    assert "last words" in [event.get("message") for event in Sent(host).events]
    assert ("without waiting" in json.loads(worker.log.splitlines()[-1])["message"]) == in_thread


@pytest.mark.slow
@pytest.mark.parametrize(("integrations", "has_log_events"), [("ours theirs", True), ("theirs", True), ("ours", True), ("ours", False)])
def test_the_failure_of_a_task_is_one_event(host, monkeypatch, integrations, has_log_events):
    monkeypatch.setenv("INTEGRATIONS", integrations)
    if not has_log_events:
        monkeypatch.setenv("NO_LOG_EVENTS", "1")
    sends = "tasks.slow.delay(); tasks.child.delay(); tasks.thread.delay(); tasks.actor.send()"
    imports = "import sentry_sdk; from sqlqueue import Worker; from tests.telemetry import sentry_tasks as tasks; queue = tasks.queue"
    assert host.python("-c", f"{imports}; {sends}; {WORK}; sentry_sdk.flush()").wait() == 0
    errors = [event["exception"]["values"][-1]["type"] if "exception" in event else message(event) for event in Sent(host).events]
    assert sorted(errors) == ["IndexError", "JobTimeout", "KeyError", "ValueError"]


def run_with_secrets(host: Host, function: str) -> Sent:
    code = f"import sentry_sdk; from tests.telemetry import sentry_secrets; sentry_secrets.{function}(); sentry_sdk.flush()"
    assert host.python("-c", code).wait() == 0
    return Sent(host)


@pytest.mark.parametrize("setup", ["", "ours", "logs", "ours logs"])
def test_nothing_that_sentry_collects_in_a_sensitive_run_has_the_secret(host, monkeypatch, setup):
    monkeypatch.setenv("SETUP", setup)
    sent = run_with_secrets(host, "work")
    assert [sent.text[max(found.start() - 300, 0) : found.end()] for found in re.finditer("s3cret", sent.text)] == []
    assert sum(event.get("message") == "about to fail" for event in sent.events) == (9 if "ours" in setup else 8)
    tasks = [event["extra"]["celery-job"] for event in sent.events if "celery-job" in event.get("extra", {})]
    assert {task["task_name"] for task in tasks} == {"child", "thread", "plain"}
    assert {"task_name": "plain", "args": ["harmless"], "kwargs": {}} in tasks


@pytest.mark.parametrize("setup", ["", "ours"])
def test_the_report_of_a_failed_send_has_no_secret(host, monkeypatch, setup):
    monkeypatch.setenv("SETUP", setup)
    sent = run_with_secrets(host, "send_in_vain")
    assert len(sent.events) == 3
    assert "s3cret" not in sent.text


@pytest.mark.slow
@pytest.mark.parametrize("general", ["", "LoggingIntegration()", "LoggingIntegration(event_level=logging.ERROR)"])
def test_an_error_that_a_worker_only_logs_is_one_event(host, general):
    sent = run(
        host,
        f"""
        from sentry_sdk.integrations.logging import LoggingIntegration
        from sqlqueue._model.logs import log
        from sqlqueue.sentry import SqlQueueIntegration
        from tests.support.sentry_transport import Collecting

        sentry_sdk.init("http://key@sentry.invalid/1", transport=Collecting, integrations=[SqlQueueIntegration(), {general}])
        log.warning("slow")
        log.error("job %d is stuck", 7)
        """,
    )
    assert [event["logentry"]["formatted"] for event in sent.events] == ["job 7 is stuck"]
