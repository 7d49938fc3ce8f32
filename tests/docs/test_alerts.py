"""
The manual's rule file, evaluated by promtool on what the exporter reports before and during each kind of trouble.
"""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Annotated

import pytest
from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from sqlqueue import Fail, Fixed, Queue, Sensitive
from sqlqueue.prometheus import Metrics
from sqlqueue.testing import Clock
from tests.support.encryption import key
from tests.support.internals import wait_for_shards
from tests.support.manual import blocks
from tests.support.network import Network
from tests.support.relay import Scripted
from tests.support.servers import needed
from tests.support.stepped import SteppedWorker
from tests.support.workers import push, work_off

pytestmark = [pytest.mark.integration, pytest.mark.any_database]

[RULES] = blocks("docs/operations/monitoring.md", "yaml")
MINUTES = 20  # of each phase


def scrape(metrics):
    families = text_string_to_metric_families(generate_latest(metrics.registry).decode())
    return {(sample.name, *sample.labels.items()): sample.value for family in families for sample in family.samples}


def series(before, during):
    """Two targets that report one scrape each minute, and then the other. A counter keeps growing by the difference."""
    for one in before | during:
        name, *labels = one
        values = f"{before[one]:f}+0x{MINUTES - 1}" if one in before else f"_x{MINUTES}"
        growth = during.get(one, 0) - before.get(one, 0) if name.endswith("_total") else 0
        values += f" {during[one]:f}+{growth:f}x{MINUTES}" if one in during else " stale"
        for instance in "ab":
            selector = ",".join(f'{label}="{value}"' for label, value in [*labels, ("job", "shop"), ("instance", instance)])
            yield {"series": f"{name}{{{selector}}}", "values": values}


@pytest.fixture
def expect(tmp_path):
    """Checks that nothing fires before the trouble, and each of these alerts once after twelve minutes of it."""
    found = shutil.which("promtool")
    promtool = needed(Path(found) if found else None, "promtool", "sqlite")

    def firing(minute, alerts):
        samples = [{"labels": f'{{alertname="Sqlqueue{alert}"}}', "value": 1} for alert in alerts]
        return {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{minute}m", "exp_samples": samples}

    def expect(before, during, *alerts):
        checks = [firing(MINUTES - 1, []), firing(MINUTES + 12, alerts)]
        test = {"interval": "1m", "input_series": list(series(before, during)), "promql_expr_test": checks}
        (tmp_path / "rules.yml").write_text(RULES)
        (tmp_path / "test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))
        ran = subprocess.run([promtool, "test", "rules", "test.yml"], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert ran.returncode == 0, ran.stdout + ran.stderr

    return expect


@pytest.fixture
def metrics(queue):
    queue.job(name="sound")(lambda: None)
    return Metrics(queue)


@pytest.fixture
def worker(queue):
    """It is alive, and does nothing unless it is stepped."""
    with SteppedWorker(queue) as worker:
        yield worker


def test_sound_jobs_a_rare_retry_and_an_old_failure_raise_no_alert(queue, metrics, worker, expect):
    divide = queue.job(name="divide", backoff=Fixed(600))(lambda by: 1 / by)
    divide.options(max_attempts=1).enqueue_now(0)
    worker.run_until(lambda: worker.counts["failed"])
    before = scrape(metrics)
    for by in range(10):
        divide.enqueue_now(by)
    worker.run_until(lambda: worker.counts["done"] == 9 and worker.counts["retrying"])
    expect(before, scrape(metrics))


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("way", ["refuses", "is silent"])
def test_a_dead_database(database, worker, expect, monkeypatch, way):
    with Network(database.url) as network, Queue(network.url) as distant:
        metrics = Metrics(distant)
        before = scrape(metrics)
        if way == "refuses":
            network.refuse()
        else:
            wait_for_shards(monkeypatch, 0.1)
            network.cut("swallow")
        during = scrape(metrics)
        network.close()
    expect(before, during, "DatabaseDown")


def test_the_last_worker_takes_the_metrics_with_it(metrics, worker, expect):
    expect(scrape(metrics), {}, "NoWorkers")


def test_stopped_workers_as_a_web_application_reports_them(queue, metrics, expect):
    with SteppedWorker(queue):
        before = scrape(metrics)
    expect(before, scrape(metrics), "NoWorkers")


def test_dead_workers(queue, metrics, worker, expect):
    before = scrape(metrics)
    Clock(queue).advance(minutes=2)  # without a heartbeat
    expect(before, scrape(metrics), "NoWorkers", "WorkerDied")
    with SteppedWorker(queue):
        expect(before, scrape(metrics), "WorkerDied")


def test_jobs_that_fail(queue, metrics, worker, expect):
    @queue.job(name="broken")
    def broken():
        raise Fail("no such customer")

    before = scrape(metrics)
    broken.enqueue_now()
    worker.run_until(lambda: worker.counts["failed"])
    expect(before, scrape(metrics), "JobsFailed", "RunsFailing")


def test_jobs_that_keep_retrying_among_many_sound_ones(queue, metrics, worker, expect):
    queue.job(name="broken", backoff=Fixed(600))(lambda: 1 / 0)
    before = scrape(metrics)
    push(queue, "broken")
    push(queue, "sound", 10)
    worker.run_until(lambda: worker.counts["done"] == 10 and worker.counts["retrying"])
    expect(before, scrape(metrics), "RunsFailing")


def test_a_backlog(queue, metrics, expect):
    with SteppedWorker(queue, "other"):
        before = scrape(metrics)
    push(queue, "sound")
    Clock(queue).advance(minutes=6)
    with SteppedWorker(queue, "other"):
        expect(before, scrape(metrics), "Backlog")


def test_a_broker_that_is_down(queue, metrics, expect):
    broker = Scripted()
    broker.answer = broker.be_away
    events = queue.relay("events", broker)
    with SteppedWorker(queue):
        before = scrape(metrics)
    events.enqueue_now("orders.paid", 1)
    Clock(queue).advance(minutes=6)
    with SteppedWorker(queue) as worker:
        worker.run_until(lambda: worker.counts["released"])
        expect(before, scrape(metrics), "RelayBehind")


def test_a_missing_encryption_key(engine, metrics, worker, expect):
    def log_in(password: Annotated[str, Sensitive]): ...

    before = scrape(metrics)
    with Queue(engine, encryption_keys=[key(1)]) as old, Queue(engine, encryption_keys=[key(2)]) as new:
        old.job(name="log_in")(log_in).enqueue_now("dummy")
        new.job(name="log_in")(log_in)
        new.drain(limit=1)
    expect(before, scrape(metrics), "KeyMissing")


@pytest.mark.databases("sqlite")
def test_settlements_that_the_database_refuses(fresh_database, expect):
    with Queue(fresh_database.url) as queue:
        queue.job(name="sound")(lambda: None)
        with queue.begin() as session:
            queue.metadata.create_all(connection := session.connection())
            connection.exec_driver_sql("CREATE TRIGGER refuse BEFORE DELETE ON sqlqueue_jobs BEGIN SELECT RAISE(ABORT, 'no'); END")
        metrics = Metrics(queue)
        with SteppedWorker(queue, "other"):
            before = scrape(metrics)
            push(queue, "sound")
            work_off(queue, lease=2)
            expect(before, scrape(metrics), "SettlementErrors")


def test_each_alert_has_a_test():
    assert [alert for alert in re.findall(r"alert: Sqlqueue(\w+)", RULES) if f'"{alert}"' not in Path(__file__).read_text()] == []
