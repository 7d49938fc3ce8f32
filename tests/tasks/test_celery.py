"""
Celery's tasks behave as they did on its own worker, and are real jobs.
"""

from __future__ import annotations

import logging
import math
import sys
import time
from contextlib import ExitStack
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from types import SimpleNamespace
from typing import TYPE_CHECKING
from uuid import UUID

import kombu
import pytest
from celery import Task, chain, chord, group, signals
from celery.exceptions import Ignore, Reject, SoftTimeLimitExceeded, TimeLimitExceeded
from celery.utils.log import get_task_logger
from celery.worker.request import Request
from kombu.common import Broadcast
from sqlalchemy import QueuePool, create_engine
from starlette.testclient import TestClient

from sqlqueue import ArgumentError, Fixed, NotConfigured, OptionError, Queue, RegistrationError, current_job
from sqlqueue.celery import attach
from sqlqueue.testing import Clock
from sqlqueue.web import dashboard
from tests.support.cli import run
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, jobs, work_off_in_threads, working

if TYPE_CHECKING:
    from shop import Order

pytestmark = pytest.mark.any_database


def add(a, b):
    return a + b


def spin():
    while True:
        time.sleep(0.005)


@pytest.mark.every_database
def test_a_task_is_a_job_with_its_name_and_arguments(app, queue):
    result = app.task(name="shop.add")(add).apply_async((1,), {"b": 2}, task_id="chosen")
    [job] = queue.find()
    assert (job.name, job.queue, queue.arguments(job.id)) == ("shop.add", "celery", {"a": 1, "b": 2})

    queue.pause("celery")
    assert not queue.drain()
    queue.resume("celery")
    queue.drain().assert_all_done()
    assert (result.id, result.get(timeout=1)) == ("chosen", 3)
    assert [(row.name, row.runs) for row in queue.job_stats()] == [("shop.add", 1)]


def test_arguments_go_through_celerys_json_whatever_their_annotations_say(app, queue):
    seen = []

    @app.task(name="take", bind=True)
    def take(self, order: Order, amount: int, *rest: Task, **more: bytes):
        seen.append((self.request.args, self.request.kwargs))

    values = [datetime(2026, 1, 2, tzinfo=UTC), Decimal("1.10"), UUID(int=7), math.inf, '{"$float": "NaN"}']
    take.delay(*values, pair=(1, 2), blob=b"\xff")
    queue.drain().assert_all_done()
    assert seen == [(values, {"pair": [1, 2], "blob": b"\xff"})]


def test_a_process_without_the_code_sends_by_name(app, queue, make_app, engine):
    app.task(name="add")(add)
    with Queue(engine) as elsewhere:
        attach(sender := make_app(), elsewhere)
        id = sender.send_task("add", (1, 2), queue="math.fast").id
    assert queue.arguments(queue.find(queue="math.fast")[0].id) == {"*args": [1, 2]}
    queue.drain().assert_all_done()
    assert app.AsyncResult(id).get(timeout=1) == 3


def test_a_task_can_be_pushed_like_any_job(app, queue):
    seen = []
    app.task(name="note", bind=True)(lambda self, when: seen.append((self.request.id, when)))
    with queue.begin() as session:
        queue.push_named(session, "note", {"when": UUID(int=1)})
    queue.drain().assert_all_done()
    assert [(UUID(id).version, when) for id, when in seen] == [(5, UUID(int=1))]


def test_a_task_may_have_a_name_that_a_job_cannot(app, queue):
    results = [app.task(name=name)(lambda name=name: name).delay() for name in ("send mail", "send/mail")]
    queue.drain().assert_all_done()
    assert [result.get(timeout=1) for result in results] == ["send mail", "send/mail"]


