"""
Very deep and very large workflows work, or are refused at once.
"""

from __future__ import annotations

import pytest

from sqlqueue import ArgumentError, JobContext, OptionError, batch, chain
from tests.support.internals import nesting, own_database
from tests.support.rows import statements_of
from tests.support.workers import change, work_off

pytestmark = pytest.mark.integration


def nested(job, depth, make=batch):
    for _ in range(depth):
        job = make((job,))
    return job


@pytest.mark.databases("sqlite")
def test_the_deepest_nesting_runs_as_a_later_link_and_one_more_is_refused(queue):
    job = queue.job(name="job")(lambda: None).bind()
    deepest = nested(job, 100, lambda members: batch([chain(*members, job)]))
    with pytest.raises(OptionError, match="at most 100 deep"):
        batch([], on_success=deepest)
    with queue.begin() as session:
        chain(job, deepest).push(session)
    assert queue.drain().counts == {"done": 102}


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("depth", "failed"), [(300, 0), (5000, 1)])
def test_deeper_nesting_that_an_earlier_release_has_stored_does_not_kill_the_worker(queue, observer, depth, failed):
    ran = []
    with queue.begin() as session:
        queue.job(name="job")(lambda: ran.append(1)).push(session)
    job = '{"job":"job","payload":"{}","options":{"queue":"default","priority":0,"max_attempts":1}}'
    change(observer, queue, {"chain": '{"chain":[' + '{"name":"","stop":false,"batch":[' * depth + job + "]}" * depth + "]}"})
    work_off(queue)
    assert (len(ran), queue.failed.count()) == (2 - failed, failed)
    assert not queue.batches.list(unfinished=True)


def test_a_later_link_of_20_megabytes_runs_or_is_refused_with_the_limit(queue, server):
    job = queue.job(name="job")(lambda text: None)
    large = chain(job.bind(""), batch([job.bind("x" * 1_000_000)] * 20))
    with queue.begin() as session:
        if server.name == "mariadb":
            with pytest.raises(ArgumentError, match=r"the limit is [\d,]+ \(the server's max_allowed_packet\)"):
                large.push(session)
            job.push(session, "the transaction is still usable")
        else:
            large.push(session)
    queue.drain(limit=1).assert_all_done()
    assert queue.pending() == (0 if server.name == "mariadb" else 20)


@pytest.mark.any_database
def test_added_batches_cost_the_same_statements_at_any_depth_up_to_the_limit(queue, monkeypatch):
    monkeypatch.setattr(nesting, "MAX_ADDED_DEPTH", 20)

    @queue.job(name="deeper", max_attempts=1)
    def deeper(context: JobContext):
        with queue.begin() as session:
            queue.batches.add(session, context.batch, [batch([deeper.bind()])])

    with queue.begin() as session:
        batch([deeper.bind()]).push(session)
    costs = []
    for _ in range(19):
        with statements_of(own_database(queue).engine) as sent:
            queue.drain(limit=1).assert_all_done()
        costs.append(len(sent))
    assert costs[3] == costs[-1]
    assert "at most 20 deep" in queue.drain()[0].note
    assert not queue.batches.list(unfinished=True)
