"""
The supervising process does not import the application, and its lines reach the application's log handlers all the same.
"""

from __future__ import annotations

import os
import signal

import pytest

from tests.support.workers import eventually

pytestmark = [pytest.mark.databases("sqlite"), pytest.mark.slow]

CONFIGURE = """
import logging
logging.basicConfig(level=logging.INFO, format="app %(process)d %(levelname)s %(name)s %(message)s")
"""


@pytest.fixture
def work(host):
    def start(options, code=CONFIGURE):
        (host.folder / "logs.py").write_text(code)
        return host.work(f"--import logs {options}")

    return start


def lines_with(group, words):
    return [line for line in group.log.splitlines() if words in line]


@pytest.mark.parametrize("options", ["--processes 1", "--processes 2", "--processes 1 --metrics-port 0"])
def test_the_first_line_goes_to_the_handlers_of_the_application_once(work, options):
    group = work(f"{options} --stop-when-empty")
    assert group.wait() == 0
    (line,) = lines_with(group, "supervising")
    assert line.startswith(f"app {group.process.pid} INFO sqlqueue supervising")
    assert all(line.startswith("app ") for line in group.log.splitlines())


def test_the_level_of_the_application_applies(work):
    group = work("--processes 1 --stop-when-empty", "import logging; logging.getLogger('sqlqueue').setLevel('WARNING')")
    assert group.wait() == 0
    assert lines_with(group, "supervising") == []


@pytest.mark.parametrize("processes", [1, 2])
def test_the_death_of_a_worker_is_logged_by_another_one_or_by_its_successor(work, processes):
    group = work(f"--processes {processes}")
    os.kill(group.await_workers(processes)[0], signal.SIGKILL)
    group.await_workers(processes + 1)
    assert group.stop() == 0
    (line,) = lines_with(group, "was killed by SIGKILL")
    assert line.startswith(f"app {group.process.pid} ERROR sqlqueue worker process")


def test_a_line_that_a_frozen_worker_does_not_take_is_printed(work):
    group = work("--processes 2")
    dying, frozen = group.await_workers(2)
    os.kill(frozen, signal.SIGSTOP)
    os.kill(dying, signal.SIGKILL)
    group.await_log("was killed by SIGKILL")
    os.kill(frozen, signal.SIGCONT)
    assert group.stop() == 0


def test_lines_are_printed_if_no_worker_loads_the_application(work):
    group = work("--reload", "1 / 0")
    eventually(lambda: "waiting for a file to change" in group.log)
    assert "supervising 1 worker process" in group.log
    assert group.stop() == 0


def test_a_handler_that_raises_does_not_stop_the_heartbeats(work):
    code = "import logging\nlogging.getLogger('sqlqueue').addFilter(lambda record: 'supervising' not in record.msg or 1 / 0)"
    group = work("--processes 1", code)
    group.await_workers()
    assert group.stop() == 0
    assert "Traceback" not in group.log
