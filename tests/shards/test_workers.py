"""
Workers and the testing kit serve all shards, and one that is down stops no other.
"""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from contextlib import ExitStack, asynccontextmanager, closing

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import JobContext, NotTransactional, OptionError, Queue, UnusableDatabase, Worker, batch, current_job
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock, worker_dies
from tests.support.apps import sharded_shop as shop
from tests.support.apps.sharded_shop import notes, sharded_sessions
from tests.support.hosts import Host
from tests.support.workers import PATIENCE, eventually, run_beside, working

pytestmark = [pytest.mark.databases("sqlite"), pytest.mark.integration]
BOTH = {"eu": ["eu written"], "us": ["us written"]}


def push_on_each(queue, name="write", **options):
    for shard in ("eu", "us"):
        with queue.shard(shard).begin() as session:
            queue.push_named(session, name, {}, **options)


@pytest.mark.databases("sqlite", "postgresql", "mysql", "mariadb")
def test_one_worker_runs_the_jobs_of_all_shards(queue, write, engines):
    push_on_each(queue)
    worker = Worker(queue, stop_when_empty=True)
    assert worker.run() == 0
    assert (worker.summary.reason, worker.summary.counts["done"], notes(engines)) == ("empty", 2, BOTH)


def test_run_once_runs_one_job_of_all_shards(queue, write):
    push_on_each(queue)
    assert [Worker(queue).run_once() for _ in range(3)] == [True, True, False]


def test_a_shard_that_is_down_is_named_stops_no_other_and_is_served_when_it_is_back(engines, tmp_path, caplog):
    """A3 for shards."""
    late = sa.create_engine(f"sqlite:///{tmp_path}/late.db")
    with Queue(shards={"late": late, **engines}) as queue:
        write = queue.job(name="write")(shop.write)
        ended = run_beside(worker := Worker(queue, wait_for_database=0))
        eventually(lambda: worker.status.startswith("shard late: no database: the tables are missing"))
        push_on_each(queue)
        eventually(lambda: notes(engines) == BOTH)
        shop.Base.metadata.create_all(late)
        queue.metadata.create_all(late)
        write.options(shard="late").enqueue_now()
        eventually(lambda: notes({"late": late})["late"] and worker.status == "running")
        worker.stop()
        assert (ended.result(PATIENCE), worker.status) == (0, "stopped")
    assert "shard late: trouble with the database" in caplog.text


def test_a_worker_that_stops_when_empty_does_not_take_a_shard_that_is_down_for_empty(engines, down):
    with Queue(shards={"asia": down, **engines}) as queue:
        queue.job(name="write")(shop.write)
        push_on_each(queue)
        with pytest.raises(UnusableDatabase, match="shard asia"):
            Worker(queue, stop_when_empty=True, wait_for_database=0).run()
    assert notes(engines) == BOTH


def test_a_rate_limit_that_waits_for_one_shard_holds_up_no_other(queue):
    hangs, may_go_on, ran = threading.Event(), threading.Event(), []
    limited = queue.job(name="limited", middleware=[RateLimited(1, per=3600)])(lambda: ran.append(current_job().shard))

    def hang(connection, cursor, statement, *rest):
        if current_job() is not None and current_job().shard == "eu":
            hangs.set()
            may_go_on.wait(2 * PATIENCE)

    with ExitStack() as cleanup:
        sa.event.listen(sa.Engine, "before_cursor_execute", hang)
        cleanup.callback(sa.event.remove, sa.Engine, "before_cursor_execute", hang)
        cleanup.enter_context(working(queue))
        cleanup.callback(may_go_on.set)
        limited.options(shard="eu").enqueue_now()
        assert hangs.wait(PATIENCE)
        limited.options(shard="us").enqueue_now()
        assert eventually(lambda: ran) == ["us"]


def test_a_limit_that_one_shard_reaches_ends_the_worker(queue, write):
    write.options(shard="us").enqueue_now()
    worker = Worker(queue, max_jobs=1)
    assert (worker.run(), worker.summary.reason) == (0, "max jobs")


