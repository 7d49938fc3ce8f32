"""
After `stop_on_failure` a member that has started goes on, and the others are skipped.
"""

import pytest

from sqlqueue import Fail, Fixed, JobContext, Release, batch
from sqlqueue.testing import Clock
from tests.support.rows import change, expire, jobs_in
from tests.support.stepped import SteppedWorker
from tests.support.workers import work_off


@pytest.fixture
def push_with(queue):
    """Pushes a member with a sibling that fails when `fail_sibling` runs it. Returns the id of the batch."""
    failing = queue.job(name="failing", queue="siblings")(lambda: Fail())

    def push(member):
        with queue.begin() as session:
            return batch([member, failing.bind()], stop_on_failure=True).push(session).id

    return push


def fail_sibling(queue):
    assert work_off(queue, queues="siblings").counts == {"failed": 1}


def ending(queue, id):
    Clock(queue).advance(hours=1)
    work_off(queue)
    state = queue.batches.get(id)
    assert (state.failed, state.finished) == (1, True)
    return "skipped" if state.skipped else "done"


def test_a_member_that_a_deploy_has_interrupted_goes_on_at_its_cursor(queue, push_with):
    pages = []

    @queue.job(name="long")
    def long(context: JobContext):
        for page in range((context.cursor or 0) + 1, 11):
            pages.append(page)
            if page == 4:
                fail_sibling(queue)
                worker.services.stop("SIGTERM")
            context.checkpoint(page)

    id = push_with(long.bind())
    with SteppedWorker(queue, "default") as worker:
        worker.run_until(lambda: pages)
    assert (ending(queue, id), pages) == ("done", list(range(1, 11)))


@pytest.mark.sampled
@pytest.mark.parametrize("how", ["released", "raised", "handed back"])
def test_a_member_whose_handler_has_run_goes_on(queue, push_with, how):
    runs = []

    @queue.job(name="member", backoff=Fixed(60))
    def member(context: JobContext):
        runs.append(dict(context.headers))
        if len(runs) == 1 and how == "handed back":
            worker.services.hand_back("second signal", worker.services.in_flight.running())
        elif len(runs) == 1:
            raise Release(60) if how == "released" else ValueError

    id = push_with(member.bind())
    with SteppedWorker(queue, "default") as worker:
        worker.run_until(lambda: runs)
    fail_sibling(queue)
    assert not any("skipped" in reason for reason in queue.lookup(queue.find(name="member")[0].id).why_waiting)
    assert (ending(queue, id), runs) == ("done", [{}, {}])


def test_the_items_of_a_released_chunk_go_on(queue, observer):
    calls = []

    @queue.chunked(name="items")
    def items(numbers: list[int]):
        calls.append(numbers)
        return Release(60) if len(calls) == 1 else None

    with queue.begin() as session:
        failing = queue.job(name="failing", queue="siblings")(lambda: Fail())
        id = batch([items.bind(1), items.bind(2), failing.bind()], stop_on_failure=True).push(session).id
    work_off(queue, queues="default")
    fail_sibling(queue)
    assert (ending(queue, id), calls) == ("done", [[1, 2], [1, 2]])


@pytest.mark.sampled
@pytest.mark.parametrize("how", ["died", "released"])
def test_a_member_that_a_consumer_has_claimed_goes_on(queue, observer, push_with, how):
    id = push_with(queue.job(name="member")(lambda: None).bind())
    (delivery,) = queue.claim("default")
    expire(observer, queue) if how == "died" else queue.release(delivery)
    fail_sibling(queue)
    assert ending(queue, id) == "done"


def test_a_member_with_a_checkpoint_of_an_earlier_release_goes_on(queue, observer, push_with):
    id = push_with(queue.job(name="member")(lambda: None).bind())
    change(observer, queue, [min(jobs_in(observer, queue))], headers='{"sqlqueue-checkpoint":"true"}', checkpoint="4")
    fail_sibling(queue)
    assert ending(queue, id) == "done"


def test_a_member_that_has_started_is_not_withdrawn_while_it_waits_for_a_slot(queue, push_with):
    runs = []
    id = push_with(queue.job(name="member")(lambda: runs.append(1) or (Release(60) if len(runs) == 1 else None)).bind())
    work_off(queue, queues="default")
    fail_sibling(queue)
    Clock(queue).advance(60)
    with SteppedWorker(queue) as worker:
        worker.step("claimer")
        worker.services.controls.run()
        assert worker.run_slot()
    assert (worker.counts, ending(queue, id)) == ({"done": 1}, "done")


def test_a_member_that_has_only_waited_behind_middleware_is_skipped(queue, push_with):
    id = push_with(queue.job(name="member", middleware=[lambda context, call_next: Release(60)])(lambda: None).bind())
    assert work_off(queue, queues="default").counts == {"released": 1}
    fail_sibling(queue)
    assert ending(queue, id) == "skipped"


def test_cancelling_the_batch_still_skips_a_member_that_has_started(queue, push_with):
    id = push_with(queue.job(name="member")(lambda: Release(60)).bind())
    work_off(queue, queues="default")
    fail_sibling(queue)
    queue.batches.cancel(id)
    assert ending(queue, id) == "skipped"


def test_a_running_chunk_still_narrows_its_failure_after_the_batch_has_stopped(queue):
    calls = []

    @queue.chunked(name="items")
    def items(numbers: list[int]):
        calls.append(numbers)
        if len(calls) == 1:
            fail_sibling(queue)
            worker.services.controls.run()
            raise ValueError

    with queue.begin() as session:
        failing = queue.job(name="failing", queue="siblings")(lambda: Fail())
        batch([items.bind(1), items.bind(2), failing.bind()], stop_on_failure=True).push(session)
    with SteppedWorker(queue, "default") as worker:
        worker.step("claimer")
        assert worker.run_slot()
    assert calls == [[1, 2], [1], [2]]
