"""
Handlers in child processes.
"""

from __future__ import annotations

import logging
import os
import signal
import textwrap
import traceback
from typing import Any

import pytest
from sqlalchemy import Engine, select

from sqlqueue import OptionError, Queue, RegistrationError, Worker
from sqlqueue.events import JobProgressed
from sqlqueue.testing import Clock
from tests.support.apps import host_app as app
from tests.support.hosts import Host, await_death, is_alive
from tests.support.internals import ChildProcess, tables_of
from tests.support.workers import change, ends, eventually, push, work_off_in_threads, working

pytestmark = pytest.mark.slow
on_sqlite = pytest.mark.databases("sqlite")

progressed: list[JobProgressed] = []
app.queue.on(JobProgressed)(progressed.append)


def results(observer: Engine, queue: Queue) -> list[str]:
    finished = tables_of(queue).finished.c
    with observer.connect() as connection:
        return list(connection.scalars(select(finished.result).order_by(finished.id)))


@on_sqlite
def test_a_runaway_regex_is_one_failed_job_and_harms_nothing_else(host: Host) -> None:
    workers = [host.work("--isolated --lease 5 --exit-on-stuck") for _ in range(3)]
    for worker in workers:
        worker.await_workers()
    id = host.push("regex", max_attempts=2)
    host.push("mail")
    failed = host.await_failure(id)
    assert (failed.reason, failed.attempts) == ("timed_out", 2)
    assert 're.match(r"(a+)+$"' in failed.traceback
    assert not any(map(is_alive, host.notes("regex")))
    assert host.notes("done") == ["mail"]
    assert [worker.process.poll() for worker in workers] == [None] * 3
    assert [worker.stop() for worker in workers] == [0] * 3
    assert (len(host.notes("mail")), host.queue.failed.count(), host.queue.stats()) == (1, 1, [])


@on_sqlite
def test_a_timeout_blames_no_other_thread_if_the_child_has_printed_only_that(host: Host, shop: Queue, monkeypatch) -> None:
    stacks = ChildProcess.stacks
    monkeypatch.setattr(ChildProcess, "stacks", lambda child: stacks(child).partition("\n\n")[0])
    id = host.push("regex", max_attempts=1)
    with working(shop, isolated=True, concurrency=1):
        failed = host.await_failure(id)
    assert (failed.reason, "threading.py" in failed.traceback) == ("timed_out", False)


@on_sqlite
def test_a_job_that_is_lost_while_its_middleware_waits_does_not_start(host: Host, shop: Queue, observer: Engine) -> None:
    host.push("mail_when_lost")
    with working(shop, isolated=True, concurrency=1, lease=3):
        host.notes("waiting")
        change(observer, shop, {"reserved_token": "another"})
    assert host.notes("mail", at_least=0) == []


@on_sqlite
def test_context_progress_results_middleware_and_logs_work_as_in_a_thread(
    host: Host, shop: Queue, observer: Engine, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "shop")
    progressed.clear()
    id = host.push("tour", {"text": "x" * 500_000}, headers={"tenant": "a"})
    with working(shop, isolated=True, concurrency=1):
        assert host.notes("renewed") != [str(os.getpid())]
        assert shop.get(id).progress.done == 2
        (host.folder / "go").touch()
    assert host.notes("tour") == ["before", str((id, 1, {"tenant": "a"})), "after"]
    assert [event.done for event in progressed] == [0, 1, 2]
    assert results(observer, shop) == ["500000"]
    assert [(one.message, one.order) for one in caplog.records if one.name == "shop"] == [("500000 letters", {"id": 7})]


@on_sqlite
def test_outcomes_and_tracebacks_are_those_of_a_thread(host: Host, shop: Queue, caplog: pytest.LogCaptureFixture) -> None:
    def run(*, isolated: bool) -> Any:
        caplog.clear()
        (host.folder / "released").unlink(missing_ok=True)
        ids = [host.push("end", {"how": how}, max_attempts=2) for how in ("raise", "fail")]
        ids += [host.push("secret", {"token": "s3cret"}, max_attempts=1), host.push("unknown", max_attempts=1)]
        host.push("end", {"how": "release"})
        counts = ends(work_off_in_threads(shop, isolated=isolated, concurrency=1))
        logged = [line for one in caplog.records if one.exc_info for line in "".join(traceback.format_exception(*one.exc_info)).split("\n")]
        assert "tests.support.apps.host_app.Declined: code 5" in logged
        assert "s3cret" not in caplog.text
        failures = [(one.reason, one.attempts, one.error_class, one.traceback) for one in map(shop.failed.get, ids)]
        return counts, failures, sorted(line for line in logged if line.strip(" ^~"))

    assert run(isolated=True) == run(isolated=False)