def test_hooks_and_signals_are_called_in_celerys_order(app, queue, listen):
    calls = []

    class Base(Task):
        def __call__(self, *args, **kwargs):
            calls.append("call")
            return super().__call__(*args, **kwargs)

    for hook in ("before_start", "on_success", "on_retry", "on_failure", "after_return"):
        setattr(Base, hook, lambda self, *args, hook=hook: calls.append(hook))
    names = ("before_task_publish", "after_task_publish", "task_received", "task_prerun", "task_retry", "task_failure", "task_postrun")
    heard = {name: listen(getattr(signals, name)) for name in names}

    app.task(name="divide", base=Base, autoretry_for=(ArithmeticError,), max_retries=1, default_retry_delay=0)(lambda: 1 / 0).delay()
    queue.drain()
    assert calls == ["before_start", "call", "on_retry", "before_start", "call", "on_failure", "after_return"]
    assert [len(heard[name]) for name in names] == [2, 2, 2, 2, 1, 1, 2]


def test_celerys_loggers_tell_of_the_start_and_the_end(app, queue, caplog):
    caplog.set_level("INFO", "celery")
    result = app.task(name="add")(add).delay(1, 2)
    queue.drain()
    logged = [(record.name, record.data["id"]) for record in caplog.records if record.name.startswith("celery.")]
    assert logged == [("celery.worker.strategy", result.id), ("celery.app.trace", result.id)]


def test_a_custom_request_class_is_used(app, queue):
    seen = []

    class Watching(Request):
        def on_failure(self, info, **options):
            seen.append(self.name)
            super().on_failure(info, **options)

    app.task(name="divide", Request=Watching)(lambda: 1 / 0).delay()
    queue.drain()
    assert seen == ["divide"]


@pytest.mark.parametrize("acks_late", [False, True])
def test_a_task_that_raises_is_not_retried_and_fails_with_its_traceback(app, queue, acks_late):
    @app.task(name="divide", acks_late=acks_late)
    def divide():
        return 1 / 0

    result = divide.delay()
    assert queue.drain().counts == {"failed": 1}
    [failed] = queue.failed.list()
    assert "return 1 / 0" in queue.failed.get(failed.id).traceback
    assert (failed.error_class, result.state, type(result.result)) == ("ZeroDivisionError", "FAILURE", ZeroDivisionError)


def test_a_task_is_not_retried_for_a_lack_of_connections_either(app, queue):
    small = create_engine("sqlite://", poolclass=QueuePool, pool_size=1, max_overflow=0, pool_timeout=0.001)

    @app.task(name="connect", acks_late=True)
    def connect():
        with small.connect(), small.connect():
            pass

    connect.delay()
    assert queue.drain().counts == {"failed": 1}


@pytest.mark.every_database
def test_its_own_retry_keeps_the_id_the_turn_and_the_keys(app, queue, observer):
    ran = []

    @app.task(name="deliver", bind=True, max_retries=7)
    def deliver(self, name, tries):
        ran.append((name, self.request.retries, self.request.delivery_info["routing_key"], current_job().id))
        if self.request.retries < tries:
            raise self.retry(args=(f"{name}!", tries), queue="retry.slow", countdown=60, exc=ConnectionError("down"))

    deliver.apply_async(("a", 6), ordered_by="ann", fair_by="ann", unique="a")
    deliver.apply_async(("b", 0), ordered_by="ann")
    first, second = (row["id"] for row in jobs(observer, queue))
    assert queue.drain().counts == {"retrying": 1}

    row = jobs(observer, queue)[0]
    assert (row["id"], row["queue"], row["fair_key"], row["last_error"]) == (
        first,
        "retry.slow",
        "retry.slow/0/ann",
        "ConnectionError: down",
    )
    assert queue.arguments(first) == {"name": "a!", "tries": 6}
    deliver.apply_async(("duplicate", 0), unique="a", ignore_result=True)
    assert len(jobs(observer, queue)) == 2
    for _ in range(6):  # more often than the queue's max_attempts
        Clock(queue).advance(61)
        queue.drain()
    assert ran == [("a", 0, "celery", first), *((f"a{'!' * n}", n, "retry.slow", first) for n in range(1, 7)), ("b", 0, "celery", second)]


