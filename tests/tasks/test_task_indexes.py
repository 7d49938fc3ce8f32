"""
The search for a task's id, with the indexes of version 5 and without them.
"""

import re
from uuid import uuid4

import dramatiq
import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
from sqlqueue.install import migrate
from tests.support.encryption import key
from tests.support.installing import connect
from tests.support.large_tables import fill
from tests.support.table_versions import create_version

pytestmark = pytest.mark.integration

INDEXED = ("postgresql", "sqlite")


def names(queue, text):
    return sorted(job.name for job in queue.search(text) if not job.name.startswith("sqlqueue."))


@pytest.mark.parametrize("keys", [None, [key(1)]], ids=["plain", "encrypted"])
def test_tasks_from_before_the_migration_are_found_in_every_state(fresh_database, make_app, keys):
    url = create_version(fresh_database.url, 4)
    with Queue(url, keep=3600, encryption_keys=keys) as queue:
        attach(app := make_app(), queue)
        divide = app.task(name="divide")(lambda number: 1 / number)
        actor = dramatiq.actor(actor_name="divide_too", broker=SqlQueueBroker(queue), max_retries=0)(lambda number: 1 / number and None)
        ids = dict.fromkeys((divide.delay(1).id, divide.delay(0).id, divide.apply_async((2,), countdown=600).id), "divide")
        messages = (actor.send(1), actor.send(0), actor.send_with_options(args=(2,), delay=600_000))
        ids |= {message.message_id: "divide_too" for message in messages}
        queue.drain()
        watch = queue.job(name="watch")(lambda task_id: None)
        for id in ids:
            watch.enqueue_now(id)
        assert [names(queue, id) for id in ids] == [[name, "watch"] for name in ids.values()]
        migrate(connect(url), queue)
        others = [] if fresh_database.name in INDEXED else ["watch"]
        assert [names(queue, id) for id in ids] == [[name, *others] for name in ids.values()]
        assert [names(queue, f"task_id={id}") for id in ids] == [["watch"]] * len(ids)


@pytest.mark.databases(*INDEXED)
@pytest.mark.parametrize("id", ["4c8aea37-bd43-458c-ac0d-000000000007", "größe-7", "x" * 400], ids=["UUID", "escaped", "longer than a key"])
def test_an_id_in_the_form_of_a_log_finds_its_task_and_no_other(queue, make_app, id):
    attach(app := make_app(), queue)
    app.task(name="add")(lambda: None).apply_async(task_id=id)
    app.task(name="other")(lambda: None).apply_async(task_id=f"{id}0")
    assert names(queue, f"add[{id}]") == ["add"]


@pytest.mark.databases(*INDEXED)
def test_an_id_that_is_also_an_argument_of_its_task_finds_the_other_jobs_too(queue, make_app):
    attach(app := make_app(), queue)
    order = str(uuid4())
    app.task(name="ship")(lambda order: None).apply_async((order,), task_id=order)
    queue.job(name="bill")(lambda order: None).enqueue_now(order)
    assert names(queue, order) == ["bill", "ship"]


@pytest.mark.databases(*INDEXED)
def test_the_search_for_a_task_reads_no_whole_table(queue, engine):
    task = '{"$sqlqueue":{"task":{"library":"celery","id":"4c8aea37-bd43-458c-ac0d-00000000#"}}}'
    ids = [
        fill(engine, queue, kind, 2000, first=first, payload=task) for kind, first in (("jobs", 1000), ("failed", 3000), ("finished", 5000))
    ]
    explain = "EXPLAIN QUERY PLAN" if engine.name == "sqlite" else "EXPLAIN"
    plans = []

    def note_plan(connection, cursor, statement, parameters, *_):
        if re.search(r"FROM sqlqueue_(failed_|finished_)?jobs\b", statement):
            cursor.execute(f"{explain} {statement}", parameters)
            plans.extend(row[-1] for row in cursor.fetchall())

    sa.event.listen(sa.Engine, "before_cursor_execute", note_plan)
    try:
        found = [[job.id for job in queue.search(f"4c8aea37-bd43-458c-ac0d-00000000{some[7]}")] for some in ids]
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", note_plan)
    assert found == [[some[7]] for some in ids]
    assert len(set(re.findall(r"sqlqueue_\w*jobs_task", "\n".join(plans)))) == 3
    assert [line for line in plans if re.search(r"(Seq Scan on|SCAN) sqlqueue_\w*jobs|LIKE|~~", line)] == []
