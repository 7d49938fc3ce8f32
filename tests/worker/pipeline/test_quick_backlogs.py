"""
The shortcuts of a busy worker: one slot runs a backlog of quick jobs, and the loop takes the next async job itself.
"""

import asyncio
import threading
from contextvars import ContextVar

import pytest

from sqlqueue._execution.time_limits.timeouts import ThreadWatch, Timeouts
from sqlqueue._worker.pipeline import slots
from sqlqueue.events import JobProcessing
from tests.support.workers import PATIENCE, eventually, push, work_off_in_threads

pytestmark = pytest.mark.databases("sqlite")


@pytest.fixture
def wakeups(monkeypatch):
    """Every job counts as quick. Returns a list that grows when a slot begins to watch the one that runs."""
    watch, watched = slots.Slots._watch, []
    monkeypatch.setattr(slots.Slots, "_has_quick_jobs", lambda self: True)
    monkeypatch.setattr(slots.Slots, "_watch", lambda self: (watched.append(None), watch(self)))
    return watched


@pytest.mark.integration
def test_the_other_slots_wake_up_when_quick_jobs_turn_slow(queue, wakeups):
    """W7: each of the last jobs ends only when all slots are in use."""
    barrier, slow = threading.Barrier(5), range(2995, 3000)
    job = queue.job(name="job", max_attempts=2)(lambda number: number in slow and barrier.wait(PATIENCE) and None)
    with queue.begin() as session:
        queue.push_many(session, map(job.bind, range(3000)))
    summary = work_off_in_threads(queue, concurrency=5)
    assert (+summary.counts, bool(wakeups)) == ({"done": 3000}, True)


@pytest.mark.parametrize("is_announced", [False, True])
def test_async_jobs_that_follow_each_other_keep_their_limit_and_share_no_variables(queue, monkeypatch, is_announced):
    variable, running, seen, followers, announcers = ContextVar("variable", default=None), set(), [], [], set()
    follow = slots.Slots._follow
    monkeypatch.setattr(slots.Slots, "_follow", lambda self: (followers.append(found := follow(self)), found)[1])
    if is_announced:
        queue.on(JobProcessing)(lambda event: announcers.add(threading.current_thread().name))

    @queue.job(name="job")
    async def job(**arguments):
        running.add(mark := object())
        seen.append((variable.get(), len(running) <= 3))
        variable.set(mark)
        await asyncio.sleep(0)
        running.remove(mark)

    push(queue, "job", 300)
    work_off_in_threads(queue, concurrency=2, async_concurrency=3)
    assert (seen, any(followers), "sqlqueue-loop" in announcers) == ([(None, True)] * 300, not is_announced, False)


def test_quick_jobs_do_not_wake_the_thread_of_the_timeouts_each():
    timeouts = Timeouts()
    ThreadWatch(timeouts, 60, None).run(int)
    eventually(lambda: timeouts._next_due < float("inf") and not timeouts._changed.is_set())
    assert not timeouts._running
    timeouts.close()
