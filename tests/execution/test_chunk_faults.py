"""
No item of a chunk pays for another, and the search for the bad ones always ends.
"""

from __future__ import annotations

import json
from collections import defaultdict
from contextlib import nullcontext
from random import Random

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, JobTimeout, Queue, Retry, batch, current_job
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.support.chunks import drain_all, push, recorder
from tests.support.workers import failures, jobs, work_off

pytestmark = [pytest.mark.integration, pytest.mark.sampled]

once = pytest.mark.databases("sqlite")


def failed_items(queue, observer):
    return sorted(int(row["payload"].removeprefix('{"item":').removesuffix("}")) for row in failures(observer, queue))


@once
@pytest.mark.parametrize("max_attempts", [1, 5])
@pytest.mark.parametrize(("count", "good"), [(5, [3]), (50, range(9, 50, 10)), (100, [41]), (100, [])])
def test_good_items_among_many_bad_ones_are_done(queue, observer, count, good, max_attempts):
    """A1 and A2 for the items of a chunk."""
    bad = sorted(set(range(count)) - set(good))
    record = recorder(queue, bad=bad, max_attempts=max_attempts)
    push(queue, record, range(count))
    drain_all(queue)
    assert (sorted(record.done), failed_items(queue, observer)) == (list(good), bad)
    assert [record.calls.count([item]) for item in bad] == [max_attempts] * len(bad)


@once
def test_a_timeout_is_final_only_for_an_item_that_has_it_alone(queue, observer):
    record = recorder(queue, bad=set(range(30)) - {7}, error=JobTimeout, fail_on_timeout=True)
    push(queue, record, range(30))
    drain_all(queue)
    assert (record.done, len(failed_items(queue, observer))) == ([7], 29)


@pytest.mark.any_database
def test_an_outage_costs_a_few_calls_and_attempts_and_one_call_a_chunk_afterwards(queue, observer):
    is_down, calls = True, []

    @queue.chunked(name="record", size=200, backoff=Fixed(600))
    def record(numbers: list[int]):
        calls.append(numbers)
        if is_down:
            raise ConnectionError("no route")

    push(queue, record, range(1000))
    assert queue.drain().counts == {"retrying": 1000}
    assert len(calls) == 5 * 7
    waiting = {row["id"]: row["attempts"] for row in jobs(observer, queue)}
    assert sum(waiting.values()) == 5 * 4
    assert "a failed call of its chunk holds it back" in queue.lookup(min(waiting, key=waiting.get)).why_waiting[-1]
    Clock(queue).advance(601)
    queue.drain()
    assert len(calls) == 5 * 7 + 5 * 11
    is_down = False
    Clock(queue).advance(601)
    assert queue.drain().counts == {"done": 1000}
    assert len(calls) == 5 * 7 + 5 * 11 + 5


@once
def test_an_outage_that_begins_during_the_search_ends_it(queue):
    calls = []

    @queue.chunked(name="record", size=1000, backoff=Fixed(600))
    def record(numbers: list[int]):
        calls.append(numbers)
        if 0 in numbers or len(calls) > 3:
            raise ConnectionError

    push(queue, record, range(1000))
    assert queue.drain().counts == {"done": 500, "retrying": 500}
    assert len(calls) < 120


@once
def test_the_delay_of_a_retry_holds_for_items_that_were_not_tried_alone(queue):
    record = recorder(queue, bad=range(50), error=lambda: Retry(delay=7200))
    push(queue, record, range(50))
    queue.drain()
    Clock(queue).advance(7000)
    assert not queue.drain().counts


@once
def test_a_good_item_does_not_miss_its_deadline_for_a_backoff(queue):
    record = recorder(queue, bad=set(range(100)) - {41})
    push(queue, record, range(100), deadline=300)
    queue.drain()
    assert record.done == [41]


@once
def test_the_deadline_of_one_item_does_not_shorten_the_backoff_of_the_others(queue):
    record = recorder(queue, bad=range(100), max_attempts=1)
    push(queue, record, range(50))
    push(queue, record, [50], deadline=300)
    push(queue, record, range(51, 100))
    assert queue.drain().counts["failed"] == 4 + 1


@pytest.mark.any_database
@pytest.mark.parametrize("key", [None, "a"])
@pytest.mark.parametrize(("count", "bad"), [(2, [1]), (20, [0, 13, 14])])
def test_the_search_goes_on_where_a_rate_limit_has_stopped_it(engine, queue, observer, key, count, bad):
    with Queue(engine, middleware=[RateLimited(20, per=60)]) as limited:
        record = recorder(limited, bad=bad, backoff=Fixed(1), max_attempts=2)
        push(limited, record, range(count), ordered_by=key)
        drain_all(limited, step=60)
    assert (sorted(record.done), failed_items(queue, observer)) == (sorted(set(range(count)) - set(bad)), bad)
    assert key is None or record.done == sorted(record.done)


@once
def test_an_item_that_is_known_to_be_bad_shares_no_more_calls(queue):
    record = recorder(queue, bad={3})
    push(queue, record, range(8))
    queue.drain()
    Clock(queue).advance(601)
    push(queue, record, range(10, 18))
    record.calls.clear()
    queue.drain()
    assert sorted(record.calls) == [[3], list(range(10, 18))]


