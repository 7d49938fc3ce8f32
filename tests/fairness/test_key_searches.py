"""
How often a consumer searches for fair keys, and what it remembers of them.
"""

from functools import partial

import pytest

from sqlqueue.testing import Clock
from tests.support.clocks import ManualClock, slow_statements
from tests.support.internals import claim_as_worker, consumer_of, own_database
from tests.support.rows import listening, statements_of

pytestmark = pytest.mark.databases("sqlite")

QUEUES = ("default",)
KEY_SEARCH, KEY_CHECK, KEYLESS_SEARCH = "RECURSIVE hop (fair_key", "(SELECT '' FROM", "coalesce(sqlqueue_jobs.fair_key"


@pytest.fixture
def clock(queue):
    return ManualClock(queue)


@pytest.fixture
def push(queue):
    job = queue.job(name="job")(lambda who, number: None)

    def push(backlogs, **options):
        """The key "-" stands for none. Each key has waited longer than the next."""
        for position, (who, count) in enumerate(backlogs.items()):
            if position:
                Clock(queue).advance(seconds=1)
            keyed = job.options(fair_by=None if who == "-" else who, **options)
            with queue.begin() as session:
                queue.push_many(session, [keyed.bind(who, number) for number in range(count)])

    return push


def claim(queue, limit=1, queues=QUEUES, **options):
    return " ".join(f"{job.payload['who']}{job.payload['number']}" for job in claim_as_worker(queue, queues, limit, 600, **options))


def count(sent, word):
    return sum(word in statement for statement, _ in sent)


@pytest.mark.parametrize("best_effort", [True, False])
def test_claims_in_quick_succession_share_a_search_for_keys(queue, clock, push, best_effort):
    push({"a": 10, "b": 10})
    with statements_of(own_database(queue).engine) as sent:
        for _ in range(12):
            clock.now += 0.01
            claim(queue, best_effort=best_effort)
    assert 2 <= count(sent, KEY_SEARCH) <= 3


@pytest.mark.parametrize("best_effort", [True, False])
def test_slow_searches_for_keys_take_a_tenth_of_the_time(queue, clock, push, best_effort):
    push({"a": 20, "b": 20})
    with slow_statements(queue, clock, 0.1, KEY_SEARCH), statements_of(own_database(queue).engine) as sent:
        for _ in range(30):
            clock.now += 0.1
            consumer_of(queue).source.due_in(QUEUES)  # a search for lanes
            claim(queue, best_effort=best_effort)
    assert 4 <= count(sent, KEY_SEARCH) <= 5, "two that show the cost, and then one a second"


def test_the_backlog_is_seldom_scanned_for_jobs_without_a_key_and_new_ones_are_found_meanwhile(queue, clock, push):
    scans = []

    def scan_slowly(connection, cursor, statement, parameters, *rest):
        if KEYLESS_SEARCH in statement and any(str(value).startswith("1000-") for value in parameters):
            scans.append(clock.now)
            clock.now += 0.04

    push({"a": 20, "b": 20})
    with listening(own_database(queue).engine, "before_cursor_execute", scan_slowly):
        for _ in range(30):
            clock.now += 0.1
            claim(queue, best_effort=True)
        push({"-": 1})
        clock.now += 0.1
        assert "-0" in claim(queue, 3, best_effort=True)
    assert len(scans) == 2, "two show the cost, and the next follows after a hundred times as long"


def test_a_caller_that_has_emptied_the_queue_sees_new_keys_at_once(queue, clock, push):
    """Otherwise the order in which `drain` runs jobs would depend on the speed of the machine."""
    push({"a": 2, "b": 2})
    assert (claim(queue, 2), claim(queue, 10), claim(queue)) == ("a0 b0", "a1 b1", "")
    push({"c": 4, "d": 4})
    assert claim(queue, 4) == "c0 d0 c1 d1"


def test_a_caller_that_needs_a_certain_answer_checks_for_keys_however_slow_that_is(queue, clock, push):
    push({"-": 10})
    with slow_statements(queue, clock, 0.1, KEY_CHECK):
        assert (claim(queue), claim(queue)) == ("-0", "-1")
        push({"a": 1})
        assert claim(queue, 2) == "-2 a0"


def test_keys_keep_their_position_when_their_jobs_are_put_back(queue, clock, push):
    push({"a": 9, "-": 9, "b": 1})
    consumer_of(queue).source.due_in(QUEUES)
    chunked = partial(claim, queue, best_effort=True, chunk_sizes={"other": 10})
    assert chunked(6, max_jobs=2) == "a0 -0"
    assert sorted(chunked(3).split()) == ["-1", "a1", "b0"]


def test_an_urgent_lane_without_keys_precedes_the_turns_of_keys(queue, push):
    push({"a": 4, "b": 4})
    push({"-": 2}, priority=1)
    assert claim(queue, 4) == "-0 -1 a0 b0"