def test_a_second_retry_in_one_run_is_a_new_job_and_leaves_the_first_in_place(app, queue):
    ran = []

    @app.task(name="split", bind=True)
    def split(self, part):
        ran.append((part, current_job().id))
        if part == "whole":
            self.retry(args=("first",), countdown=0, throw=False)
            raise self.retry(args=("second",), countdown=0)

    split.delay("whole")
    queue.drain()
    assert sorted(part for part, _ in ran) == ["first", "second", "whole"]
    ids = dict(ran)
    assert ids["whole"] == ids["first"] != ids["second"]


def test_a_countdown_may_be_longer_than_any_backoff(app, queue):
    app.task(name="later", bind=True)(lambda self: self.retry(countdown=90 * 86_400)).delay()
    queue.drain()
    assert queue.find()[0].available_at - datetime.now(UTC) > timedelta(days=89)


def test_a_retry_can_change_the_time_limit(app, queue):
    @app.task(name="slow", bind=True)
    def slow(self):
        return spin() if self.request.retries else self.retry(countdown=0, time_limit=0.05)

    slow.apply_async(unique=True)
    runs = queue.drain()
    assert [(run.id, run.status) for run in runs[:2]] == [(runs[0].id, "retrying"), (runs[0].id, "failed")]
    assert queue.failed.list()[0].reason == "timed_out"


def test_a_retry_stays_in_a_routes_queue_that_celery_does_not_know(make_app, queue):
    attach(app := make_app(task_create_missing_queues=False), queue)
    queue.route("flaky", queue="mail")
    app.task(name="flaky", bind=True)(lambda self: self.request.retries or self.retry(countdown=0)).delay()
    assert [(run.queue, run.status) for run in queue.drain()] == [("mail", "retrying"), ("mail", "done")]


def test_a_failed_retry_starts_the_retry_count_and_the_expiry_over(app, queue):
    seen = []

    @app.task(name="flaky", bind=True, max_retries=2)
    def flaky(self):
        seen.append((self.request.retries, datetime.fromisoformat(self.request.expires) > datetime.now(UTC)))
        raise self.retry(countdown=0)

    flaky.apply_async(expires=600)
    queue.drain()
    Clock(queue).advance(hours=1)
    assert queue.failed.retry(id=queue.failed.list()[0].id) == 1
    queue.drain()
    assert seen == [(0, True), (1, True), (2, True)] * 2


def test_countdown_and_eta_delay_a_task(app, queue):
    task = app.task(name="add")(add)
    results = [task.apply_async((1, 1), countdown=60), task.apply_async((1, 1), eta=datetime.now(UTC) + timedelta(seconds=120))]
    states = []
    for _ in range(3):
        queue.drain()
        states.append([result.ready() for result in results])
        Clock(queue).advance(61)
    assert states == [[False, False], [True, False], [True, True]]


@pytest.mark.every_database
def test_canvas(app, queue):
    plus, total = app.task(name="add")(add), app.task(name="total")(lambda numbers: sum(numbers))
    replaced = app.task(name="replaced", bind=True)(lambda self, number: self.replace(plus.s(number, 100)))
    result = chain(plus.s(1, 1), group(plus.s(1), plus.s(2)), total.s(), replaced.s()).delay()
    summed = chord([plus.s(1, 1), plus.s(2, 2)], total.s()).delay()
    queue.drain().assert_all_done()
    assert (result.get(timeout=1), summed.get(timeout=1)) == (107, 6)


def test_ignore_and_reject(app, queue):
    @app.task(name="picky", bind=True, acks_late=True)
    def picky(self, how):
        if not self.request.delivery_info["redelivered"]:
            raise Ignore() if how == "ignore" else Reject("no", requeue=how == "requeue")

    results = [picky.delay(how) for how in ("ignore", "requeue", "drop")]
    assert [run.status for run in queue.drain()] == ["done", "retrying", "failed", "done"]
    assert [result.state for result in results] == ["PENDING", "SUCCESS", "FAILURE"]


