"""
Celery's prefork pool as isolated children: limits, termination, crashes, and the signals of processes.
"""

from __future__ import annotations

import json

import pytest
from celery import Celery
from celery.exceptions import TaskRevokedError, TimeLimitExceeded, WorkerLostError

from sqlqueue.celery import attach
from tests.support.hosts import await_death
from tests.support.workers import eventually

pytestmark = pytest.mark.any_database

WORK = "--app tests.processes.celery_app:queue --concurrency 2"


@pytest.fixture
def app(host):
    with Celery("sender", backend=f"file://{host.folder}", fixups=[], set_as_current=False) as app:
        attach(app, host.queue)
        yield app


def outcome(result):
    eventually(result.ready)
    return type(result.result) if isinstance(result.result, Exception) else result.result


def test_a_task_runs_in_a_child_that_sends_the_signals_of_a_process(host, app):
    result, worker = app.send_task("pid"), host.work(WORK)
    child, [parent] = outcome(result), worker.await_workers()
    assert worker.stop() == 0
    expected = [f"worker_init {parent}", f"worker_process_init {child}", f"worker_process_shutdown {child}", f"worker_shutdown {parent}"]
    assert (child != parent, host.notes("signals")) == (True, expected)


def test_limits_and_terminate_end_a_task_that_sleeps(host, app):
    host.work(WORK)
    terminated = app.send_task("sleep")
    [child] = host.notes("sleeping")
    terminated.revoke(terminate=True)
    await_death(child)
    soft, hard = app.send_task("sleep", soft_time_limit=0.2), app.send_task("sleep", time_limit=0.2, link_error=app.signature("errback"))
    assert [outcome(result) for result in (terminated, soft, hard)] == [TaskRevokedError, "tidied", TimeLimitExceeded]
    assert host.notes("errors") == ["TimeLimitExceeded"]


def test_a_task_that_kills_its_child_is_repeated_only_with_reject_on_worker_lost(host, app):
    names = ("early", "late", "rejected")
    results = [app.send_task(name) for name in names]
    host.work(WORK)
    assert [outcome(result) for result in results] == [WorkerLostError, WorkerLostError, None]
    assert [host.notes(name) for name in names] == [["False"], ["False"], ["False", "True"]]
    assert sorted(job.name for job in host.queue.failed.list()) == ["early", "late"]


@pytest.mark.parametrize("task", ["tell_in_child", "tell_in_thread"])
def test_without_a_logging_configuration_a_worker_prints_celerys_lines_but_no_arguments(host, app, task):
    app.send_task(task, ["hunter2"])
    worker = host.work(f"{WORK} --stop-when-empty --log-format json")
    assert worker.wait() == 0
    lines = [json.loads(line) for line in worker.log.splitlines()]
    theirs = [(line["logger"], line["level"], line["job_name"]) for line in lines if not line["logger"].startswith("sqlqueue")]
    assert theirs == [("shop.tasks", "info", task), ("celery.app.trace", "error", task)]
    assert "hunter2" not in worker.log


@pytest.mark.parametrize(
    ("task", "signal"), [("tell_in_thread", "setup_logging"), ("tell_in_child", "setup_logging"), ("tell_in_child", "celeryd_init")]
)
def test_an_application_that_configures_logging_gets_each_of_celerys_lines_once(host, app, monkeypatch, task, signal):
    monkeypatch.setenv("CONFIGURE_LOGGING_ON", signal)
    app.send_task(task, ["hunter2"])
    worker = host.work(f"{WORK} --stop-when-empty --log-format json")
    assert worker.wait() == 0
    assert [worker.log.count(text) for text in ("a line of the task", "] received", "raised unexpected", "hunter2")] == [1, 1, 1, 0]