def test_two_signals_return_the_running_jobs_of_all_shards(queue):
    both_run, may_end = threading.Barrier(2), threading.Event()

    @queue.job(name="wait")
    def wait(context: JobContext) -> None:
        if both_run.wait(PATIENCE) == 0:
            os.kill(os.getpid(), signal.SIGTERM)
            eventually(lambda: worker.status == "stopping")
            os.kill(os.getpid(), signal.SIGINT)
        may_end.wait(PATIENCE)

    push_on_each(queue, "wait")
    worker = Worker(queue)
    assert worker.run() == 1
    may_end.set()
    assert [queue.shard(name).size("default") for name in queue.shards] == [1, 1]


def test_sigusr1_shows_the_running_jobs_of_all_shards(queue, caplog):
    both_run = threading.Barrier(2)

    @queue.job(name="wait", max_attempts=1)
    def wait():
        if both_run.wait(PATIENCE) == 0:
            os.kill(os.getpid(), signal.SIGUSR1)
        eventually(lambda: caplog.text.count("(wait) has been running for") == 2)

    push_on_each(queue, "wait")
    worker = Worker(queue, stop_when_empty=True)
    assert (worker.run(), worker.summary.counts["done"]) == (0, 2)
    assert ["wait (" in message for message in caplog.messages if "has been running for" in message] == [True, True]


@pytest.mark.parametrize("on_this_loop", [True, False])
async def test_async_handlers_of_all_shards_share_one_loop_and_lifespan(engines, on_this_loop):
    steps, loops = [], {}

    @asynccontextmanager
    async def lifespan():
        steps.append("open")
        yield
        steps.append("close")

    with Queue(shards=engines, lifespan=lifespan) as queue:

        @queue.job(name="look")
        async def look(context: JobContext) -> None:
            loops[context.shard] = asyncio.get_running_loop()

        push_on_each(queue, "look")
        worker = Worker(queue)
        if on_this_loop:
            async with worker:
                await asyncio.to_thread(eventually, lambda: len(loops) == 2)
        else:
            worker.start()
            eventually(lambda: len(loops) == 2)
            worker.stop()
    assert steps == ["open", "close"]
    assert loops["eu"] is loops["us"]
    assert (loops["eu"] is asyncio.get_running_loop()) == on_this_loop


def test_a_worker_whose_event_loop_cannot_start_ends_and_keeps_the_job(queue, monkeypatch):
    @queue.job(name="look")
    async def look():
        pass

    def run_out_of_files():
        raise OSError("Too many open files")

    monkeypatch.setattr(asyncio.events, "new_event_loop", run_out_of_files)
    look.options(shard="eu").enqueue_now()
    with pytest.raises(OSError, match="Too many open files"):
        run_beside(Worker(queue)).result(PATIENCE)
    assert queue.shard("eu").size("default") == 1


@pytest.mark.slow
@pytest.mark.databases("sqlite", "postgresql")
def test_the_child_of_an_isolated_job_finds_its_shard_in_the_whole_queue(deploy, engines):
    push_on_each(queue := deploy(), "isolated")
    assert Worker(queue, stop_when_empty=True, queue_factory=shop.create).run() == 0
    assert notes(engines) == BOTH


def test_a_schedule_fires_on_each_shard_or_on_the_one_that_it_names(queue, write, engines):
    hour = {"every": 3600, "catch_up": True}
    queue.schedule("each", write.bind("each"), **hour)
    queue.schedule("named", write.bind("named"), shard="eu", **hour)
    queue.schedule("by-job", write.options(shard="us").bind("by job"), **hour)
    for _ in range(2):
        Clock(queue).advance(hours=1)
        Worker(queue, stop_when_empty=True).run()
    assert {name: set(found) for name, found in notes(engines).items()} == {"eu": {"eu each", "eu named"}, "us": {"us each", "us by job"}}
    with pytest.raises(OptionError, match="different shards"):
        queue.schedule("both", write.options(shard="us").bind(), shard="eu", **hour)
    queue.schedule("typo", write.bind(), shard="ue", **hour)
    with pytest.raises(OptionError, match="schedule typo names a shard"):
        Worker(queue.shard("eu")).run()


