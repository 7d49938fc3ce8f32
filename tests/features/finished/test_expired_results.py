"""
A batch notices that results have expired, before and after a worker has pruned them.
"""

from __future__ import annotations

from datetime import timedelta

import pytest

from sqlqueue import Discard, ResultNotKept, batch, chain
from sqlqueue.testing import Clock
from tests.support.internals import tables_of
from tests.support.rows import rows
from tests.support.stepped import SteppedWorker

DAY = timedelta(days=1)


@pytest.fixture
def prune(queue, observer):
    """Let a worker prune, after which nothing in the table of finished jobs contains this text. Returns the rows that are left."""

    def prune(text):
        with SteppedWorker(queue) as worker:
            worker.maintain(10)
        left = rows(observer, tables_of(queue).finished)
        assert text not in str(left)
        return left

    return prune


def run_batch(queue, members):
    with queue.begin() as session:
        id = batch(members).push(session).id
    queue.drain()
    return id


def assert_incomplete(results):
    with pytest.raises(ResultNotKept, match="expired"):
        list(results)


def test_some_results_of_a_name_have_expired(queue, prune):
    part = queue.job(name="part", keep=DAY)(lambda text: text)
    id = run_batch(queue, [part.bind("early"), part.options(delay=DAY).bind("late")])
    Clock(queue).advance(days=2)
    queue.drain()
    assert_incomplete(queue.batches.results(id, name="part"))
    prune("early")
    assert_incomplete(queue.batches.results(id, name="part"))


def test_the_first_links_of_chains_have_expired(queue, prune):
    first, last = (queue.job(name=name, keep=days * DAY)(lambda text: text) for name, days in (("first", 1), ("last", 7)))
    id = run_batch(queue, [batch([chain(first.bind("early"), last.bind("late"))] * 3)])
    Clock(queue).advance(days=2)
    assert_incomplete(queue.batches.results(id))
    prune("early")
    assert_incomplete(queue.batches.results(id))
    assert list(queue.batches.results(id, name="last")) == ["late"] * 3


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_results_are_pruned_while_they_are_read_and_others_finish(queue, prune):
    part = queue.job(name="part", keep=DAY)(lambda text: text)
    begun = queue.batches.results(run_batch(queue, [part.bind("early")] * 101 + [part.options(delay=DAY).bind("late")]))
    next(begun)
    Clock(queue).advance(days=2)
    queue.drain()
    prune("early")
    assert_incomplete(begun)


@pytest.mark.databases("sqlite")
def test_a_discarded_member_had_no_result_to_lose(queue, prune):
    part = queue.job(name="part", keep=DAY)(lambda text: Discard() if text == "early" else text)
    id = run_batch(queue, [part.bind("early"), part.options(delay=DAY).bind("late")])
    Clock(queue).advance(days=2)
    queue.drain()
    prune("early")
    assert list(queue.batches.results(id, name="part")) == ["late"]


def test_a_tombstone_has_no_values_is_hidden_and_goes_after_its_batch(queue, prune):
    part = queue.job(name="part", keep=DAY)(lambda text: text)
    id = run_batch(queue, [part.options(headers={"tenant": "private"}, ordered_by="private").bind("private")] * 5)
    Clock(queue).advance(days=2)
    (tombstone,) = prune("private")
    assert (queue.lookup(tombstone), queue.finished.list(), queue.finished.count()) == (None, [], 0)
    assert queue.batches.forget(id)
    Clock(queue).advance(days=8)
    assert not prune("part")
