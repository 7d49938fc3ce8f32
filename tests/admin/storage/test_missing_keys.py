"""
The only encryption key is replaced while jobs wait.
"""

from __future__ import annotations

import sys
from types import SimpleNamespace
from typing import Annotated

import pytest
from cryptography.fernet import Fernet

from sqlqueue import Queue, Sensitive, chain
from sqlqueue.prometheus import Metrics
from tests.support.cli import run
from tests.support.rows import put

OLD, NEW = Fernet.generate_key(), Fernet.generate_key()


def log_in(password: Annotated[str, Sensitive]) -> None: ...


@pytest.fixture
def deploy(queue, engine, monkeypatch):
    queues = []

    def deploy(*keys):
        queues.append(app := Queue(engine, encryption_keys=list(keys)))
        monkeypatch.setitem(sys.modules, "keyed_shop", SimpleNamespace(queue=app))
        return app, app.job(name="log_in")(log_in)

    yield deploy
    for app in queues:
        app.close()


@pytest.mark.sampled
@pytest.mark.parametrize("where", ["job", "link", "schedule"])
def test_doctor_names_a_missing_key_before_any_worker_has_met_it(deploy, where):
    app, job = deploy(OLD)
    with app.begin() as session:
        if where == "schedule":
            app.schedules.set(session, "daily", "@daily", job.bind("s3cret"))
        elif where == "link":
            chain(app.job(name="first")(lambda: None).bind(), job.bind("s3cret")).push(session)
        else:
            job.options(delay=3600).push(session, "s3cret")
    deploy(NEW, OLD)
    assert "encryption key" not in run("doctor", "--app", "keyed_shop:queue").output
    deploy(NEW)
    assert "need the encryption key with the id" in run("doctor", "--app", "keyed_shop:queue").output


def test_jobs_that_wait_for_a_key_show_in_a_metric_and_in_doctor_without_the_application(deploy, database):
    deploy(OLD)[1].enqueue_now("s3cret")
    app, job = deploy(NEW)
    job.options(delay=3600).enqueue_now("other")
    metrics = Metrics(app).registry
    assert metrics.get_sample_value("sqlqueue_missing_key_jobs") == 0
    assert "encryption key" not in run("doctor", "--url", database.url).output
    app.drain(limit=1)
    assert metrics.get_sample_value("sqlqueue_missing_key_jobs") == 1
    assert "workers lack the encryption key of 1 job" in run("doctor", "--url", database.url).output


@pytest.mark.integration
def test_jobs_that_wait_for_a_key_are_counted_in_long_and_short_queues(deploy, observer):
    job = deploy(OLD)[1]
    for name in ("a", "long", "z"):
        job.options(queue=name).enqueue_now("s3cret")
    app, _ = deploy(NEW)
    app.drain(limit=3)
    put(observer, app, 11_000, queue="long", due_in=-30)
    assert Metrics(app).registry.get_sample_value("sqlqueue_missing_key_jobs") == 3
