"""
Release 0.3 meets arguments and cursors that have a type table.
"""

from decimal import Decimal
from uuid import UUID

import pytest

from sqlqueue import JobContext, Queue
from tests.compatibility.stored import make_due
from tests.support.releases import TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("sqlite")]

ID = UUID(int=7)
WORKER = """
import os
from sqlqueue import Fixed, JobContext, Queue

queue = Queue(os.environ["SQLQUEUE_URL"], backoff=Fixed(3600))
queue.job(name="typed")(lambda value: print("ran with", value))

@queue.job(name="resumes")
def resumes(context: JobContext):
    print("resumed at", context.cursor)

queue.drain()
"""
PLAIN = """
from sqlqueue import Queue
job = Queue().job(name="plain", unique=True)(lambda a, b=1.0, c=None: None)
for values in ([{"z": [1.0, "é"], "a": None}], [{"$sqlqueue": 1}, 1], [[], 2, {}]):
    print(job.bind(*values).payload, job.bind(*values).key)
"""


def test_a_worker_of_0_3_retries_what_it_cannot_restore(fresh_database, built):
    url, old, got = fresh_database.url, built("0.3"), []
    old.sqlqueue("migrate", url=url)
    with Queue(url) as queue:
        typed = queue.job(name="typed")(lambda value: got.append(value))  # it needs a signature

        @queue.job(name="resumes")
        def resumes(context: JobContext):
            if context.cursor is None:
                context.checkpoint((Decimal(1), ID))
                raise RuntimeError
            got.append(context.cursor)

        with queue.begin() as session:
            ids = [resumes.push(session).id]
        queue.drain()
        with queue.begin() as session:
            ids.append(typed.push(session, ID).id)
        make_due(queue)
        assert old.python("-c", WORKER, url=url) == ""
        assert [queue.get(id).attempts for id in ids] == [2, 1]
        assert "$sqlqueue" in queue.get(ids[1]).last_error
        make_due(queue)
        queue.drain()
    assert got == [(Decimal(1), ID), ID]


def test_plain_json_has_the_payload_and_key_that_it_had(built):
    assert TODAY.python("-c", PLAIN) == built("0.3").python("-c", PLAIN)
