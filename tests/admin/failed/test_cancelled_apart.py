"""
Counts, metrics and the dashboard show cancelled jobs apart from failed ones.
"""

import json
import math
import re
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa
from prometheus_client import generate_latest
from starlette.testclient import TestClient

from sqlqueue import Fail, batch
from sqlqueue.prometheus import Metrics
from sqlqueue.web import dashboard
from tests.support.cli import done, refused
from tests.support.internals import report_cache
from tests.support.large_tables import fill
from tests.support.metrics import samples
from tests.support.workers import work_off


@pytest.fixture
def shop(queue):
    """A batch with one failed member and two cancelled ones."""

    @queue.job(name="send")
    def send(order: int):
        raise Fail("no route")

    with queue.begin() as session:
        id = batch([send.bind(4711), *[send.options(delay=600).bind(4711)] * 2]).push(session).id
    queue.drain()
    cancelled = [job.id for job in queue.search(state="delayed")]
    assert all(map(queue.cancel, cancelled))
    return {"batch": id, "failed": queue.failed.list(reason="failed_by_job")[0].id, "cancelled": cancelled}


@pytest.fixture
def command(database):
    return lambda line: done(*line.split(), "--url", database.url)


@pytest.fixture
def get(queue):
    with TestClient(dashboard(queue, authorize=lambda request: "ann")) as client:
        yield lambda path: client.get(path).raise_for_status().text


def gauges(metrics):
    found = samples(generate_latest(metrics.registry).decode())
    return [found.get((f"sqlqueue_{name}",)) for name in ("failed_jobs", "cancelled_jobs", "counts_exact")]


def figure(page, id):
    return int(re.search(rf'id="{id}"[^>]*>\D*(\d+)', page)[1])


def listed(page):
    return {int(id): state for id, state in re.findall(r'id="job-(\d+)".*?class="tag (\w+)"', page, re.DOTALL)}


def test_status_and_metrics_count_them_apart(shop, queue, command):
    assert "1 failed: sqlqueue failed list --skip-cancelled\n2 cancelled: sqlqueue jobs list --state cancelled\n" in command("status")
    assert json.loads(command("status --json")).items() >= {"failed": 1, "cancelled": 2}.items()
    assert gauges(Metrics(queue)) == [1, 2, 1]


def test_scrapes_of_a_large_table_stay_exact_and_read_only_the_periods_that_have_changed(queue, engine, monkeypatch):
    def scrape():
        reads.clear()
        return *gauges(metrics), len(reads)

    def note(connection, cursor, statement, *more):
        if "reason" in statement:
            reads.append(statement)

    monkeypatch.setattr("sqlqueue._admin.jobs.failed_counts.PERIOD_ROWS", 2)
    monkeypatch.setattr(report_cache, "CACHE_FROM", math.inf)
    now = datetime.now(UTC)
    oldest, _, cancelled = (
        fill(engine, queue, "failed", 3, reason=reason, failed_at=now - timedelta(hours=hours))
        for hours, reason in ((3, "exception"), (2, "exception"), (1, "cancelled"))
    )
    metrics = Metrics(queue)
    reads = []
    sa.event.listen(sa.Engine, "before_cursor_execute", note)
    try:
        assert [scrape(), scrape()] == [(6, 3, 1, 4), (6, 3, 1, 1)]
        queue.failed.forget(id=cancelled[0])
        fill(engine, queue, "failed", 1, reason="cancelled")
        fill(engine, queue, "failed", 1)
        assert scrape() == (7, 3, 1, 2)
        queue.failed.forget(id=oldest)
        assert [scrape(), scrape()] == [(4, 3, 1, 2), (4, 3, 1, 1)]
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", note)


@pytest.mark.any_database
def test_a_count_that_takes_too_long_gives_no_number_that_an_alert_could_see_rise(shop, queue, monkeypatch):
    monkeypatch.setattr("sqlqueue.prometheus.COUNT_TIME_LIMIT", 0)
    assert gauges(Metrics(queue)) == [None, None, 0]