def test_routes_of_both_kinds(make_app, queue, observer):
    topic = kombu.Exchange("feeds", type="topic")
    queues = [kombu.Queue("celery"), kombu.Queue("news", topic, "news.#"), kombu.Queue("all", topic, "#"), Broadcast("everybody")]
    attach(app := make_app(task_routes={"mail.*": {"queue": "mail.out"}}, task_queues=queues), queue)
    queue.route("heavy", queue="big", priority=3, fair_by="bulk")
    mail, heavy = app.task(name="mail.send")(lambda: None), app.task(name="heavy")(lambda: None)

    mail.delay()
    heavy.delay()
    heavy.apply_async(queue="urgent", priority=9, fair_by="ann")
    mail.apply_async(queue="all", exchange="feeds", routing_key="news.today")
    found = [(row["queue"], row["fair_key"]) for row in jobs(observer, queue)]
    assert found == [("mail.out", None), ("big", "big/3/bulk"), ("urgent", "urgent/9/ann"), ("news", None), ("all", None)]
    with pytest.raises(NotConfigured, match="no broadcast"):
        mail.apply_async(queue="everybody")
    with pytest.raises(OptionError, match="no queue in task_queues is bound"):
        mail.apply_async(exchange="nowhere", routing_key="x")


def test_a_route_wins_over_the_default_priority_and_not_over_that_of_a_send(app, queue):
    app.conf.task_default_priority = 3
    queue.route("routed", priority=50)
    routed, plain = app.task(name="routed")(add), app.task(name="plain")(add)
    routed.delay(1, 1)
    routed.apply_async((1, 1), priority=0)
    plain.delay(1, 1)
    assert [job.priority for job in reversed(queue.find())] == [50, 0, 3]


def test_a_route_gives_a_task_the_options_of_a_handler(app, queue):
    seen = []

    @queue.job(name="alert")
    def alert(tenant: str):
        seen.append(("alert", tenant))

    def around(context):
        seen.append(dict(context.arguments))
        yield

    options = {"retry_on": KeyError, "max_attempts": 2, "backoff": Fixed(0), "middleware": [around], "on_failure": alert}
    queue.route("look", limit=1, limit_key=lambda context: context.arguments["tenant"], **options)
    look = app.task(name="look")(lambda tenant: {}[tenant])
    chain(look.s("ann"), look.s()).delay()
    assert [run.status for run in queue.drain()] == ["retrying", "failed", "done"]
    assert seen == [{"tenant": "ann"}, {"tenant": "ann"}, ("alert", "ann")]


@pytest.mark.parametrize(
    ("broker", "first", "order"),
    [
        ("redis://unused", None, [0, 3, 9]),
        ("amqp://unused", None, [9, 3, 0]),
        (None, "lowest", [0, 3, 9]),
        ("redis://", "highest", [9, 3, 0]),
    ],
)
def test_priorities_keep_the_direction_of_the_old_broker(make_app, queue, broker, first, order):
    attach(app := make_app(broker_url=broker), queue, first_priority=first)
    ran = []
    task = app.task(name="note")(lambda number: ran.append(number))
    for priority in (3, 0, 9):
        task.apply_async((priority,), priority=priority)
    queue.drain()
    assert ran == order


def test_a_priority_without_a_known_direction_warns(make_app, queue):
    attach(app := make_app(broker_url=None), queue)
    with pytest.warns(UserWarning, match="first_priority"):
        app.send_task("any", priority=200)


def test_a_rate_limit_holds_tasks_back_without_using_them_up(app, queue):
    task = app.task(name="add", rate_limit="1/m")(add)
    results = [task.delay(1, 1), task.delay(2, 2)]
    assert queue.drain().counts == {"done": 1, "released": 1}
    Clock(queue).advance(61)
    queue.drain().assert_all_done()
    assert [result.get(timeout=1) for result in results] == [2, 4]


def test_the_waiting_tasks_of_an_old_name_fail_like_other_unknown_tasks(app, make_app, queue, engine, caplog):
    task = app.task(name="old", rate_limit="1/h")(add)
    for number in range(10):
        task.delay(number, 1)
    assert queue.drain().counts == {"done": 1, "released": 9}
    deployed = Queue(engine)
    renamed = make_app()
    attach(renamed, deployed)
    renamed.task(name="new", rate_limit="1/h")(add)
    with deployed, SteppedWorker(deployed, name="a") as first, SteppedWorker(deployed, name="b") as second:
        for _ in range(15):  # ten free retries and five attempts
            first.advance(5)
            second.advance(5)
            assert not queue.find(state="blocked")
            Clock(queue).advance(hours=1)
    assert queue.failed.count() == 9
    assert "UnknownJob" in caplog.text


