"""
`sqlqueue work` with --processes, --reload and --exit-on-stuck.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from urllib.request import ProxyHandler, build_opener

import pytest
from click.testing import CliRunner

from sqlqueue.cli import main
from tests.support.extras import hint_for
from tests.support.hosts import Host, await_death
from tests.support.servers import Database
from tests.support.workers import PATIENCE, eventually

pytestmark = [pytest.mark.databases("sqlite"), pytest.mark.slow]


def test_a_group_shares_jobs_metrics_and_health_and_replaces_a_dead_worker(host: Host, database: Database) -> None:
    group = host.work("--processes 2 --concurrency 1 --metrics-port 0")
    (port,) = group.await_log(r"served on port (\d+)")

    def metrics() -> str:
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}/metrics", timeout=PATIENCE) as response:
            return response.read().decode()

    host.push("wait")
    host.push("wait")
    assert set(map(int, host.notes("wait", 2))) == set(group.await_workers(2))
    (host.folder / "go").touch()
    both = 'sqlqueue_runs_total{name="wait",status="done"} 2.0'
    eventually(lambda: both in metrics())
    assert CliRunner().invoke(main, ["health", "--url", database.url]).exit_code == 0

    host.push("segfault", max_attempts=1)
    workers = group.await_workers(3)
    assert "< segfault (" in group.log
    assert "was killed by SIGSEGV" in group.log
    assert both in metrics()
    assert group.stop() == 0
    assert host.notes("done") == ["wait", "wait"]  # the application's listeners hear of each job once
    await_death(*workers)


def test_a_signal_to_every_process_counts_once(host: Host) -> None:
    host.push("wait")
    group = host.work("--processes 1")
    (worker,) = host.notes("wait")
    os.kill(int(worker), signal.SIGTERM)
    group.process.terminate()
    group.await_log("no more jobs are taken", 2)
    (host.folder / "go").touch()
    assert group.wait() == 0
    assert host.notes("done") == ["wait"]


def test_a_second_signal_returns_the_running_jobs(host: Host) -> None:
    host.push("wait")
    group = host.work("--processes 1")
    host.notes("wait")
    group.process.send_signal(signal.SIGINT)
    group.await_log("SIGINT: no more jobs are taken")
    assert group.stop(signal.SIGINT) == 1
    assert [(row.total, row.reserved) for row in host.queue.stats()] == [(1, 0)]


def test_a_frozen_worker_is_killed_and_the_log_says_where_it_stood(host: Host) -> None:
    id = host.push("hold_gil", max_attempts=1)
    group = host.work("--processes 1 --lease 3s --log-format JSON")
    assert host.await_failure(id).reason == "worker_lost"  # found by its successor
    (frozen,) = host.notes("hold_gil")
    await_death(frozen)
    assert group.stop() == 0
    expected = f"worker process {frozen} has been frozen for longer than its lease of 3 s and is killed; it is at hold_gil ("
    assert any(json.loads(line)["message"].startswith(expected) for line in group.log.splitlines())


def test_even_a_frozen_worker_dies_with_its_supervisor(host: Host) -> None:
    host.push("hold_gil")
    group = host.work("--processes 1")
    frozen = host.notes("hold_gil")
    group.stop(signal.SIGKILL)
    await_death(*frozen)


def test_the_pause_grows_while_workers_keep_crashing(host: Host) -> None:
    for _ in range(2):
        host.push("segfault", max_attempts=1)
    group = host.work("--processes 1 --concurrency 1")
    assert group.await_log(r"starting another in ([\d.]+) s", 2) == ["0.5", "1"]
    assert group.stop() == 0


def test_a_worker_is_replaced_after_max_jobs_but_not_when_the_queue_is_empty(host: Host) -> None:
    for _ in range(3):
        host.push("mail")
    assert host.work("--processes 1 --max-jobs 2 --stop-when-empty --max-memory 2G --max-time 1h30m").wait() == 0
    first, second, third = host.notes("mail")
    assert first == second != third


def test_max_time_ends_the_group_also_during_a_slow_import(host: Host) -> None:
    (host.folder / "slow.py").write_text("import time; time.sleep(120)")
    code = "import os; os.sched_setaffinity(0, [min(os.sched_getaffinity(0))]); from sqlqueue.__main__ import main; main()"
    group = host.python("-c", code, "work", "--processes", "Auto", "--max-time", "1s", "--import", "slow")
    assert group.wait() == 0
    assert "supervising 1 worker process\n" in group.log


def test_a_restart_ends_the_group(host: Host) -> None:
    host.push("mail")
    group = host.work("--processes 1")
    host.notes("mail")
    host.queue.restart_workers()
    assert group.wait() == 0


@pytest.mark.parametrize(
    ("option", "code", "message"), [("--app nowhere:queue", 2, "there is no module nowhere"), ("--url sqlite:///empty.db", 1, "migrate")]
)
def test_a_group_that_cannot_start_fails_like_one_worker(host: Host, option: str, code: int, message: str) -> None:
    group = host.work(f"--processes 2 --wait-for-database 0 {option}")
    assert group.wait() == code
    (error,) = group.await_log("Error: .*")
    assert message in error


@pytest.mark.parametrize(
    ("options", "message"),
    [
        *((f"--processes {count}", "from 1 to 256, or auto") for count in ("0", "-1", "1.5", "many", "257")),
        ("--processes 2 --once", "cannot be used together"),
        ("--reload --once", "cannot be used together"),
        ("--processes 2 --concurrency 0", "concurrency"),
        ("--max-time soon", "--max-time"),
        ("--max-memory much", "--max-memory"),
        ("--reload", hint_for("reload")),
    ],
)
def test_wrong_options_are_refused_before_a_process_starts(options: str, message: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "watchfiles", None)
    result = CliRunner().invoke(main, ["work", *options.split()])
    assert result.exit_code == 2
    assert message in result.output


def test_reload_runs_the_new_code_and_survives_a_syntax_error(host: Host) -> None:
    def save(expression: str) -> None:
        draft = host.folder / "draft"
        draft.write_text(f"from tests.support.apps.host_app import *\n@queue.job(name='say')\ndef say(): note('say', {expression})\n")
        draft.replace(host.folder / "edited.py")

    save("'old'")
    host.push("say")
    group = host.work("--reload --import edited")
    assert host.notes("say") == ["old"]
    save("(")
    group.await_log("waiting for a file to change")
    assert "SyntaxError" in group.log
    host.push("say")
    save("'brand new'")
    assert host.notes("say", 2) == ["old", "brand new"]
    assert group.stop() == 0


def test_exit_on_stuck_works_while_the_gil_is_held(host: Host) -> None:
    host.push("regex")
    worker = host.work("--lease 3 --exit-on-stuck")
    assert worker.wait() == 1
    assert " in regex\n" in worker.log
