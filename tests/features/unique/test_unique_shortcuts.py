"""
A claim looks up only the keys that a start may free, and a settlement deletes done jobs together with their keys.
"""

import pytest

from sqlqueue import JobContext
from tests.support.internals import own_database
from tests.support.producers import job_ids, statements
from tests.support.rows import change, jobs_in, keys_in
from tests.support.workers import work_off

STARTED = {"unique_until": "started"}


@pytest.fixture
def job(queue):
    return queue.job(name="job", unique="key")(lambda: None)


def push_many(queue, jobs):
    with queue.begin() as session:
        queue.push_many(session, jobs)


def claim_and_look(queue):
    """Claim all jobs. Returns them, and whether that has read the table of keys."""
    with statements(own_database(queue).engine) as sent:
        claimed = queue.claim(limit=10)
    return claimed, any("sqlqueue_keys.owner =" in statement for statement in sent)


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("options", [{}, {"headers": {"a": "b"}}, {"deadline": 3600}, {"unique_for": 60}])
def test_a_claim_does_not_look_up_keys_that_stay_taken(queue, job, count, options):
    push_many(queue, [job.options(unique=str(number), **options).bind() for number in range(count)])
    claimed, has_looked = claim_and_look(queue)
    assert [delivery.headers for delivery in claimed] == [options.get("headers", {})] * count
    assert not has_looked


def test_only_jobs_that_keep_their_keys_are_marked(observer, queue, job):
    push_many(queue, [job.options(unique=False).bind(), job.bind(), job.options(unique="other", **STARTED).bind()])
    assert [row["headers"] for _, row in sorted(jobs_in(observer, queue).items())] == [None, " {}", None]


@pytest.mark.parametrize("headers", [None, "{}", '{"a":"b"}'])
@pytest.mark.parametrize("options", [{}, STARTED])
def test_the_key_of_a_job_without_the_mark_is_looked_up(observer, queue, job, options, headers):
    """Release 1.0 pushes such rows."""
    change(observer, queue, [job.options(**options).enqueue_now().id], headers=headers)
    assert claim_and_look(queue)[1]
    assert job.enqueue_now().created == bool(options)


@pytest.mark.parametrize("delay", [None, 0.000001], ids=["replace", "debounce"])
@pytest.mark.parametrize(("old", "new"), [({}, STARTED), (STARTED, {}), ({}, {})])
def test_a_replacement_brings_its_own_mark(queue, job, old, new, delay):
    job.options(**old).enqueue_now()
    job.options(on_conflict="replace", delay=delay, max_delay=delay, **new).enqueue_now()
    assert claim_and_look(queue)[1] == bool(new)
    assert job.enqueue_now().created == bool(new)


@pytest.mark.parametrize("options", [{}, STARTED])
def test_a_retried_job_keeps_its_mark(observer, queue, job, options):
    id = job.options(**options).enqueue_now().id
    change(observer, queue, [id], attempts=5)  # so it fails before it starts, with its key
    assert queue.claim() == []
    queue.failed.retry(id=id)
    assert claim_and_look(queue)[1] == bool(options)
    assert job.enqueue_now().created == bool(options)


def test_done_jobs_are_deleted_with_their_keys_in_few_statements(observer, queue, job):
    job.enqueue_now()
    [delivery] = queue.claim()
    with statements(own_database(queue).engine) as sent:
        queue.complete(delivery)
    assert sum("sqlqueue_" in statement for statement in sent) == (1 if observer.dialect.name == "postgresql" else 3)
    assert (jobs_in(observer, queue), keys_in(observer, queue)) == ({}, {})


def test_keys_that_are_kept_or_passed_on_stay_when_their_jobs_end_together(observer, queue):
    """P3"""

    @queue.job(name="job")
    def job(replaces: bool = False):
        if replaces:
            job.options(unique="replaced", on_conflict="replace", delay=3600).enqueue_now()

    jobs = [
        job.options(unique="plain").bind(),
        job.options(unique="kept", unique_for=3600).bind(),
        job.options(unique="replaced").bind(True),
    ]
    push_many(queue, [*jobs, job.bind()])
    work_off(queue)
    assert len(job_ids(observer, queue)) == 1
    assert [one.enqueue_now().created for one in jobs] == [True, False, False]


@pytest.mark.databases("postgresql")
def test_the_first_step_of_a_marked_job_takes_as_few_statements_as_that_of_a_plain_one(queue):
    counts = []

    @queue.job(name="job")
    def job(context: JobContext):
        with statements(own_database(queue).engine) as sent:
            context.step("first", lambda: 1)
        counts.append(len(sent))

    for unique in (False, False, "key"):
        job.options(unique=unique).enqueue_now()
        work_off(queue)
    assert counts[2] == counts[1]
