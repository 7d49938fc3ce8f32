"""
`celery worker` on sqlqueue. Before a release, the same assertions run on Celery's own worker with Redis.
"""

import json
import os
import signal
import time
from contextlib import ExitStack

import pytest
from celery import Celery
from celery.exceptions import TimeLimitExceeded, WorkerLostError

from sqlqueue.celery import attach
from tests.support.brokers import Redis
from tests.support.hosts import await_death, descendants_of
from tests.support.workers import eventually

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

MODULE = "tests.processes.celery_shop"
with_control = pytest.mark.parametrize("shop", ["sqlqueue", pytest.param("redis", marks=pytest.mark.release_only)], indirect=True)


class Shop:
    def __init__(self, host, app, monkeypatch):
        self.host, self.send, self._setenv = host, app.send_task, monkeypatch.setenv

    def configure(self, uses="", **settings):
        self._setenv("SHOP_USES", uses)
        self._setenv("SHOP_SETTINGS", json.dumps(settings))

    def start(self, flags="-c 1", ours=""):
        self._setenv("SQLQUEUE_WORKER_OPTIONS", ours)
        return self.host.python("-m", "celery", "-A", MODULE, "worker", "--without-mingle", *flags.split())

    def work(self, options):
        return self.host.work(f"--app {MODULE}:queue {options}")

    def call(self, name, *arguments):
        return outcome(self.send(name, arguments))

    def go(self):
        (self.host.folder / "go").touch()


@pytest.fixture
def shop(request, host, monkeypatch):
    with ExitStack() as stack:
        app = Celery("sender", broker="memory://", backend=f"file://{host.folder}", fixups=[], set_as_current=False)
        if getattr(request, "param", None) == "redis":
            server = Redis(Redis.find() or pytest.skip("redis-server is not installed"), host.folder / "redis")
            app.conf.broker_url = stack.enter_context(server).url
            monkeypatch.setenv("SHOP_BROKER", server.url)
            stack.callback(app.pool.force_close_all)
        else:
            attach(app, host.queue)
        yield Shop(host, stack.enter_context(app), monkeypatch)


@pytest.fixture
def app_on_redis(shop, monkeypatch):
    """The sender and the worker have a broker URL that names Redis, which only the control uses."""
    monkeypatch.setenv("CELERY_BROKER_URL", os.environ.get("SHOP_BROKER", "redis://127.0.0.1:1"))


def outcome(result):
    eventually(result.ready)
    return type(result.result) if isinstance(result.result, Exception) else result.result


def sentry_errors(host):
    items = [json.loads(line) for file in host.folder.glob("*.sentry") for line in file.read_text().splitlines()]
    return [item["exception"]["values"][-1]["type"] for item in items if item["kind"] == "event"]


@with_control
def test_signals_bootsteps_and_files_of_a_worker(shop, host):
    shop.configure("bootstep")
    worker = shop.start("-c 1 -n mail@shop -l info --logfile %n%I.txt --pidfile %n.pid --heartbeat-interval 1")
    [child] = host.notes("worker_process_init")  # before any task
    about = shop.call("about")
    assert (about["pid"], about["hostname"], about["in_main_thread"]) == (int(child), "mail@shop", True)
    assert about["signals"][:5] == ["celeryd_init", "worker_init", "after_setup_logger", "after_setup_task_logger", "celeryd_after_setup"]
    assert "worker_before_create_process" in about["signals"]
    assert (host.folder / "mail.pid").read_text() == f"{worker.process.pid}\n"
    assert host.notes("heartbeat_sent", 2)[0] == host.notes("worker_ready")[0] == str(worker.process.pid)
    assert host.notes("ticks", 2)[0] == "mail@shop"
    assert worker.stop() == 0
    assert host.notes("signals")[-1] == "worker_shutdown"
    assert [host.notes(name) for name in ("worker_shutting_down", "worker_process_shutdown", "step")] == [
        ["Warm"],
        [child],
        ["start 1", "stop"],
    ]
    assert host.notes("worker_before_create_process") == [str(worker.process.pid)]
    assert host.notes("task_log") == ["a line of the task"]
    assert "WARNING/ForkPoolWorker-1] a printed line" in (host.folder / "mail-1.txt").read_text()
    assert "mail@shop ready." in (host.folder / "mail.txt").read_text()
    assert not (host.folder / "mail.pid").exists()


