"""
The command `dramatiq` runs an application on sqlqueue. Tests with `on_both` also run it on Redis, as the control.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import sysconfig
import time
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import dramatiq
import pytest

from sqlqueue.dramatiq import SqlQueueBroker
from tests.support.brokers import Redis
from tests.support.cli_process import environment
from tests.support.hosts import frozen
from tests.support.probes import await_answer
from tests.support.servers import free_port
from tests.support.workers import PATIENCE, eventually, jobs, make_due

pytestmark = [pytest.mark.databases("sqlite"), pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]

release_only = pytest.mark.release_only
on_both = pytest.mark.parametrize("shop", ["sqlqueue", pytest.param("redis", marks=release_only)], indirect=True)
SPAWNING = pytest.param("dramatiq --use-spawn", marks=release_only)
COMMANDS = ["dramatiq", SPAWNING, pytest.param("dramatiq-gevent", marks=release_only)]


class Shop:
    def __init__(self, folder, url, broker, stack):
        shutil.copy(Path(__file__).with_name("dramatiq_shop.py"), folder / "shop.py")
        (folder / "notes").touch()
        self.folder, self.url, self.broker, self.stack = folder, url, broker, stack

    def start(self, line, options="", **variables):
        program, *arguments = line.split()
        command = [Path(sysconfig.get_path("scripts")) / program, *arguments]
        variables |= environment() | {"SHOP_URL": self.url, "SQLQUEUE_WORKER_OPTIONS": options}
        with (self.folder / "log").open("a") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=variables, stdout=log, stderr=log, start_new_session=True)
        self.stack.enter_context(process)

        @self.stack.callback
        def kill():
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        return process

    def send(self, actor, *arguments, queue="mail", delay=None, **options):
        self.broker.enqueue(dramatiq.Message(queue, actor, arguments, {}, options), delay=delay)

    def read(self, name="log"):
        return (self.folder / name).read_text()

    def noted(self, what):
        """The process and the thread of each such note."""
        return sorted((int(pid), thread) for word, pid, thread in map(str.split, self.read("notes").splitlines()) if word == what)

    def await_notes(self, what, count=1):
        eventually(lambda: len(self.noted(what)) >= count, what)
        return self.noted(what)

    def let_go(self):
        (self.folder / "go").touch()


@pytest.fixture
def shop(request, queue, database, tmp_path):
    with ExitStack() as stack:
        url, broker = database.url, SqlQueueBroker(queue, middleware=[])
        if getattr(request, "param", None) == "redis":
            from dramatiq.brokers.redis import RedisBroker

            if (program := Redis.find()) is None:
                pytest.skip("redis-server is not installed")
            url = stack.enter_context(Redis(program, tmp_path / "redis")).url
            broker = RedisBroker(url=url, middleware=[])
            stack.callback(broker.client.connection_pool.disconnect)
        made = Shop(tmp_path, url, broker, stack)
        yield made
        print(made.read())


def living_in_group(group):
    found = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            state, _, its_group, *_ = path.read_text().rpartition(")")[2].split()
            if int(its_group) == group and state != "Z":
                found.append(path.parent.name)
    return found


def scrape(port):
    with suppress(OSError), closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode()
    return ""


@on_both
@pytest.mark.parametrize("command", COMMANDS)
def test_flags_middleware_and_shutdown(shop, command):
    shop.send("report", "report", queue="reports")
    shop.send("awaiting")
    shop.send("hold", time_limit=200)
    main = shop.start(f"{command} shop -p 2 -t 3 -Q mail -f shop:forked --pid-file pid --log-file own.log")
    shop.await_notes("awaited")
    shop.await_notes("TimeLimitExceeded")
    shop.await_notes("fork", 2)
    threads = shop.await_notes("after_worker_thread_boot", 6)
    shop.send("hold")
    shop.send("hold", notify_shutdown=True)
    assert set(shop.await_notes("held", 3)) <= set(threads)
    assert int(shop.read("pid")) == main.pid
    main.terminate()
    shop.await_notes("Shutdown")
    shop.await_notes("before_worker_shutdown", 2)
    shop.let_go()
    assert main.wait(PATIENCE) == 0
    assert (len(threads), len(shop.noted("finished")), shop.noted("report")) == (6, 1, [])
    assert shop.noted("after_worker_thread_boot") == shop.noted("before_worker_thread_shutdown") == threads
    for hook in ("after_process_boot", "before_worker_boot", "after_worker_boot", "before_worker_shutdown", "after_worker_shutdown"):
        assert len(shop.noted(hook)) == 2
    assert "Worker has been shut down" in shop.read("own.log")
    assert "CRITICAL" not in shop.read("own.log")


@on_both
def test_turns_a_later_queue_a_reload_and_the_shutdown_timeout(shop):
    for _ in range(50):
        shop.send("report", "report", queue="reports")
    shop.send("mail", "mail")
    shop.send("declare")
    main = shop.start("dramatiq shop -p 1 -t 1 --worker-shutdown-timeout 100")
    shop.await_notes("late")
    shop.await_notes("report", 50)
    assert "report" in shop.read("notes").partition("mail")[2]
    shop.await_notes("fork")
    main.send_signal(signal.SIGHUP)
    shop.await_notes("fork", 2)
    shop.send("hold")
    shop.await_notes("held")
    main.terminate()
    assert main.wait(PATIENCE) == 0


@release_only
@on_both
def test_the_middleware_prometheus(shop):
    port, files = free_port(), str(shop.folder / "metrics")
    for _ in range(5):
        shop.send("mail", "mail")
    shop.start("dramatiq shop -p 2", dramatiq_prom_host="127.0.0.1", dramatiq_prom_port=str(port), dramatiq_prom_db=files)
    eventually(lambda: 'dramatiq_messages_total{actor_name="mail",queue_name="mail"} 5' in scrape(port))


def test_one_process_serves_the_metrics_and_a_restart_ends_all(shop, queue):
    port = free_port()
    main = shop.start("dramatiq shop -p 2 -t 1", f"--metrics-port 127.0.0.1:{port}")
    shop.send("hold", notify_shutdown=True)
    shop.await_notes("held")
    shop.send("hold")
    shop.await_notes("held", 2)
    assert "sqlqueue_" in scrape(port)
    shop.await_notes("fork")
    queue.restart_workers()
    shop.await_notes("Shutdown")
    shop.await_notes("before_worker_shutdown", 2)
    # The main process signals its forks after its workers. That signal must not kill the one that is stopping already.
    eventually(lambda: "Stopping fork process" in shop.read())
    shop.let_go()
    assert main.wait(PATIENCE) == 0
    assert len(shop.noted("finished")) == 1


@pytest.mark.parametrize("command", COMMANDS)
def test_max_jobs_ends_the_command(shop, queue, command):
    shop.send("hold", notify_shutdown=True, time_limit=1500)
    shop.send("mail", "mail")
    assert shop.start(f"{command} shop -p 1", "--max-jobs 1").wait(PATIENCE) == 0
    assert ([job.name for job in queue.find()], shop.noted("Shutdown")) == (["mail"], [])


def test_exit_on_stuck_ends_the_command_if_an_actor_holds_the_gil(shop):
    shop.send("freeze")
    assert shop.start("dramatiq shop -p 1", "--exit-on-stuck --lease 3").wait(PATIENCE) == 1
    assert "in freeze" in shop.read()


FACTORY = """
import os, dramatiq, sqlqueue.dramatiq

