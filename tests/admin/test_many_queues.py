"""
Monitoring sends no statement for each queue.
"""

import pytest
from prometheus_client import generate_latest
from sqlalchemy import Engine

from sqlqueue.prometheus import Metrics
from tests.support.cli import run
from tests.support.internals import own_database
from tests.support.rows import put, put_each, statements_of

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
def many_queues(queue, observer):
    put_each(observer, queue, [{"queue": f"tenant{number}"} for number in range(2000)])


@pytest.mark.parametrize(("backlog", "most"), [(0, 9), (11_000, 21)])
def test_a_scrape_takes_few_statements(queue, observer, backlog, most):
    if backlog:
        put(observer, queue, backlog, queue="tenant1000")
    metrics = Metrics(queue)
    with statements_of(own_database(queue).engine) as statements:
        text = generate_latest(metrics.registry).decode()
    assert text.count('state="pending"} 1.0\n') == 2000 - bool(backlog)
    assert len(statements) <= most


def test_doctor_takes_few_statements(database):
    with statements_of(Engine) as statements:
        output = run("doctor", "--url", database.url).output
    assert "tenant1999" in output
    assert len([text for text, _ in statements if "FROM sqlqueue_jobs" in text]) <= 9