@on_sqlite
def test_a_timeout_or_a_cancellation_kills_the_child_with_its_subprocesses(host: Host, shop: Queue) -> None:
    with working(shop, isolated=True, concurrency=1):
        failed = host.await_failure(host.push("convert_briefly"))
        assert (failed.reason, failed.attempts) == ("timed_out", 1)
        id = host.push("convert")
        pids = " ".join(host.notes("convert", 2)).split()
        assert shop.cancel(id)
        await_death(*pids)
        assert host.await_failure(host.push("tidy", max_attempts=1)).reason == "timed_out"
        await_death(*host.notes("tidy"))  # a handler that reacts has time to clean up
    assert shop.failed.get(id).reason == "cancelled"


@on_sqlite
def test_a_crash_fails_only_that_attempt_and_names_the_cause(host: Host, shop: Queue) -> None:
    ids = [
        host.push("segfault", max_attempts=1),
        host.push("die_once", {"how": "killed"}),
        host.push("die_in_slot", {"how": "leaving a fork"}, max_attempts=1),
    ]
    host.push("mail_in_slot")
    with working(shop, isolated=True, concurrency=1, lease=3600):
        segfault, killed, exited = map(host.await_failure, ids)
        assert host.notes("done") == ["mail_in_slot"]
    assert {(one.reason, one.attempts) for one in (segfault, killed, exited)} == {("worker_lost", 1)}
    assert "ctypes.string_at(0)" in segfault.traceback
    assert "was killed by SIGSEGV" in segfault.traceback
    assert "was killed by SIGKILL" in killed.traceback
    assert "exited with code 3" in exited.traceback


def test_a_transaction_is_applied_once_if_the_child_is_killed_around_its_commit(host: Host, shop: Queue, observer: Engine) -> None:
    for event in ("after_commit", "before_commit"):
        host.push("order", {"die_at": event}, ordered_by="key")
    for _ in range(2):
        host.push("order_async", ordered_by="key")
    with working(shop, isolated=True, concurrency=1) as worker:
        host.notes("done", 4)
    assert (worker.summary.counts["retrying"], worker.summary.counts["lost"]) == (1, 0)
    assert [(row.queue, row.total) for row in shop.stats()] == [("effects", 4)]
    assert results(observer, shop) == ["1", "2"]
    assert host.notes("lifespan") == ["opened", "closed"]


@on_sqlite
def test_a_child_is_reused_until_it_is_too_large_or_dead(host: Host, shop: Queue) -> None:
    for name in ("mail_in_thread", "mail", "mail", "leak", "mail"):
        host.push(name, max_attempts=1)
    with working(shop, isolated=True, concurrency=1, max_child_memory=150):
        host.notes("done", 5)
        worker, first, second, third = map(int, host.notes("mail"))
        assert os.getpid() == worker != first == second != third
        os.kill(third, signal.SIGKILL)
        os.waitid(os.P_PID, third, os.WEXITED | os.WNOWAIT)
        host.push("mail", max_attempts=1)
        children = host.notes("mail", 5)[1:]
        with shop.begin() as session:
            app.chunk.push(session, 1)
        assert host.notes("chunk") == [str(worker)]
    assert not any(map(is_alive, children))


@on_sqlite
def test_the_handler_hears_of_a_lost_lease(host: Host, shop: Queue, observer: Engine) -> None:
    host.push("watch_lease", max_attempts=1)
    with working(shop, isolated=True, concurrency=1, lease=3):
        host.notes("watch_lease")
        change(observer, shop, {"reserved_token": "another"})
        assert host.notes("watch_lease", 2)[1] != "None"


@on_sqlite
@pytest.mark.release_only
def test_the_handler_hears_of_a_lease_that_its_frozen_worker_cannot_renew(host: Host) -> None:
    host.push("watch_lease")
    worker = host.work("--isolated --lease 3")
    host.notes("watch_lease")
    worker.process.send_signal(signal.SIGSTOP)
    assert host.notes("watch_lease", 2)[1] == "its lease could not be confirmed in time"


@on_sqlite
def test_a_child_that_holds_the_gil_dies_with_its_worker(host: Host) -> None:
    host.push("convert", {"detach": False})
    worker = host.work("--isolated --processes 1")
    (pids,) = host.notes("convert")
    worker.stop(signal.SIGKILL)
    await_death(*pids.split())