def set_up():
    queue = sqlqueue.Queue(os.environ["SHOP_URL"])
    dramatiq.set_broker(sqlqueue.dramatiq.SqlQueueBroker(queue))
    mail = dramatiq.actor(print, actor_name="mail", queue_name="mail")
    queue.job(name="native", isolated=True)(lambda: mail.send() and None)
"""


def test_the_child_of_an_isolated_job_calls_the_factory_of_the_command(shop, queue):
    (shop.folder / "factory.py").write_text(FACTORY)
    with queue.begin() as session:
        queue.push_named(session, "native", {})
    assert shop.start("dramatiq factory:set_up -p 1", "--max-jobs 1").wait(PATIENCE) == 0
    assert [job.name for job in queue.find()] == ["mail"]


def test_an_error_of_the_worker_ends_the_command(shop):
    shop.url = f"sqlite:///{shop.folder}/no-tables.db"
    assert shop.start("dramatiq shop -p 1", "--wait-for-database 0").wait(PATIENCE) == 1
    assert "the worker has stopped" in shop.read()
    assert shop.noted("after_worker_shutdown")


@release_only
def test_stop_when_empty_is_refused_with_several_processes(shop):
    assert shop.start("dramatiq shop -p 2", "--stop-when-empty").wait(PATIENCE) == 1
    assert "needs --processes 1" in shop.read()


@release_only
def test_a_second_signal_returns_the_running_message(shop, queue, observer):
    shop.send("hold")
    main = shop.start("dramatiq shop -p 1")
    shop.await_notes("held")
    shop.await_notes("fork")
    main.terminate()
    eventually(lambda: "Shutting down" in shop.read())
    time.sleep(3.1)  # an earlier SIGTERM is taken for a copy
    main.terminate()
    assert main.wait(PATIENCE) == 1
    assert [job["reserved_until"] for job in jobs(observer, queue)] == [None]


def test_a_signal_to_every_process_counts_once_and_the_first_process_answers_probes(shop, queue, observer):
    shop.send("hold")
    port = free_port()
    main = shop.start("dramatiq shop -p 1", f"--health-port {port}")
    ((worker, _),) = shop.await_notes("held")
    await_answer(port, "/ready", 200)
    shop.await_notes("fork")
    with frozen(main.pid):  # two pending signals would be delivered as one
        os.kill(worker, signal.SIGTERM)
        main.terminate()
        await_answer(port, "/ready", 503)
    time.sleep(0.5)
    shop.let_go()
    assert main.wait(PATIENCE) == 0
    assert jobs(observer, queue) == []


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("victim", ["main", pytest.param("worker", marks=release_only)])
def test_a_kill_loses_no_message_and_leaves_no_process(shop, queue, observer, victim, command):
    main = shop.start(f"{command} shop -p 2 --worker-shutdown-timeout 100", "--lease 3")
    shop.await_notes("fork")
    shop.send("hold", delay=1000)  # the worker processes notice the fork meanwhile
    [(worker, _)] = shop.await_notes("held")
    os.kill(main.pid if victim == "main" else worker, signal.SIGKILL)
    assert main.wait(PATIENCE) != 0
    eventually(lambda: not living_in_group(main.pid))
    shop.let_go()
    make_due(observer, queue)
    shop.start("dramatiq shop -p 1")
    shop.await_notes("finished")


@release_only
def test_a_kill_spares_what_a_start_script_has_started(shop):
    (shop.folder / "start.sh").write_text(f"sleep 600 & echo $! > pid; exec {sys.executable} -m dramatiq shop -p 1")
    main = shop.start("/bin/sh start.sh")
    shop.await_notes("fork")
    shop.send("mail", "mail", delay=1000)
    shop.await_notes("mail")
    main.kill()
    eventually(lambda: living_in_group(main.pid) == shop.read("pid").split())


@release_only
def test_sqlqueue_work_runs_actors_in_forked_children_and_names_its_differences(shop):
    shop.send("awaiting")
    shop.send("hold", time_limit=200)
    main = shop.start("sqlqueue work --app shop:queue --fork --isolated --stop-when-empty")
    assert main.wait(PATIENCE) == 0
    for what in ("awaited", "TimeLimitExceeded"):
        [(pid, _)] = shop.noted(what)
        assert pid != main.pid
    forks, turns = (line for line in shop.read().splitlines() if "«dramatiq MODULE»" in line)
    assert "Hooks forks are not started" in forks
    assert "are not served round-robin" in turns


def test_a_sender_imports_neither_the_worker_nor_click(shop):
    (shop.folder / "send.py").write_text("import sys, shop; shop.hold.send(); assert not {'click', 'sqlqueue._worker'} & set(sys.modules)")
    assert shop.start("python send.py").wait(PATIENCE) == 0
