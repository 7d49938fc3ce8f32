"""
Workers under the programs that start and stop them in production.
"""

import os
import shutil
import signal
import sys
import sysconfig
import time
from contextlib import suppress

import pytest
from celery import Celery

from sqlqueue.celery import attach
from tests.support.hosts import await_death, descendants_of, frozen

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

WORKERS = {
    "work": "-m sqlqueue work",
    "processes": "-m sqlqueue work --processes 2",
    "celery": "-m celery -A tests.processes.celery_shop worker --without-mingle -c 1",
}
SUPERVISORD = """
[supervisord]
nodaemon=true
[program:worker]
command={command}
stopwaitsecs=120
redirect_stderr=true
stdout_logfile=/dev/stdout
stdout_logfile_maxbytes=0
"""


def launch(host, launcher, worker):
    program = shutil.which(launcher, path=os.pathsep.join([sysconfig.get_path("scripts"), os.defpath]))
    if program is None:
        pytest.skip(f"{launcher} is not installed")
    command = [sys.executable, *WORKERS[worker].split()]
    (host.folder / "supervisord.conf").write_text(SUPERVISORD.format(command=" ".join(command)))
    arguments = {
        "uv": ["run", "--no-project", "--offline", "--no-cache", "--python", sys.executable, *command],
        "tini": ["-s", "--", *command],
        "supervisord": ["-c", "supervisord.conf"],
    }
    return host.python(*arguments[launcher], program=program)


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.parametrize("target", ["the launcher", "every process"])
@pytest.mark.parametrize("worker", WORKERS)
@pytest.mark.parametrize("launcher", ["uv", "tini", "supervisord"])
def test_a_deploy_lets_the_running_job_finish(host, launcher, worker, target):
    if worker == "celery":
        with Celery("sender", broker="memory://", fixups=[], set_as_current=False) as app:
            attach(app, host.queue)
            app.send_task("wait")
    else:
        host.push("wait")
    program = launch(host, launcher, worker)
    host.notes("waiting" if worker == "celery" else "wait")
    processes = descendants_of(program.process.pid)
    try:
        if target == "every process":
            with frozen(program.process.pid):  # two pending signals would be delivered as one
                for pid in processes:
                    os.kill(pid, signal.SIGTERM)
                time.sleep(0.2)
        program.process.terminate()
        program.await_log("Warm shutdown" if worker == "celery" else "waits for job")
        time.sleep(0.5)  # for a signal that would cut the job short
        assert program.process.poll() is None
        (host.folder / "go").touch()
        assert program.wait() == 0
        await_death(*processes)
    finally:
        for pid in descendants_of(program.process.pid):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    assert (host.queue.find(), host.queue.failed.count()) == ([], 0)


@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_a_sigterm_that_a_launcher_passes_on_late_does_not_force_the_stop(host, options):
    host.push("wait")
    worker = host.work(options)
    host.notes("wait")
    worker.process.terminate()
    worker.await_log("no more jobs are taken")
    time.sleep(1.1)  # supervisord looks for signals once a second
    worker.process.terminate()
    time.sleep(0.5)  # for a signal that would cut the job short
    (host.folder / "go").touch()
    assert worker.wait() == 0
    assert (host.queue.find(), host.queue.failed.count()) == ([], 0)


@pytest.mark.parametrize("options", ["", "--processes 1"])
@pytest.mark.parametrize(
    ("first", "pause", "second"),
    [(signal.SIGTERM, 3.1, signal.SIGTERM), (signal.SIGINT, 0, signal.SIGINT), (signal.SIGINT, 0, signal.SIGTERM)],
)
def test_other_pairs_of_signals_force_the_stop(host, options, first, pause, second):
    host.push("wait")
    worker = host.work(options)
    host.notes("wait")
    worker.process.send_signal(first)
    worker.await_log("no more jobs are taken")
    time.sleep(pause)
    assert worker.stop(second) == 1
    assert "second signal: handing back 1 running jobs" in worker.log


