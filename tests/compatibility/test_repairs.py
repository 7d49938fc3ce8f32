"""
The last release runs the jobs that a newer operator has changed or woken, and reads the records that a newer worker keeps.
"""

from typing import Annotated
from uuid import UUID

import pytest

from sqlqueue import JobContext, Queue, Sensitive
from tests.support.encryption import key
from tests.support.releases import TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("sqlite")]

OLD = f"""
import os
from typing import Annotated
from sqlqueue import JobContext, Queue, Sensitive
queue = Queue(os.environ["SQLQUEUE_URL"], encryption_keys=[{key(1)!r}])

@queue.job(name="flow")
def flow(context: JobContext, owner, token: Annotated[str, Sensitive]):
    first = context.step("first", lambda: "again")
    context.sleep("nap", 3600)
    print(first, repr(owner), token)

queue.job(name="by_name")(lambda number: print(number))
"""


@pytest.fixture
def queue(fresh_database):
    TODAY.sqlqueue("migrate", url=fresh_database.url)
    with Queue(fresh_database.url, encryption_keys=[key(1)], keep=3600) as queue:
        yield queue


@pytest.fixture
def old(fresh_database, last_release):
    return lambda code: last_release.python("-c", OLD + code, url=fresh_database.url)


def test_it_runs_a_job_with_changed_arguments_and_an_ended_sleep(queue, old):
    @queue.job(name="flow")
    def flow(context: JobContext, owner, token: Annotated[str, Sensitive]):
        context.step("first", lambda: "once")
        context.sleep("nap", 3600)

    id = flow.enqueue_now(1, "old").id
    queue.drain()
    assert queue.run_now(id, skip_wait=True)
    queue.cancel(id)
    queue.failed.retry(id=id, arguments={"owner": UUID(int=7), "token": "new"})
    assert old("queue.drain().assert_all_done()").strip() == f"once {UUID(int=7)!r} new"


def test_it_runs_a_job_that_a_producer_without_the_code_has_encrypted(queue, old):
    with queue.begin() as session:
        queue.push_named(session, "by_name", {"number": 7})
    assert old("queue.drain().assert_all_done()").strip() == "7"


def test_it_shows_only_the_arguments_of_a_kept_task(queue, old):
    with queue.begin() as session:
        id = queue.push_named(session, "by_name", {"number": 7}).id
        message = '{"$sqlqueue":{"task":{"library":"celery","id":"a","version":1,"positional":[]}},"number":7,"$message":{}}'
        session.execute(queue.metadata.tables["sqlqueue_jobs"].update().values(payload=message))
    queue.job(name="by_name")(lambda number: None)
    queue.drain().assert_all_done()
    assert queue.lookup(id).task_id == "a"
    assert old(f"print(queue.arguments({id}))").strip() == "{'number': 7}"
