"""
Release 0.6 shares jobs with a release that stores checksums of a step's function and of a join's children.
"""

import pytest

from tests.support.releases import TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("sqlite")]

JOBS = """
import logging, os, sys
from decimal import Decimal
from typing import Annotated
from sqlqueue import JobContext, Queue, Sensitive
from sqlqueue.testing import Clock

logging.basicConfig(stream=sys.stdout)
queue = Queue(os.environ["SQLQUEUE_URL"])
amount = 7
customers = [1, 2]

def echo(value): return value
def refuse(): raise KeyError("no")
def log_in(token: Annotated[str, Sensitive]): return "session"

@queue.job(name="bill", queue="children")
def bill(customer: int, tags: set[str]): return customer

@queue.job(name="flow", keep=3600)
def flow(context: JobContext):
    seen = [context.step(f"stage {n}", echo, value) for n, value in enumerate([None, amount, {"checksum": Decimal(1)}])]
    try:
        context.step("refuse", refuse)
    except KeyError as error:
        seen.append(error.args)
    seen += context.join("none", [])
    seen += context.join("all", [bill.bind(customer, set("abcdef")) for customer in customers])
    context.sleep("nap", 60)
    print(seen)

@queue.job(name="secret", keep=3600)
def secret(context: JobContext):
    context.step("log in", log_in, "token")
"""
BEGIN = "flow.enqueue_now(); secret.enqueue_now(); queue.drain(queues='default')\n"
SHOW = "print([(step.name, step.state, step.result, step.error) for id in (1, 2) for step in queue.lookup(id).steps])\n"
JOIN = "queue.drain()\n"
END = "Clock(queue).advance(seconds=61); queue.drain()\n"


@pytest.fixture
def run(fresh_database, built):
    releases = {"old": built("0.6"), "new": TODAY}
    releases["old"].sqlqueue("migrate", url=fresh_database.url)
    return lambda release, code: releases[release].python("-c", JOBS + code, url=fresh_database.url)


@pytest.mark.parametrize("order", ["old new old", "old old new", "new old new", "new new old"])
def test_each_release_replays_and_shows_the_records_of_the_other_without_a_warning(run, order):
    begins, joins, ends = order.split()
    assert run(begins, BEGIN) == ""
    shown = run("old", SHOW)
    assert shown == run("new", SHOW)
    assert "('all', 'waiting', None, None), ('log in', 'done', '(sensitive)', None)" in shown
    assert run(joins, JOIN) == ""
    assert run(ends, END) == "[None, 7, {'checksum': Decimal('1')}, ('no',), 1, 2]\n"


def test_0_6_still_compares_arguments_and_keeps_the_checksum_of_a_join_that_it_ends(run):
    run("new", BEGIN)
    assert "passes other arguments to the step 'stage 1'" in run("old", "amount = 8\n" + JOIN)
    assert "passes it other jobs" in run("new", "customers = [2, 3]\n" + END)