def test_the_pool_refuses_a_call_and_the_worker_goes_on(shop, host):
    shop.configure("pool_call")
    shop.start()
    assert host.notes("pool_call") == ["NotConfigured: on sqlqueue the worker's pool takes no calls: send a task instead"]
    assert shop.call("about")["in_main_thread"]


@with_control
def test_django_gets_a_new_connection_and_sentry_reports_once(shop, host):
    shop.configure("django sentry")
    worker = shop.start()
    assert [shop.call(name) for name in ("lose_connection", "lose_connection", "fail")] == ["queried", "queried", KeyError]
    assert worker.stop() == 0
    assert sentry_errors(host) == ["KeyError"]


@with_control
def test_the_chosen_queues_take_turns_at_the_configured_concurrency(shop, host):
    shop.configure(worker_concurrency=1, worker_prefetch_multiplier=1)
    for queue in ["celery", "excluded", *["bulk"] * 30, "mail"]:
        shop.send("mark", (queue, 0.02), queue=queue)
    worker = shop.start("-Q bulk,mail,excluded -X excluded")
    host.notes("ran", 62)
    assert worker.stop() == 0
    ran = host.notes("ran")
    assert (ran[1::2], "mail" in ran[::2][:3]) == (["end"] * 31, True)


@with_control
@pytest.mark.parametrize(
    ("strategy", "expected"), [("round_robin", None), ("priority", "mail " * 4 + "bulk " * 4), ("sorted", "bulk " * 4 + "mail " * 4)]
)
def test_on_redis_a_priority_counts_across_queues(shop, host, app_on_redis, strategy, expected):
    shop.configure(worker_prefetch_multiplier=1, broker_transport_options={"queue_order_strategy": strategy})
    for queue, priority, count in (("bulk", 9, 20), ("bulk", 3, 4), ("mail", 5, 4), ("urgent", 0, 20)):
        for _ in range(count):
            shop.send("mark", (f"{queue}{priority // 3}",), queue=queue, priority=priority)
    shop.start("-c 1 -P solo -Q mail,bulk,urgent")
    ran = host.notes("ran", 96)[::2]
    assert (ran[:20], ran[28:]) == (["urgent0"] * 20, ["bulk3"] * 20)
    middle = [label[:-1] for label in ran[20:28]]
    assert middle == expected.split() if expected else set(middle[:4]) == {"mail", "bulk"}


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo", "gevent"])
def test_an_async_task_has_its_request_retries_time_limits_and_the_lifespan(shop, pool):
    shop.start(f"-c 1 -P {pool}")  # a second child would open its loop and lifespan within the soft limit
    result = shop.send("nap", [0])
    assert outcome(result) == [result.id, True]
    assert shop.call("nested") is (RuntimeError if pool == "gevent" else False)  # on a second loop
    limits = {"soft_time_limit": 0.2, "time_limit": 1}
    results = [shop.send("nap", [60, is_stubborn], retries=1, **limits) for is_stubborn in (False, True)]
    assert [*map(outcome, results)] == ["tidied", TimeLimitExceeded]


@pytest.mark.slow
@with_control
@pytest.mark.parametrize("flags", ["", "--pool-start-method spawn"])
def test_the_time_limits_of_the_command_line_apply(shop, flags):
    shop.start(f"-c 2 --soft-time-limit 0.3 --time-limit 3 -n mail@shop {flags}")
    about = shop.call("about")
    assert (about["hostname"], "worker_init" in about["signals"]) == ("mail@shop", not flags)
    results = [shop.send("sleep", [is_stubborn]) for is_stubborn in (False, True)]
    assert [*map(outcome, results)] == ["tidied", TimeLimitExceeded]