def test_a_batch_grows_and_ends_on_its_shard(queue, write, engines):
    @queue.job(name="grow")
    def grow(context: JobContext, session: Session) -> None:
        queue.batches.add(session, context.batch, [write.bind("member")])

    with Session(engines["us"]) as session, session.begin():
        pushed = batch([grow.bind()], on_success=write.bind("end")).push(session)
    queue.drain().assert_all_done()
    assert queue.shard(pushed.shard).batches.get(pushed.id).succeeded
    assert notes(engines) == {"eu": [], "us": ["us member", "us end"]}


@pytest.mark.databases("sqlite", "postgresql")
def test_fair_keys_take_turns_on_each_shard(queue, write, engines):
    for name in queue.shards:
        for key in "aaaaaaaab":
            write.options(shard=name, fair_by=key).enqueue_now(key)
    assert Worker(queue, concurrency=1, stop_when_empty=True).run() == 0
    for name, found in notes(engines).items():
        assert (len(found), f"{name} b" in found[:2]) == (9, True)


@pytest.mark.databases("sqlite", "postgresql")
def test_one_relay_sends_the_messages_of_all_shards_and_keeps_their_order_on_each(queue, engines):
    sent = []

    class Broker:
        def connect(self):
            return self

        def send(self, messages, receipts):
            for message in messages:
                sent.append(message)
                receipts.confirm(message)

        def close(self):
            pass

    events = queue.relay("events", Broker())
    with sharded_sessions(engines).begin() as session:
        for number in range(3):
            assert events.options(shard="eu").push(session, "eu", number, key="same").shard == "eu"
            assert events.push(session.connection(bind_arguments={"shard_id": "us"}), "us", number, key="same").shard == "us"
    assert Worker(queue, stop_when_empty=True).run() == 0
    assert [[one.json() for one in sent if one.topic == name] for name in queue.shards] == [[0, 1, 2]] * 2
    assert len({one.id for one in sent}) == 6


# --- the testing kit


def test_drain_the_clock_and_a_death_cover_all_shards(queue, write, engines):
    push_on_each(queue, delay=60)
    assert not queue.drain()
    Clock(queue).advance(60)
    with worker_dies(queue):
        assert [(run.shard, run.status) for run in queue.drain()] == [("eu", "died")]
    Clock(queue).advance(minutes=2)
    assert [[run.shard for run in queue.drain(limit=1)] for _ in range(3)] == [["eu"], ["us"], []]
    assert notes(engines) == BOTH


def test_drain_works_in_the_transaction_of_the_test(engines):
    sessions = sharded_sessions(engines)
    with Queue(shards=engines, session_factory=sessions) as queue:
        queue.job(name="write")(shop.write)
        push_on_each(queue)
        for session, shards in ((sessions(), ["eu", "us"]), (Session(engines["us"]), ["us"])):
            with session:
                assert [run.shard for run in queue.drain(session) if run.status == "done"] == shards
        assert notes(engines) == {"eu": [], "us": []}
        assert [run.shard for run in queue.drain(engines["eu"])] == ["eu"]


def test_fake_records_the_shard_and_refuses_an_ambiguous_push(queue, write, engines):
    keyed = write.options(unique="key")
    with queue.fake() as pushed, Session(engines["eu"]) as session:
        assert keyed.push(session).shard == "eu"
        assert [keyed.options(shard=name).enqueue_now().created for name in queue.shards] == [False, True]
        write.push(None)
        with pytest.raises(NotTransactional):
            write.push(sharded_sessions(engines)())
        session.commit()
    assert [one.shard for one in pushed] == ["eu", "us", None]
    assert not queue.drain()


def test_fake_keeps_the_keys_of_once_and_delete_apart_by_shard(queue, write, engines):
    with queue.fake() as pushed, Session(engines["eu"]) as eu, Session(engines["us"]) as us:
        assert [queue.once(session, "key") for session in (eu, us, eu)] == [True, True, False]
        first, _ = (write.options(unique="key").push(session) for session in (eu, us))
        assert [write.delete(us, unique="key"), write.delete(us, unique="key"), queue.delete(us, first.id)] == [True, False, False]
        assert ([one.shard for one in pushed], pushed.once_keys) == (["eu"], ["key"])
        assert write.delete(None, unique="key")  # like a mock, which tells no shard
        eu.commit()
        us.commit()


