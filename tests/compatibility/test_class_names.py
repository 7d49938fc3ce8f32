"""
Our exceptions keep their stored names when their modules move.
"""

import pytest

from tests.support.releases import TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("sqlite")]

FAIL_WITH_EACH = """
import os
from sqlqueue import Queue, Worker

queue = Queue(os.environ["SQLQUEUE_URL"])
kinds = [BaseException]
for kind in kinds:
    kinds += kind.__subclasses__()
    if kind.__module__.startswith("sqlqueue.") and not kind.__name__.startswith("_"):
        with queue.begin() as session:
            id = queue.push_named(session, "job", {}).id
        queue.fail(queue.claim()[0], kind.__new__(kind))
        print(queue.failed.get(id).error_class)
"""
FLOW = """
import os
from sqlqueue import Fail, JobContext, Queue, Reason
from sqlqueue.testing import Clock

queue = Queue(os.environ["SQLQUEUE_URL"])

def refuse():
    error = KeyError()
    error.reason = Reason.TIMED_OUT
    raise error from Fail()

@queue.job(name="flow")
def flow(context: JobContext):
    try:
        context.step("refuse", refuse)
    except KeyError as error:
        print(error.reason is Reason.TIMED_OUT, isinstance(error.__cause__, Fail))
    context.sleep("nap", 60)
"""


def test_failed_jobs_name_each_class_as_0_6_did(fresh_database, built):
    TODAY.sqlqueue("migrate", url=fresh_database.url)
    old, new = (release.python("-c", FAIL_WITH_EACH, url=fresh_database.url).split() for release in (built("0.6"), TODAY))
    assert "sqlqueue._jobs.backoff.InvalidDelay" in old
    still_defined = {name.rpartition(".")[2] for name in new}
    assert {name for name in old if name.rpartition(".")[2] in still_defined} <= set(new)


@pytest.mark.parametrize("order", [1, -1], ids=["upgrade", "rollback"])
def test_the_caught_error_of_a_step_is_replayed_with_our_classes(fresh_database, built, order):
    first, second = [built("0.6"), TODAY][::order]
    first.sqlqueue("migrate", url=fresh_database.url)
    first.python("-c", FLOW + "flow.enqueue_now(); queue.drain()", url=fresh_database.url)
    assert second.python("-c", FLOW + "Clock(queue).advance(seconds=61); queue.drain()", url=fresh_database.url) == "True True\n"