@with_control
def test_a_hard_limit_lets_a_blocked_task_and_its_child_clean_up(shop, host):
    shop.start()
    shop.call("about")  # the first task of a child is slow to start
    assert outcome(shop.send("block", time_limit=1)) is TimeLimitExceeded
    assert host.notes("finally") == host.notes("worker_process_shutdown") == host.notes("waiting")


@with_control
@pytest.mark.parametrize(("flag", "children"), [("--max-tasks-per-child 2", 2), ("--max-memory-per-child 1000", 4)])
def test_a_child_is_replaced_at_its_limit(shop, host, flag, children):
    shop.start(f"-c 1 {flag} --pidfile w.pid --logfile w%I.txt")
    pids = {shop.call("about")["pid"] for _ in range(4)}
    assert len(pids) == len(host.notes("worker_process_shutdown", children)) == children
    assert sorted(file.name for file in host.folder.glob("w[.-]*")) == ["w-1.txt", "w.pid", "w.txt"]


@pytest.mark.slow
@with_control
@pytest.mark.parametrize("pool", ["solo", "threads", "gevent"])
def test_other_pools_run_tasks_in_the_worker_and_let_them_finish(shop, host, pool):
    worker = shop.start(f"-P {pool} -c 2")
    about = shop.call("about")
    assert about["pid"] == worker.process.pid
    assert about["in_main_thread"] == ("worker_process_init" in about["signals"]) == (pool == "solo")
    results = [shop.send("wait") for _ in range(2)]
    at_once = 1 if pool == "solo" else 2
    host.notes("waiting", at_once)
    worker.process.terminate()
    host.notes("worker_shutting_down")
    shop.go()
    assert worker.wait() == 0
    assert [result.ready() for result in results].count(True) == at_once


@pytest.mark.slow
@with_control
def test_a_warm_shutdown_finishes_the_running_task_and_a_cold_one_does_not(shop, host):
    late, worker = shop.send("wait_late"), shop.start()
    [child] = host.notes("waiting")
    assert worker.stop(signal.SIGQUIT) == 0
    await_death(child)
    assert host.notes("finally") == host.notes("worker_process_shutdown") == [child]
    worker = shop.start()
    host.notes("waiting", 2)
    worker.process.terminate()
    assert host.notes("worker_shutting_down", 2) == ["Cold", "Warm"]
    shop.go()
    assert (worker.wait(), outcome(late)) == (0, "finished")


@pytest.mark.slow
@with_control
def test_a_cold_shutdown_lets_the_task_of_a_thread_finish(shop, host):
    result, worker = shop.send("mark", ("start", 1.5)), shop.start("-P threads")
    host.notes("ran")
    worker.stop(signal.SIGQUIT)
    assert (host.notes("ran"), result.state) == (["start", "end"], "SUCCESS")


@with_control
def test_a_soft_shutdown_waits_for_the_running_task_and_starts_no_other(shop, host):
    shop.configure(worker_soft_shutdown_timeout=5)
    running, worker = shop.send("wait"), shop.start()
    host.notes("waiting")
    waiting = shop.send("about")
    worker.process.send_signal(signal.SIGQUIT)
    worker.await_log("Soft Shutdown")
    shop.go()
    assert (worker.wait(), running.state, waiting.state) == (0, "SUCCESS", "PENDING")


@with_control
def test_purge_comes_first_and_embedded_beat_sends(shop, host):
    shop.configure(beat_schedule={"tick": {"task": "mark", "schedule": 0.2, "args": ["tick"]}})
    shop.send("mark", ["old"])
    worker = shop.start("-c 1 -B --purge")
    assert set(host.notes("ran", 4)) == {"tick", "end"}
    processes = descendants_of(worker.process.pid)
    assert worker.stop() == 0
    await_death(*processes)


@with_control
def test_a_task_is_retried_after_a_crash_if_it_asks_for_that(shop):
    shop.configure(task_retry_on_worker_lost=True)
    shop.start()
    assert shop.call("crash") == 1