@on_sqlite
def test_children_survive_the_first_signal_but_not_the_second(host: Host) -> None:
    host.push("wait", max_attempts=1)
    id = host.push("convert")
    worker = host.work("--isolated")
    (pids,) = host.notes("convert")
    os.kill(int(host.notes("wait")[0]), signal.SIGTERM)
    worker.process.terminate()
    worker.await_log("no more jobs are taken")
    (host.folder / "go").touch()
    assert host.notes("done") == ["wait"]
    assert worker.stop(signal.SIGINT) == 1
    await_death(*pids.split())
    assert host.queue.get(id).attempts == 0


@on_sqlite
def test_a_job_keeps_its_attempt_while_no_child_can_import_the_application(host: Host) -> None:
    (host.folder / "deployed.py").touch()
    worker = host.work("--isolated --import deployed")
    worker.await_workers()
    (host.folder / "deployed.py").write_text("raise ValueError('half deployed')")
    id = host.push("mail", max_attempts=1)
    worker.await_log("no process could be started for it")
    assert worker.stop() == 0
    assert "half deployed" in worker.log
    assert host.queue.get(id).attempts == 0


SCRIPT = """
    import os, sqlalchemy
    from sqlqueue import Queue, Worker

    queue = Queue()

    @queue.job(name="hello", isolated=True)
    def hello(): print("hello from a child of", os.getppid())

    def create():
        queue.configure(sqlalchemy.create_engine(os.environ["SQLQUEUE_URL"]))
        return queue
"""


@on_sqlite
@pytest.mark.parametrize(
    ("ending", "code", "expected"),
    [
        ("if __name__ == '__main__': Worker(create(), queue_factory=create).run_once()", 0, "hello from a child of {pid}"),
        ("Worker(create()).start()\nif __name__ == '__main__': queue.wait_empty(timeout=60)", 0, "hello from a child of {pid}"),
        ("if __name__ == '__main__': Worker(create()).run()", 1, "give the Worker a queue_factory"),
        ("Worker(create()).run()", 1, 'run the worker under if __name__ == "__main__"'),
    ],
    ids=["factory", "started on import", "engine set later", "no main guard"],
)
def test_a_script_runs_isolated_jobs_or_is_told_what_it_lacks(host: Host, ending: str, code: int, expected: str) -> None:
    (host.folder / "script.py").write_text(textwrap.dedent(SCRIPT) + ending)
    host.push("hello")
    script = host.python("script.py")
    assert script.wait() == code
    assert expected.format(pid=script.process.pid) in script.log


@on_sqlite
def test_a_worker_refuses_a_queue_that_cannot_be_imported_and_the_testing_kit_runs_it_in_place(queue: Queue) -> None:
    pids = []
    queue.job(name="local", isolated=True)(lambda: pids.append(os.getpid()))
    push(queue, "local")
    with pytest.raises(RegistrationError, match="global variable"):
        work_off_in_threads(queue)
    queue.drain().assert_all_done()
    with queue.inline():
        push(queue, "local")
    assert pids == [os.getpid()] * 2


@pytest.mark.parametrize(
    ("name", "value"), [("isolated", "yes"), ("max_child_memory", 0), ("queue_factory", "a:b"), ("queue_factory", lambda: 0)]
)
def test_wrong_options_are_named(name: str, value: Any) -> None:
    with pytest.raises(OptionError, match=f"^{name}"):
        Worker(Queue(), **{name: value})


def test_an_isolated_job_sleeps_until_dates(host: Host, shop: Queue) -> None:
    host.push("with_dates")
    Clock(shop).advance(days=1)
    with working(shop):
        eventually(lambda: host.notes("in time") or shop.failed.count())
    assert host.notes("in time") == ["True"]


def test_steps_and_waits_survive_the_death_of_their_process(host: Host, shop: Queue, observer: Engine) -> None:
    id = host.push("with_steps")
    with working(shop, concurrency=2):
        eventually(lambda: shop.lookup(id).state == "delayed")
        with shop.begin() as session:
            assert shop.signal(session, "number", 21) == "accepted"
        assert shop.wait_empty(60)
    assert (host.notes("results"), host.notes("step"), len(host.notes("mail"))) == (["[42]"], ["once"], 1)
    with observer.connect() as connection:
        assert connection.execute(select(tables_of(shop).steps)).all() == []