@pytest.mark.any_database
def test_a_cancelled_run_that_raises_is_no_failure(queue):
    @queue.job(name="send", max_attempts=1)
    def send():
        queue.cancel(id)
        raise OSError("its file is gone")

    metrics = Metrics(queue)
    id = send.enqueue_now().id
    work_off(queue)
    assert gauges(metrics) == [0, 1, 1]
    assert samples(generate_latest(metrics.registry).decode())["sqlqueue_runs_total", "send", "failed"] == 0
    assert [(stats.runs, stats.failure_rate) for stats in queue.job_stats()] == [(1, 0)]


def test_programs_find_them_among_the_failed_jobs_or_apart(shop, queue, command):
    assert [job.state for job in queue.search(state="failed")] == ["failed"] * 3
    assert [job.id for job in queue.search(state="cancelled")] == shop["cancelled"]
    assert (queue.failed.count(), queue.failed.count(skip_cancelled=True)) == (3, 1)
    assert [job["id"] for job in json.loads(command("failed list --skip-cancelled --json"))] == [shop["failed"]]
    assert [group["reason"] for group in json.loads(command("failed list --group --skip-cancelled --json"))] == ["failed_by_job"]
    job = json.loads(command("jobs list --state cancelled --json"))[0]
    assert (job["state"], job["status"], job["reason"]) == ("failed", "failed", "cancelled")


@pytest.mark.any_database
def test_commands_call_them_cancelled(shop, command, database):
    id = str(shop["cancelled"][0])
    assert [line.split()[3] for line in command("jobs list --state all").splitlines()[1:]] == ["cancelled", "cancelled", "failed"]
    assert "failed" not in command(f"jobs show {id}")
    assert refused(1, "jobs", "run", id, "--url", database.url) == f"job {id} is cancelled"


def test_a_batch_counts_them_apart(shop, queue, command, get):
    id = shop["batch"]
    assert f"failed      1: {shop['failed']} (sqlqueue failed show {shop['failed']})\ncancelled   2\n" in command(f"batches show {id}")
    assert command("batches list").split()[-4:] == ["3", "1", "2", "0"]
    assert json.loads(command(f"batches show {id} --json")).items() >= {"failed": 3, "cancelled_members": 2}.items()
    page = get(f"/batches/{id}")
    assert [figure(page, f"tile-{state}") for state in ("done", "failed", "cancelled")] == [0, 1, 2]
    assert re.findall(r'data-label="(?:Failed|Cancelled)">(\d+)', get("/batches")) == ["1", "2"]


@pytest.mark.any_database
def test_a_batch_has_no_failures_if_its_members_were_cancelled(queue, command, get):
    with queue.begin() as session:
        id = batch([queue.job(name="send")(lambda: None).bind()]).push(session).id
    queue.cancel(queue.find()[0].id)
    assert "state       finished\n" in command(f"batches show {id}")
    assert "with failures" not in get("/batches") + get(f"/batches/{id}")


def test_the_dashboard_counts_and_lists_them_apart(shop, get):
    page = get("/")
    assert [figure(page, id) for id in ("tile-failed", "failed-default", "cancelled-default")] == [1, 1, 2]
    assert "failure-2" not in page
    for search in ("", "?q=4711"):
        assert [figure(get(f"/jobs/counts{search}"), f"tab-{tab}") for tab in ("all", "failed", "cancelled")] == [3, 1, 2]
    failed = {shop["failed"]: "failed"}
    cancelled = dict.fromkeys(shop["cancelled"], "cancelled")
    assert listed(get("/failed")) == listed(get("/jobs?state=failed")) == failed
    assert listed(get("/failed?reason=cancelled")) == listed(get("/jobs?state=cancelled")) == cancelled
    assert listed(get("/jobs")) == failed | cancelled
    page = get(f"/jobs/{shop['cancelled'][0]}")
    assert ('class="tag cancelled"' in page, "failed permanently" in page, 'id="retry"' in page) == (True, False, True)