@pytest.mark.slow
@with_control
def test_a_killed_child_fails_its_task_or_repeats_it(shop, host):
    shop.start("-c 2")
    results = [shop.send("wait"), shop.send("wait_late")]
    for child in host.notes("waiting", 2):
        os.kill(int(child), signal.SIGKILL)
        await_death(child)
    shop.go()
    assert [*map(outcome, results)] == [WorkerLostError, "finished"]


@pytest.mark.slow
@with_control
@pytest.mark.parametrize("way", ["timer", "task"])
def test_the_application_can_end_its_worker(shop, host, way):
    worker = shop.start("-c 1 --heartbeat-interval 1")
    host.notes("worker_ready")
    (host.folder / "stop").touch() if way == "timer" else shop.send("stop_worker")
    assert (worker.wait(), len(host.notes("worker_shutdown"))) == (0, 1)


def test_a_terminated_task_can_clean_up_and_is_killed_if_it_goes_on(shop, host):
    worker = shop.start("-c 2")
    results = [shop.send("wait"), shop.send("handle_sigterm")]
    children = host.notes("waiting", 2)
    for result in results:
        result.revoke(terminate=True)
    await_death(*children)
    assert (len(host.notes("finally")), host.notes("handled")) == (1, ["SIGTERM"])
    assert worker.stop() == 0
    assert [result.state for result in results] == ["REVOKED"] * 2
    assert [job.reason for job in host.queue.failed.list()] == ["cancelled"] * 2
    assert "lack of memory" not in worker.log


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent"])
def test_a_member_that_is_terminated_while_it_sends_the_body_of_its_chord_still_sends_it(shop, host, monkeypatch, pool):
    with Redis(Redis.find() or pytest.skip("redis-server is not installed"), host.folder / "redis") as backend:
        monkeypatch.setenv("SHOP_BACKEND", backend.url)
        worker = shop.start(f"-P {pool} -c 2")
        shop.send("start_chord")
        host.notes("waiting")
        host.queue.cancel(host.queue.find(name="mark")[0].id)
        worker.await_log("is cancelled")
        time.sleep(0.2)  # for the interruption
        shop.go()
        assert host.notes("ran", 4) == ["member", "end", "body", "end"]
        worker.stop()


def test_a_hard_shutdown_hands_the_task_of_solo_back(shop, host):
    shop.configure("dictConfig root")
    shop.send("wait_late")
    worker = shop.start("-P solo")
    host.notes("waiting")
    for number in (1, 2):
        worker.process.send_signal(signal.SIGQUIT)
        host.notes("worker_shutting_down", number)
    worker.stop(signal.SIGQUIT)
    assert ([job.attempts for job in host.queue.find()], host.queue.failed.count()) == ([0], 0)
    assert "] received" in worker.log


@pytest.mark.slow
def test_a_killed_worker_leaves_no_process_and_loses_no_task(shop, host):
    result, worker = shop.send("freeze"), shop.start("-c 2 -B -l info", "--lease 3")
    host.notes("waiting")
    host.notes("worker_process_init", 2)
    processes = descendants_of(worker.process.pid)
    assert len(processes) == 5  # the template, beat, two children, and the subprocess of one
    worker.stop(signal.SIGKILL)
    await_death(*processes)
    shop.go()
    shop.start("-c 1", "--lease 3")  # a short lease also shortens the grace at its start
    assert outcome(result) == "finished"


def test_beat_ends_if_its_worker_was_killed_while_beat_was_starting(shop, host):
    shop.configure("slow_beat")
    worker = shop.start("-c 1 -B")
    (beat,) = host.notes("waiting")
    host.notes("worker_ready")
    worker.stop(signal.SIGKILL)
    shop.go()
    await_death(beat)


@pytest.mark.parametrize("command", ["celery", "sqlqueue"])
def test_without_its_template_a_worker_finishes_its_task_and_exits(shop, host, command):
    running = shop.send("wait")
    worker = shop.start() if command == "celery" else shop.work("--fork --concurrency 1")
    host.notes("waiting")
    shop.send("about")
    template, child = descendants_of(worker.process.pid)
    os.kill(template, signal.SIGKILL)
    worker.await_log("the process that forks the children has died")
    shop.go()
    assert (worker.wait(), outcome(running)) == (1, "finished")
    await_death(child)
    assert ([row.total for row in host.queue.stats()], host.queue.failed.count()) == ([1], 0)


