"""
The options `sensitive` and `on_deadline`, `Queue(retry_on=…)`, and queue names with dots.
"""

from __future__ import annotations

import pytest
from cryptography.fernet import Fernet

from sqlqueue import Fixed, OptionError, Queue, RegistrationError, Release, batch, chain
from sqlqueue.testing import Clock
from tests.support.workers import failures, jobs

pytestmark = pytest.mark.any_database

SECRET = "hunter2-hunter2"


def named(to, body):
    raise ValueError(body)


def by_keyword(to, **more):
    raise ValueError(more["body"])


@pytest.mark.parametrize("function", [named, by_keyword])
@pytest.mark.parametrize("where", ["decorator", "earlier route", "later route"])
def test_a_parameter_that_is_named_sensitive_is_encrypted_and_hidden(queue, engine, observer, function, where):
    queue.configure(engine, encryption_keys=[Fernet.generate_key()])
    if where == "earlier route":
        queue.route("mail", sensitive=("body",))
    mail = queue.job(name="mail", max_attempts=1, **({"sensitive": ["body"]} if where == "decorator" else {}))(function)
    if where == "later route":
        queue.route(mail, sensitive=("body",))
    id = mail.enqueue_now("ann", body=SECRET).id

    assert str(queue.drain()[0].error) == SECRET
    assert SECRET not in str(failures(observer, queue))
    assert queue.arguments(id) == {"to": "ann", "body": "(sensitive)"}


def test_a_route_adds_to_the_sensitive_parameters_of_the_decorator(queue):
    queue.route("mail", sensitive=("to",))
    id = queue.job(name="mail", sensitive=("body",))(named).enqueue_now("ann", SECRET).id
    assert queue.arguments(id) == {"to": "(sensitive)", "body": "(sensitive)"}


def test_the_list_of_a_chunked_handler_can_be_named_sensitive(queue):
    id = queue.chunked(name="log", sensitive=("lines",))(lambda lines: None).enqueue_now(SECRET).id
    assert queue.arguments(id) == {"item": "(sensitive)"}


def test_a_misspelled_sensitive_parameter_is_refused():
    with pytest.raises(RegistrationError, match="sensitive names 'bdy'"):
        Queue().job(name="mail", sensitive=("bdy",))(named)
    with pytest.raises(OptionError, match="sensitive must be a tuple"):
        Queue().route("mail", sensitive="body")


@pytest.mark.parametrize("function", [named, by_keyword])
def test_the_on_failure_job_has_to_keep_a_named_parameter_sensitive(function):
    queue = Queue()
    careless, careful = queue.job(name="careless")(function), queue.job(name="careful", sensitive=("body",))(function)
    queue.job(name="first", sensitive=("body",), on_failure=careful)(function)
    with pytest.raises(RegistrationError, match="'body' must be Sensitive"):
        queue.job(name="second", sensitive=("body",), on_failure=careless)(function)


def test_retry_on_of_the_queue_holds_for_jobs_that_name_none(queue, engine):
    queue = Queue(engine, metadata=queue.metadata, retry_on=ConnectionError)

    def fail(kind):
        raise {"connection": ConnectionError, "value": ValueError}[kind]

    plain, own = queue.job(name="plain")(fail), queue.job(name="own", retry_on=ValueError)(fail)
    for job in (plain, own):
        job.enqueue_now("connection")
        job.enqueue_now("value")
    with queue:
        assert [run.status for run in queue.drain()] == ["retrying", "failed", "failed", "retrying"]


def test_an_expired_job_can_be_discarded_and_its_chain_goes_on(queue, observer):
    ran = []
    tick = queue.job(name="tick", deadline=5, on_deadline="discard")(lambda: ran.append("tick"))
    other = queue.job(name="other", deadline=5)(lambda: ran.append("other"))
    after = queue.job(name="after")(lambda: ran.append("after"))
    members = batch([chain(tick.bind(), after.bind())]).enqueue_now()
    other.enqueue_now()
    Clock(queue).advance(10)

    queue.drain()
    assert ran == ["after"]
    assert [row["name"] for row in failures(observer, queue)] == ["other"]
    assert queue.batches.get(members.id).finished_at is not None
    assert jobs(observer, queue) == []


@pytest.mark.parametrize("error", [Release(60), ValueError()])
def test_a_job_whose_next_run_would_be_too_late_is_discarded_too(queue, error):
    @queue.job(name="tick", deadline=30, on_deadline="discard", backoff=Fixed(60))
    def tick():
        raise error

    tick.enqueue_now()
    assert queue.drain().counts == {"discarded": 1}
    assert queue.failed.count() == 0


@pytest.mark.every_database
def test_a_queue_name_may_have_dots(queue):
    queue.job(name="job", queue="mail.high", fair_by="ann")(lambda: None).enqueue_now()
    queue.pause("mail.high")
    assert not queue.drain(queues="mail.high")
    queue.resume("mail.high")
    queue.drain(queues={"mail.high": 2, "mail": 1}).assert_all_done()


def test_a_queue_name_must_not_begin_with_a_dot_and_a_shard_name_has_none():
    with pytest.raises(OptionError, match="does not begin with a dot"):
        Queue(default_queue="..")
    with pytest.raises(OptionError, match="shards"):
        Queue(shards={"eu.west": "sqlite://"})
