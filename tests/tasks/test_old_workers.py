"""
`sqlqueue doctor` names the features that a worker of an earlier release lacks.
"""

from __future__ import annotations

import sys
from types import SimpleNamespace

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
from tests.support.cli import run
from tests.support.internals import tables_of
from tests.support.stepped import SteppedWorker

pytestmark = pytest.mark.any_database


def test_doctor_names_what_an_old_worker_lacks(queue, engine, make_app, monkeypatch):
    SteppedWorker(queue).services.register()
    new = Queue(engine, retry_on=OSError)
    attach(make_app(), new)
    SqlQueueBroker(new)
    job = new.job(name="mail", queue="mail.out", sensitive=("body",), on_deadline="discard")(lambda body: None)
    new.schedule("first-monday", "0 9 1-7 * &1", job.bind("hello"))
    monkeypatch.setitem(sys.modules, "shop", SimpleNamespace(new=new, old=queue))
    assert "lacks" not in run("doctor", "--app", "shop:new").output

    with engine.begin() as connection:
        connection.execute(sa.update(tables_of(queue).workers).values(version="0.4.0"))
    features = "Celery's tasks, Dramatiq's tasks, sensitive=, on_deadline=, Queue(retry_on=…), dots in queue names, & in a schedule"
    assert f"has release 0.4.0, which lacks: {features}\n" in run("doctor", "--app", "shop:new").output
    assert "lacks" not in run("doctor", "--app", "shop:old").output
    new.close()