@pytest.mark.any_database
def test_what_was_learnt_is_hidden_and_a_retry_starts_without_it(queue, observer):
    seen = []

    @queue.chunked(name="record", max_attempts=2, backoff=Fixed(600))
    def record(context: JobContext, numbers: list[int]):
        seen.append((numbers, dict(context.headers)))
        if {1, 2} & set(numbers):
            raise ValueError

    push(queue, record, range(4), headers={"tenant": "a"})
    queue.drain()
    assert [job.headers for job in queue.find()] == [{"tenant": "a"}] * 2
    drain_all(queue)
    assert {job.headers for job in queue.failed.list()} == {'{"tenant":"a"}'}
    assert all(headers == {"tenant": "a"} for _, headers in seen)
    seen.clear()
    assert queue.failed.retry(name="record") == 2
    queue.drain()
    assert seen[0] == ([1, 2], {"tenant": "a"})


@once
@pytest.mark.parametrize("text", ["", "[]", "{", '{"max_call": -1, "free_retries": "x", "other": 1}', '{"free_retries": 99999999999999}'])
def test_findings_that_we_have_not_written_do_no_harm(queue, observer, text):
    record = recorder(queue, bad={1}, max_attempts=1)
    push(queue, record, range(20))
    with observer.connect() as connection:
        connection.execute(queue.metadata.tables["sqlqueue_jobs"].update().values(headers=json.dumps({"sqlqueue-faults": text})))
    assert queue.drain().counts == {"done": 19, "failed": 1}


@pytest.mark.parametrize("key", [None, "a"])
@pytest.mark.parametrize("asks", ["by its context", "with a session", "for the current job"])
def test_a_call_that_can_ask_for_its_batch_has_only_one(queue, asks, key):
    ran = []
    work, finish = (queue.job(name=name)(lambda number, name=name: ran.append((name, number))) for name in ("work", "finish"))

    def add_work(batch_id, numbers, own=None):
        with nullcontext(own) if own else queue.begin() as session:
            queue.batches.add(session, batch_id, [work.options(delay=600 * number).bind(number) for number in numbers])

    def by_context(context: JobContext, numbers: list[int]):
        add_work(context.batch, numbers)

    def with_session(context: JobContext, session: Session, numbers: list[int]):
        add_work(context.batch, numbers, session)

    handlers = {"by its context": by_context, "with a session": with_session}
    plan = queue.chunked(name="plan")(handlers.get(asks, lambda numbers: add_work(current_job().batch, numbers)))
    with queue.begin() as session:
        ids = [batch([plan.options(ordered_by=key).bind(number)], on_success=finish.bind(number)).push(session).id for number in (1, 2)]
    drain_all(queue)
    assert ran == [("work", 1), ("finish", 1), ("work", 2), ("finish", 2)]
    assert [queue.batches.get(id).total for id in ids] == [2, 2]


@once
def test_callbacks_of_two_batches_get_their_own_calls_and_other_handlers_one_for_all(queue):
    seen = []

    @queue.chunked(name="report", queue="reports")
    def report(context: JobContext, numbers: list[int]):
        seen.append((context.callback_of, numbers))

    record = recorder(queue)
    with queue.begin() as session:
        ids = [batch([record.bind(number)], on_success=report.bind(number)).push(session).id for number in (1, 2)]
    queue.drain(queues="default")
    queue.drain()
    assert (record.calls, seen) == ([[1, 2]], [(ids[0], [1]), (ids[1], [2])])


@pytest.mark.any_database
@pytest.mark.parametrize("count", [pytest.param(400, marks=pytest.mark.slow), pytest.param(20_000, marks=pytest.mark.explore)])
@pytest.mark.parametrize("share", [0.01, 0.5, 0.9])
def test_exactly_the_bad_items_fail_despite_an_outage_and_keys_stay_in_order(queue, observer, caplog, restart_hang_timer, share, count):
    caplog.set_level("CRITICAL", "sqlqueue")
    chance, ended, by_key = Random(1), set(), defaultdict(list)
    bad = {number for number in range(count) if chance.random() < share}
    keys = [chance.choice((None, f"key-{chance.randrange(count // 10)}")) for _ in range(count)]
    outage = []
    """The rounds in which it lasts."""

    @queue.chunked(name="record", max_attempts=3, backoff=Fixed(3600))
    def record(numbers: list[int]):
        if len(ended) >= count // 2 and not outage:
            outage.extend((round, round + 1))
        if round in outage:
            raise ConnectionError
        if len(numbers) == 1:
            ended.update(numbers)
        if bad.intersection(numbers):
            raise ValueError
        ended.update(numbers)
        for number in numbers:
            by_key[keys[number]].append(number)

    with queue.begin() as session:
        queue.push_many(session, [record.options(ordered_by=key).bind(number) for number, key in enumerate(keys)])
    failed = []
    for round in range(200):  # noqa: B007  # the handler reads it
        restart_hang_timer()
        work_off(queue)
        failed += failed_items(queue, observer)
        queue.failed.forget(all=True)  # the clock would rewrite each of them in every round
        if not queue.find(limit=1):
            break
        Clock(queue).advance(3601)
    assert outage
    assert sorted(failed) == sorted(bad)
    assert sorted(number for numbers in by_key.values() for number in numbers) == sorted(set(range(count)) - bad)
    assert all(numbers == sorted(numbers) for key, numbers in by_key.items() if key is not None)