def test_each_worker_has_the_whole_rate_and_the_tasks_keep_their_order(app, queue):
    started = []
    task = app.task(name="note", rate_limit="1/h")(lambda number: started.append(number))
    for number in range(20):
        task.delay(number)
    with ExitStack() as stack:
        workers = [stack.enter_context(SteppedWorker(queue, name=name)) for name in "abc"]
        for hours in (1, 2, 3):
            for worker in workers:
                worker.advance(5)
            assert (started, [worker.counts["done"] for worker in workers]) == (list(range(3 * hours)), [hours] * 3)
            Clock(queue).advance(hours=1)
            for worker in workers:
                worker.now += 3600


@pytest.mark.parametrize("work", [Queue.drain, work_off_in_threads])
def test_a_soft_limit_can_be_caught_and_a_hard_one_cannot(app, queue, work):
    caught = []

    @app.task(name="stubborn", soft_time_limit=0.05)
    def stubborn(times):
        for _ in range(times):
            try:
                spin()
            except Exception as error:
                caught.append(type(error))
        return "tidied"

    tidy, killed = stubborn.delay(1), stubborn.apply_async((5,), time_limit=1)
    work(queue)
    assert caught == [SoftTimeLimitExceeded] * 2
    assert (tidy.result, type(killed.result)) == ("tidied", TimeLimitExceeded)
    assert [job.reason for job in queue.failed.list()] == ["timed_out"]


def test_the_signals_of_a_workers_start_and_end_are_sent_once(app, queue, listen):
    names = ["celeryd_init", "after_setup_logger", "worker_init", "worker_ready", "worker_shutting_down", "worker_shutdown"]
    heard = [listen(getattr(signals, name)) for name in names]
    work_off_in_threads(queue)
    assert [len(calls) for calls in heard] == [1] * len(names)
    assert heard[3][0]["sender"].app is app


def test_eager_mode_still_runs_a_task_at_once(make_app, queue):
    attach(app := make_app(task_always_eager=True), queue)
    assert app.task(name="add")(add).delay(1, 2).get() == 3
    assert queue.find() == []


def test_the_testing_kit_sees_sends(app, queue):
    task = app.task(name="add")(add)
    with queue.fake() as pushed, queue.joining(None):
        task.delay(1, 2)
    pushed.assert_pushed_once("add", lambda arguments: (arguments.a, arguments.b) == (1, 2))
    with queue.inline():
        result = chain(task.s(1, 2), task.s(3)).delay()
    assert result.get(timeout=1) == 6


def test_an_application_that_has_sent_to_a_broker_before_sends_here_afterwards(make_app, queue):
    app = make_app(broker_url="memory://")
    app.send_task("before")
    attach(app, queue)
    app.conf.broker_url = "amqp://unused"
    app.send_task("after")
    assert [job.name for job in queue.find()] == ["after"]


def test_pickle_is_refused(app, queue):
    with pytest.raises(ArgumentError, match="use JSON instead of pickle"):
        app.task(name="add", serializer="pickle")(add).delay(1, 2)
    assert queue.find() == []


@pytest.mark.parametrize(
    ("use", "instead"),
    [
        (lambda app: app.control.inspect().report(), r"queue\.workers\(\)"),
        (lambda app: app.control.inspect().scheduled(), "sqlqueue jobs list"),
        (lambda app: app.control.broadcast("anything"), "the commands of sqlqueue"),
        (lambda app: app.control.cancel_consumer("celery"), r"queue\.pause"),
        (lambda app: app.control.enable_events(), "sqlqueue web"),
        (lambda app: app.control.revoke("id", destination=["one"]), "leave out the destination"),
        (lambda app: app.control.revoke("id", terminate=True, signal="SIGUSR1"), "soft_time_limit"),
        (lambda app: app.events.Receiver(app.connection()).capture(limit=1), "sqlqueue web"),
        (lambda app: app.conf.update(task_protocol=1) or app.send_task("any"), "version 2"),
    ],
)
def test_what_has_no_equivalent_raises_and_names_what_to_use(app, queue, use, instead):
    with pytest.raises(NotConfigured, match=instead):
        use(app)
    assert queue.find() == []