def test_a_signal_to_every_process_of_the_service_lets_the_task_finish(shop, host):
    result, worker = shop.send("wait"), shop.start()
    host.notes("waiting")
    for pid in (*descendants_of(worker.process.pid), worker.process.pid):
        os.kill(pid, signal.SIGTERM)
    host.notes("worker_shutting_down")
    shop.go()
    assert (worker.wait(), outcome(result)) == (0, "finished")


@pytest.mark.slow
def test_native_jobs_run_unless_the_flags_leave_their_queue_out(shop, host):
    shop.configure("native")
    host.push("native")
    for worker in [shop.start(flags, "--stop-when-empty") for flags in ("-c 1 -Q celery", "-c 1 -X default")]:
        assert (worker.wait(), host.notes("ran", 0)) == (0, [])
    worker = shop.start("--autoscale 3,0 -n mail@shop -E")
    assert host.notes("ran") == ["native"]
    assert [row.name.endswith(":mail@shop") for row in host.queue.workers()] == [True]
    for _ in range(3):
        shop.send("wait")
    assert len(set(host.notes("waiting", 3))) == 3
    shop.go()
    host.queue.restart_workers()
    assert worker.wait() == 0
    assert "does not end idle ones" in worker.log
    assert "-E have no effect" in worker.log


def test_exit_on_stuck_ends_a_worker_whose_task_holds_the_gil(shop, host):
    shop.send("freeze")
    worker = shop.start("-P threads", "--exit-on-stuck --lease 3")
    assert (worker.wait(), "in freeze" in worker.log) == (1, True)
    os.kill(int(host.notes("waiting")[0]), signal.SIGKILL)


def test_a_wrong_option_of_ours_ends_the_worker_with_one_line_whatever_loggers_are_disabled(shop):
    shop.configure("dictConfig")
    worker = shop.start(ours="--concurrency 3")
    assert worker.wait() == 1
    assert "SQLQUEUE_WORKER_OPTIONS cannot have --concurrency" in worker.log
    assert "Traceback" not in worker.log


def test_an_application_that_keeps_errors_out_of_celerys_log_keeps_them_out_of_ours(shop, host):
    shop.configure("dictConfig quiet")
    shop.send("fail")
    worker = shop.start(ours="--stop-when-empty")
    assert (worker.wait(), host.queue.failed.count(), "KeyError" in worker.log) == (0, 1, False)


class TestUnderOurCommand:
    def test_children_get_the_clean_up_of_django_and_solo_runs_one_task_at_a_time(self, shop, host):
        shop.configure("django", worker_pool="solo")
        worker = shop.work("")
        assert [shop.call("lose_connection") for _ in range(2)] == ["queried"] * 2
        for _ in range(3):
            shop.send("mark", ("start", 0.1))
        assert host.notes("ran", 6) == ["start", "end"] * 3
        assert ", 1 at once" in worker.log
        assert "without --fork" in worker.log
        shop.work("--concurrency 10").await_log(", 10 at once")

    def test_a_hard_limit_lets_a_blocked_task_clean_up(self, shop, host):
        shop.work("--concurrency 1")
        shop.call("about")
        assert outcome(shop.send("block", time_limit=1)) is TimeLimitExceeded
        assert host.notes("finally") == host.notes("waiting")

    @pytest.mark.parametrize("options", ["", "--processes 1"])
    def test_forked_children_inherit_what_the_init_signals_set_up(self, shop, host, options):
        shop.configure("sentry")
        worker = shop.work(f"--fork {options}")
        assert shop.call("about")["signals"].count("worker_init") == 1
        assert shop.call("fail") is KeyError
        assert worker.stop() == 0
        assert (sentry_errors(host), len(host.notes("worker_shutdown"))) == (["KeyError"], 1)
        assert "--fork" not in worker.log
