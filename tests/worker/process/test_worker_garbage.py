"""
The garbage collector leaves alone what was there before a worker began, threads have shorter turns, and both are left as found.
Of jobs there is nothing to collect.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Delivery, JobContext, Queue, UnusableDatabase, Worker, current_job
from tests.support.stepped import SteppedWorker
from tests.support.workers import eventually, push, work_off_in_threads, working

pytestmark = [pytest.mark.any_database, pytest.mark.integration, pytest.mark.no_reuse]


def is_frozen() -> bool:
    """Whether the collector skips this module."""
    return not any(one is is_frozen for one in gc.get_objects())


@pytest.fixture
def thawed() -> Iterator[None]:
    """Without what conftest.py has frozen."""
    gc.unfreeze()
    yield
    gc.freeze()


@pytest.fixture
def frozen(queue: Queue, thawed: None) -> list[bool]:
    """Whether the collector skips older objects while a job runs."""
    seen: list[bool] = []
    queue.job(name="look")(lambda: seen.append(is_frozen()))
    push(queue, "look")
    return seen


@pytest.mark.slow
def test_a_worker_in_the_main_thread_freezes_what_was_there_and_thaws_it(queue: Queue, frozen: list[bool]) -> None:
    enabled, thresholds = gc.isenabled(), gc.get_threshold()
    gc.collect()
    work_off_in_threads(queue)
    assert frozen == [True]
    assert (is_frozen(), gc.isenabled(), gc.get_threshold()) == (False, enabled, thresholds)


def test_what_an_application_has_frozen_stays_frozen(queue: Queue) -> None:
    counts: list[int] = []
    queue.job(name="look")(lambda: counts.append(gc.get_freeze_count()))
    push(queue, "look")
    gc.freeze()
    before = gc.get_freeze_count()
    work_off_in_threads(queue)
    assert counts[0] <= before, "nothing is added to it"
    assert is_frozen()


def test_a_worker_beside_a_program_freezes_nothing(queue: Queue, frozen: list[bool]) -> None:
    with working(queue):
        eventually(lambda: frozen)
    assert frozen == [False]
    assert not is_frozen()


def test_a_worker_that_fails_thaws_too(tmp_path: Path, thawed: None) -> None:
    with pytest.raises(UnusableDatabase):
        Worker(Queue(f"sqlite:///{tmp_path}/without-tables.db"), wait_for_database=0).run()
    assert not is_frozen()


@pytest.fixture
def intervals(queue: Queue) -> list[float]:
    """How long a thread's turn may be while a job runs."""
    seen: list[float] = []
    queue.job(name="look")(lambda: seen.append(sys.getswitchinterval()))
    push(queue, "look")
    return seen


def test_a_worker_in_the_main_thread_gives_threads_shorter_turns(queue: Queue, intervals: list[float]) -> None:
    before = sys.getswitchinterval()
    work_off_in_threads(queue)
    assert intervals[0] < before / 2
    assert sys.getswitchinterval() == before


def test_an_interval_that_an_application_has_chosen_is_kept(queue: Queue, intervals: list[float]) -> None:
    before = sys.getswitchinterval()
    sys.setswitchinterval(0.02)
    try:
        work_off_in_threads(queue)
        assert intervals == [0.02]
        assert sys.getswitchinterval() == 0.02
    finally:
        sys.setswitchinterval(before)


def test_a_worker_beside_a_program_leaves_its_turns_alone(queue: Queue, intervals: list[float]) -> None:
    before = sys.getswitchinterval()
    with working(queue):
        eventually(lambda: intervals)
    assert intervals == [before]


@pytest.fixture
def uncollected() -> Iterator[None]:
    gc.collect()
    gc.disable()
    yield
    gc.enable()


def test_jobs_leave_memory_without_the_collector(queue: Queue, uncollected: None) -> None:
    """Where each is part of a circle it goes through thousands again and again, and their payloads wait for it."""
    queue.job(name="passing")(lambda: current_job().id)
    push(queue, "passing", 50)
    assert work_off_in_threads(queue).counts["done"] == 50
    assert [one for one in gc.get_objects() if type(one) is Delivery and one.name == "passing"] == []


async def plain_async(number: int):
    assert current_job().id


async def with_context(context: JobContext, number: int):
    assert context.arguments == {"number": 1}


async def chunk_async(numbers: list[int]):
    assert numbers


def chunk(numbers: list[int]):
    assert numbers


def plain(number: int):
    assert current_job().id


def with_session(session: Session, number: int):
    assert session.is_active


@pytest.mark.sampled
@pytest.mark.parametrize("options", [{}, {"timeout": 60}], ids=["", "timeout"])
@pytest.mark.parametrize("handler", [plain, plain_async, with_context, with_session, chunk, chunk_async])
def test_every_kind_of_job_leaves_memory_without_the_collector(queue, uncollected, handler, options):
    register = partial(queue.chunked, size=5) if handler in (chunk, chunk_async) else queue.job
    job = register(name="passing", **options)(handler)
    with queue.begin() as session:
        queue.push_many(session, [job.bind(1)] * 50)
    concurrency = 1 if handler is with_session else 10  # on a slow disk they would time out waiting for SQLite's write lock
    assert work_off_in_threads(queue, concurrency=concurrency).counts["done"] == 50
    eventually(lambda: not [one for one in gc.get_objects() if type(one) is Delivery and one.name == "passing"])


def test_what_a_run_has_needed_does_not_wait_for_the_settlement(queue: Queue, uncollected: None) -> None:
    queue.job(name="passing")(lambda: current_job().id)
    push(queue, "passing", 50)
    with SteppedWorker(queue) as worker:
        worker.stalled.add("settler")
        worker.run_until(lambda: worker.services.settler.backlog == 50)
        assert [one for one in gc.get_objects() if type(one) is JobContext and one.name == "passing"] == []