def test_the_rpc_backend_is_refused(app, queue):
    app.backend_cls = "rpc://"
    with pytest.raises(NotConfigured, match="rpc:// needs a broker"):
        app.send_task("any")


def test_attach_checks_its_arguments(app, queue, make_app):
    for arguments, error in [((app, Queue()), RegistrationError), ((queue, app), OptionError)]:
        with pytest.raises(error):
            attach(*arguments)
    with pytest.raises(OptionError, match="first_priority"):
        attach(make_app(), Queue(), first_priority="low")


def test_the_commands_and_the_dashboard_show_a_task_and_retry_it(app, queue, monkeypatch):
    monkeypatch.setitem(sys.modules, "shop", SimpleNamespace(queue=queue))
    orders = {}
    result = app.task(name="shop.ship")(lambda order_id: orders[order_id]).delay(4711)
    queue.drain()
    id = str(queue.failed.list()[0].id)
    with TestClient(dashboard(queue, authorize=lambda request: "ann", read_only=True)) as client:
        pages = [client.get(f"/jobs/{id}").text, run("jobs", "show", id, "--arguments", "--app", "shop:queue").output]
    for page in pages:
        assert ["shop.ship" in page, "order_id" in page, "4711" in page, "$message" in page] == [True, True, True, False]

    orders[4711] = "shipped"
    assert run("failed", "retry", "--id", id, "--app", "shop:queue").exit_code == 0
    queue.drain().assert_all_done()
    assert app.backend.get_task_meta(result.id)["result"] == "shipped"


def test_two_workers_in_a_program_without_logging_print_a_tasks_warning_once(app, queue, monkeypatch, capsys):
    monkeypatch.setattr(logging.getLogger("celery"), "propagate", False)  # pytest's handlers are on the root logger
    log = get_task_logger("shop.two_workers")
    log.setLevel("INFO")
    task = app.task(name="warn")(lambda: log.info("Python's last resort hides this") or log.warning("the card expires soon"))
    with working(queue, None), working(queue, None):
        task.delay()
        assert queue.wait_empty(PATIENCE)
    log.warning("the workers have stopped")
    assert capsys.readouterr().err == "the card expires soon\n"
    assert logging.getLogger("celery.app.trace").level == logging.NOTSET


@pytest.mark.parametrize("name", ["celery", "celery.app.trace"])
def test_a_worker_leaves_a_level_that_the_application_has_given_celerys_loggers(app, queue, monkeypatch, caplog, name):
    monkeypatch.setattr(logging.getLogger("celery"), "propagate", False)
    levels = []
    app.task(name="look")(lambda: levels.append(logging.getLogger("celery.app.trace").getEffectiveLevel())).delay()
    with caplog.at_level(logging.DEBUG, name):
        work_off_in_threads(queue)
    assert levels == [logging.DEBUG]


def test_a_countdown_may_outlast_expires(app, queue):
    app.task(name="shop.add")(add).apply_async((1, 2), countdown=600, expires=300)
    assert len(queue.find()) == 1


def test_a_header_function_that_fails_in_the_worker_loses_no_retry_and_no_link(app, queue, caplog):
    request = ContextVar("request")
    queue.headers.fill(lambda name: {"tenant": request.get()})
    tenants = []

    @app.task(name="note", bind=True)
    def note(self):
        tenants.append(current_job().headers["tenant"])
        if not self.request.retries:
            raise self.retry(countdown=0)

    with pytest.raises(LookupError, match="header function"):
        note.delay()
    token = request.set("north")
    chain(note.si(), note.si()).delay()
    request.reset(token)
    queue.drain()
    assert (tenants, queue.failed.count()) == (["north"] * 4, 0)
    assert "headers.fill" in caplog.text