@pytest.mark.parametrize("options", ["", "--processes 1", "--fork"])
def test_sigusr1_shows_where_each_running_job_is(host, options):
    plain, asynchronous, isolated = map(host.push, ["wait", "wait_async", "wait_isolated"])
    worker = host.work(options)
    host.notes("wait", 3)
    worker.process.send_signal(signal.SIGUSR1)
    worker.await_log(rf"job {plain} \(wait\) has been running for \d+ s, and is at .*await_file .* < wait \(.*host_app.py:\d+\)")
    worker.await_log(rf"job {asynchronous} \(wait_async\) has been running .*wait_async \(.*host_app.py")
    worker.await_log(rf"job {isolated} \(wait_isolated\) has been running .*await_file .* < wait \(.*host_app.py")
    (host.folder / "go").touch()
    host.notes("done", 3)
    for pid in (*descendants_of(worker.process.pid), worker.process.pid):
        os.kill(pid, signal.SIGUSR1)
    worker.await_log("no job is running")
    host.push("wait_isolated")
    host.notes("done", 4)
    assert worker.stop() == 0


@pytest.mark.parametrize(
    ("use", "words"),
    [
        ("signal.signal(signal.SIGUSR1, lambda *_: print('the logs are rotated'))", "the logs are rotated"),
        ("faulthandler.register(signal.SIGUSR1, all_threads=False)", "most recent call first"),
    ],
)
def test_sigusr1_keeps_the_use_that_the_application_has_for_it(host, use, words):
    # A job sends the signal to its own thread. One from outside may reach a thread that is just starting, of which
    # faulthandler prints nothing.
    job = "queue.job(name='signal')(lambda: signal.raise_signal(signal.SIGUSR1))"
    (host.folder / "own_use.py").write_text(f"import faulthandler, signal, sqlqueue\nqueue = sqlqueue.Queue()\n{use}\n{job}\n")
    host.push("signal")
    worker = host.work("--app own_use:queue")
    worker.await_log(words)
    assert worker.stop() == 0
    assert "no job is running" not in worker.log


@pytest.mark.slow
@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_a_worker_that_is_given_time_waits_for_the_migration(host, options):
    url = f"sqlite:///{host.folder}/new.db"
    worker = host.work(f"--url {url} --wait-for-database 60 --stop-when-empty {options}")
    worker.await_log("trying again: the tables are missing.*sqlqueue migrate")
    assert host.python("-m", "sqlqueue", "migrate", "--url", url).wait() == 0
    assert worker.wait() == 0
    assert "stopped (empty)" in worker.log


@pytest.mark.parametrize(("options", "words"), [("", "the tables are missing"), ("--wait-for-database 1", "1 s: the tables are missing")])
def test_a_worker_does_not_wait_for_the_tables_for_longer_than_it_is_told(host, options, words):
    worker = host.work(f"--url sqlite:///{host.folder}/new.db {options}")
    assert worker.wait() == 1
    assert words in worker.log
    assert ("trying again" in worker.log) == bool(options)


@pytest.mark.parametrize("is_made_again", [False, True])
def test_a_worker_exits_when_its_sqlite_file_is_deleted(host, is_made_again):
    url = f"sqlite:///{host.folder}/own.db"
    migrate = ["-m", "sqlqueue", "migrate", "--url", url]
    assert host.python(*migrate).wait() == 0
    worker = host.work(f"--url {url}")
    worker.await_workers()
    with frozen(worker.process.pid):
        for file in host.folder.glob("own.db*"):
            file.unlink()
        if is_made_again:
            assert host.python(*migrate).wait() == 0
    assert worker.wait() == 1
    assert "own.db has been deleted or replaced" in worker.log
    if is_made_again:
        assert host.work(f"--url {url} --stop-when-empty").wait() == 0


def test_a_worker_exits_when_the_link_to_its_sqlite_file_is_switched(host):
    for name in ("old.db", "new.db"):
        assert host.python("-m", "sqlqueue", "migrate", "--url", f"sqlite:///{name}").wait() == 0
    (host.folder / "link.db").symlink_to("old.db")
    worker = host.work("--url sqlite:///link.db")
    worker.await_workers()
    (host.folder / "next.db").symlink_to("new.db")
    (host.folder / "next.db").replace(host.folder / "link.db")
    assert worker.wait() == 1
    assert "link.db has been deleted or replaced" in worker.log
