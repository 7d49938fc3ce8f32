"""
A worker and the system around it: hangups, the interpreter's flags, threads that jobs leave, and CPU quotas.
"""

import signal

import pytest

from sqlqueue.cli import main

JOBS = """
import os, signal, sys, threading, time
from sqlqueue import Queue, Worker

queue = Queue(os.environ["SQLQUEUE_URL"])

@queue.job(name="wait")
def wait():
    print("began", flush=True)
    while not os.path.exists("go"):
        time.sleep(0.01)

@queue.job(name="linger")
def linger():
    threading.Thread(target=threading.Event().wait, name="forgotten", daemon=False).start()

@queue.job(name="flags", isolated=True)
def flags():
    print("flags", sys.flags.isolated, sys.flags.ignore_environment, sys.flags.no_user_site, sys.get_int_max_str_digits())
"""

pytestmark = pytest.mark.databases("sqlite")


@pytest.fixture(autouse=True)
def jobs(tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS)


def start(host, before, options=""):
    code = f"import signal, sqlqueue.__main__ as program; {before}; program.main()"
    return host.python("-c", code, "work", "--app", "jobs:queue", *options.split())


@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_a_hangup_lets_the_running_job_finish_and_is_never_a_second_signal(host, options):
    host.push("wait")
    program = start(host, "signal.signal(signal.SIGHUP, signal.SIG_DFL)", options)
    program.await_log("began")
    program.process.send_signal(signal.SIGHUP)
    program.await_log("SIGHUP: no more jobs are taken")
    program.process.send_signal(signal.SIGHUP)
    program.process.send_signal(signal.SIGTERM)
    (host.folder / "go").touch()
    assert program.wait() == 0
    assert "1 done" in program.log


@pytest.mark.parametrize("handler", ["signal.SIG_IGN", "lambda *_: None"])
def test_a_hangup_that_is_ignored_or_handled_at_the_start_stays_so(host, handler):
    program = start(host, f"signal.signal(signal.SIGHUP, {handler})")
    program.await_workers()
    program.process.send_signal(signal.SIGHUP)
    host.push("wait")
    program.await_log("began")
    (host.folder / "go").touch()
    assert program.stop() == 0
    assert "stopped (SIGTERM)" in program.log


@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_a_thread_that_a_job_has_left_is_named_and_the_worker_exits(host, options):
    """H4: a worker that has stopped exits."""
    with (host.folder / "jobs.py").open("a") as file:
        file.write("import sqlqueue._worker.process.forced_exit as forced_exit; forced_exit.STAGE_TIMEOUT = 0.1")
    host.push("linger")
    program = start(host, "pass", f"--stop-when-empty {options}")
    assert program.wait() == 0
    assert "exiting without waiting for these threads: forgotten" in program.log


@pytest.mark.parametrize(("flags", "expected"), [("-I", "1 1 1 4300"), ("-E -s -Xint_max_str_digits=999", "0 1 1 999")])
def test_children_keep_the_flags_of_the_interpreter(host, flags, expected):
    host.push("flags")
    program = host.python(*flags.split(), "-m", "sqlqueue", "work", "--app", "jobs:queue", "--stop-when-empty")
    assert program.wait() == 0
    assert f"flags {expected}" in program.log


@pytest.mark.slow
@pytest.mark.parametrize(("command", "imports"), [("-m shop", "from . import other"), ("shop", "import other")])
def test_isolated_jobs_may_live_in_the_main_module_of_a_package(host, command, imports):
    (package := host.folder / "shop").mkdir()
    (package / "other.py").touch()
    (package / "__main__.py").write_text(f"{imports}\n{JOBS}\nif __name__ == '__main__': Worker(queue, stop_when_empty=True).run()")
    host.push("flags")
    program = host.python(*command.split())
    assert program.wait() == 0
    assert "flags 0" in program.log


@pytest.mark.parametrize(
    ("groups", "files", "expected"),
    [
        ("0::/", {"cpu.max": "250000 100000"}, 3),
        ("0::/a/b", {"a/b/cpu.max": "200000 100000"}, 2),
        ("0::/a/b", {"a/b/cpu.max": "max 100000", "a/cpu.max": "400000 100000", "cpu.max": "500000 100000"}, 4),
        ("4:cpu,cpuacct:/a\n0::/", {"cpu,cpuacct/a/cpu.cfs_quota_us": "50000", "cpu,cpuacct/a/cpu.cfs_period_us": "100000"}, 1),
        ("4:cpu:/docker/id", {"cpu/cpu.cfs_quota_us": "200000", "cpu/cpu.cfs_period_us": "100000"}, 2),
        ("4:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 64),
        ("", {}, 64),
    ],
)
def test_processes_auto_follows_the_lowest_quota_of_its_cgroups(tmp_path, monkeypatch, groups, files, expected):
    for name, text in {"groups": groups, **files}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    monkeypatch.setattr("sqlqueue._worker.group.cores.CGROUPS", tmp_path, raising=False)
    monkeypatch.setattr("sqlqueue._worker.group.cores.OWN_CGROUPS", tmp_path / "groups", raising=False)
    monkeypatch.setattr("os.sched_getaffinity", lambda pid: range(64), raising=False)
    assert main.commands["work"].make_context("work", ["--processes", "auto"], obj={}).params["processes"] == expected