def test_inline_runs_each_job_on_its_shard(queue, write, engines):
    with queue.inline() as ran, sharded_sessions(engines).begin() as session:
        for name in queue.shards:
            write.options(shard=name).push(session)
    assert (sorted(run.shard for run in ran), notes(engines)) == (["eu", "us"], BOTH)


# --- sqlqueue work


@pytest.fixture
def host(deploy, tmp_path):
    if not os.path.exists("/proc"):
        pytest.skip("looks for processes in /proc")
    with closing(Host(deploy(), "", tmp_path)) as host:
        yield host


def work(host, options):
    return host.work(f"--app tests.support.apps.sharded_shop:create() {options}")


@pytest.mark.slow
def test_work_supervises_a_worker_for_each_shard_and_outlasts_one_that_is_down(host, deploy, down, engines):
    queue = deploy(asia=down)
    push_on_each(queue, "isolated")
    program = work(host, "--wait-for-database 0")
    program.await_log(r"shard asia: worker process \d+ exited with code 1: .*cannot be reached.*starting another")
    eventually(lambda: notes(engines) == BOTH)
    first = program.await_log(r"shard us: .* at once, worker [^:]+:(\d+):")[0]
    os.kill(int(first), signal.SIGKILL)
    program.await_log(r"shard us: .* at once", 2)
    assert len(program.await_log(r"shard eu: .* at once")) == 1
    assert program.stop() == 0


@pytest.mark.slow
def test_work_with_processes_learns_of_the_shards_and_fails_for_one_that_it_could_not_empty(host, deploy, down, engines):
    push_on_each(deploy(asia=down))
    program = work(host, "--processes 1 --stop-when-empty --wait-for-database 0 --shard asia --shard us")
    assert program.wait() == 1
    assert "Error: shard asia: " in program.log
    assert notes(engines) == {"eu": [], "us": ["us written"]}


@pytest.mark.slow
def test_work_with_processes_says_how_many_it_starts(host):
    program = work(host, "--processes 2")
    program.await_workers(4)
    assert program.await_log(r"supervising (\d+) worker")[-1] == "4"
    assert program.stop() == 0


@pytest.mark.slow
def test_reload_replaces_the_worker_of_each_shard(host):
    def save(word):
        draft = host.folder / "draft"
        draft.write_text(
            "from tests.support.apps.sharded_shop import create\nqueue = create()\nfrom sqlqueue import current_job\n"
            f"queue.job(name='say')(lambda: print(current_job().shard + ' says ' + {word}))\n"
        )
        draft.replace(host.folder / "edited.py")

    save("'old'")
    push_on_each(host.queue, "say")
    program = host.work("--reload --app edited:queue")
    assert sorted(program.await_log(r"(eu|us) says old", 2)) == ["eu", "us"]
    save("(")
    program.await_log("waiting for a file to change", 2)
    push_on_each(host.queue, "say")
    save("'brand new'")
    assert sorted(program.await_log(r"(eu|us) says brand new", 2)) == ["eu", "us"]
    assert program.stop() == 0


@pytest.mark.slow
def test_work_fails_if_no_shard_can_be_used(host, deploy, tmp_path):
    deploy(a=f"sqlite:///{tmp_path}/a.db", b=f"sqlite:///{tmp_path}/b.db")
    program = work(host, "--shard a --shard b")
    assert program.wait() == 1
    assert "the tables are missing" in program.log.splitlines()[-1]


@pytest.mark.databases("sqlite")
def test_the_last_line_of_a_worker_names_its_shard(queue, caplog):
    caplog.set_level("INFO", "sqlqueue")
    Worker(queue.shard("us"), stop_when_empty=True).run()
    assert caplog.messages[-1].startswith("shard us: stopped (empty)")
