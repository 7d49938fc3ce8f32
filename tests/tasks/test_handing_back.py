"""
The database's side of `hand-back`, with Redis as the broker.
"""

from __future__ import annotations

import json
import signal
import sys
import time
from contextlib import closing
from types import ModuleType

import dramatiq
import pytest
import sqlalchemy as sa
from dramatiq.brokers.redis import RedisBroker
from redis import ConnectionError, Redis

from sqlqueue import Queue
from sqlqueue.dramatiq import SqlQueueBroker
from sqlqueue.testing import Clock
from tests.support.cli import directory, run  # noqa: F401
from tests.support.encryption import key
from tests.support.stepped import SteppedWorker
from tests.support.workers import change, expire, failures, jobs

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("directory")]


@pytest.fixture
def client(redis):
    with closing(Redis.from_url(f"{redis.url}/14")) as client:
        client.flushdb()
        yield client


@pytest.fixture
def hand_back(queue, redis, client, monkeypatch):
    module = ModuleType("leaving")
    monkeypatch.setitem(sys.modules, "leaving", module)

    def hand_back(*arguments, code=0, of=queue):
        module.queue = of
        result = run("hand-back", f"{redis.url}/14", *arguments, "--app", "leaving:queue")
        assert result.exit_code == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    return hand_back


@pytest.fixture
def note(broker):
    return dramatiq.actor(lambda value: 1 / value, actor_name="note")


@pytest.fixture
def before_publish(monkeypatch):
    def install(action):
        def publish(broker, queue, id, body):
            action(json.loads(body)["args"][0])
            broker.__getattr__("do_enqueue")(queue, id, body)

        monkeypatch.setattr(RedisBroker, "do_enqueue", publish, raising=False)

    return install


def messages(client, name="default"):
    return [dramatiq.Message.decode(client.hget(f"dramatiq:{name}.msgs", id)) for id in client.lrange(f"dramatiq:{name}", 0, -1)]


def values(client, name="default"):
    return [message.args[0] for message in messages(client, name)]


def test_tasks_arrive_in_order_and_leave_nothing_behind(hand_back, client, note, queue, observer):
    last = note.send_with_options(args=(1,), delay=3_600_000)
    with queue.begin() as session, queue.joining(session):
        sent = [note.send(number) for number in range(110)]
    first = note.send_with_options(args=(1,), broker_priority=5, fair_by="tenant")
    Clock(queue).advance(3601)
    before = jobs(observer, queue)
    assert "Would move 112 tasks of default." in hand_back("--dry-run")
    assert (jobs(observer, queue), client.keys()) == (before, [])
    assert "Moved 112 tasks of default." in hand_back()
    assert [one.message_id for one in messages(client)] == [one.message_id for one in (first, *sent, last)]
    assert jobs(observer, queue) == failures(observer, queue) == []


def test_a_retry_keeps_its_count_and_the_due_time_of_its_row(hand_back, client, note, queue, observer):
    note.send_with_options(args=(0,), min_backoff=36_000_000)
    queue.drain()
    Clock(queue).advance(3600)
    due = jobs(observer, queue)[0]["available_at"].timestamp()
    hand_back()
    [message] = messages(client, "default.DQ")
    assert message.options["retries"] == 1
    assert due <= message.options["eta"] / 1000 < due + 60


def test_a_failed_task_is_mentioned_and_starts_over_after_a_retry(hand_back, client, note, queue, observer):
    note.send_with_options(args=(0,), max_retries=1)
    queue.drain()
    Clock(queue).advance(3600)
    queue.drain()
    assert "failed tasks of default (1) stay" in hand_back()
    queue.failed.retry(all=True)
    hand_back()
    assert "retries" not in messages(client)[0].options


def test_tasks_that_wait_for_a_rate_are_due(hand_back, client, app, queue, observer):
    task = app.task(name="note", rate_limit="1/h")(lambda: None)
    ids = [task.delay().id for _ in range(5)]
    with SteppedWorker(queue) as worker:
        worker.advance(5)
    assert 9900 in {row["available_at"].year for row in jobs(observer, queue)}
    hand_back()
    headers = [json.loads(text)["headers"] for text in reversed(client.lrange("celery", 0, -1))]
    assert [(one["id"], one.get("eta")) for one in headers] == [(id, None) for id in ids[1:]]
    assert jobs(observer, queue) == []


def test_revoked_and_expired_tasks_end_here(hand_back, client, app, queue):
    task = app.task(name="note")(lambda: None)
    kept, revoked, expired = task.delay(), task.apply_async(countdown=86400), task.apply_async(expires=600)
    revoked.revoke()
    Clock(queue).advance(601)
    assert "Would end 2 revoked or expired tasks." in hand_back("--dry-run", code=1)
    assert "a task has ended (2)" in hand_back(code=1)
    assert [json.loads(text)["headers"]["id"] for text in client.lrange("celery", 0, -1)] == [kept.id]
    queue.drain().assert_all_done()
    assert [one.state for one in (kept, revoked, expired)] == ["PENDING", "REVOKED", "REVOKED"]
    hand_back()


def test_a_task_without_a_message_has_the_options_of_its_row(hand_back, client, note, queue, observer):
    with queue.begin() as session:
        queue.push_named(session, "note", {"value": 1}, queue="routed", priority=4, deadline=600)
    deadline = jobs(observer, queue)[0]["deadline"].timestamp()
    hand_back("routed")
    [message] = messages(client)
    assert (message.kwargs, message.options["broker_priority"]) == ({"value": 1}, 4)
    assert message.message_timestamp + message.options["max_age"] == round(deadline * 1000)


@pytest.mark.any_database
def test_a_deadline_that_dramatiq_would_ignore_stays(hand_back, queue):
    queue.route("note", deadline=600)
    dramatiq.actor(lambda: None, actor_name="note", broker=SqlQueueBroker(queue, middleware=[])).send()
    assert "AgeLimit (1)" in hand_back(code=1)


def test_what_cannot_move_is_left_untouched_and_reported(hand_back, client, note, app, broker, queue, observer):
    note.send("damaged")
    change(observer, queue, {"payload": "{", "queue": "broken"})
    for _ in range(2):
        note.send("secret")
    assert queue.claim("default", limit=2)
    note.send_with_options(args=("secret",), unique="one")
    note.send_with_options(args=("secret",), ordered_by="one")
    native = queue.job(name="native")(lambda: None)
    native.bind().enqueue_now()
    broker.enqueue(dramatiq.Message("default", "native", (), {}, {}))
    app.task(name="other")(lambda: None).delay()
    note.send("chained")
    change(observer, queue, {"chain": "[]"}, sa.column("payload").contains("chained"))
    before = jobs(observer, queue)
    broker.enqueue(dramatiq.Message("default", "of_another_service", (1,), {}, {}))
    queue.pause("default")
    output = hand_back("--library", "dramatiq", code=1)
    for words in ("has died (2)", "honour (2)", "native jobs (2)", "of celery (1)", "with steps (1)", "broken: tasks that are damaged"):
        assert words in output
    assert "default is paused" in output
    assert "secret" not in output
    assert (jobs(observer, queue), values(client)) == (before, [1])
    expire(observer, queue)
    assert "has died (2)" in hand_back("--library", "dramatiq", code=1)
    hand_back("empty", "--library", "dramatiq")


@pytest.mark.databases("postgresql", "mysql", "mariadb")  # on SQLite the claim would wait
def test_a_worker_gets_only_tasks_that_are_not_handed_back(hand_back, client, note, queue, before_publish):
    with queue.begin() as session, queue.joining(session):
        for number in range(60):
            note.send(number)
    claimed = []
    before_publish(lambda value: value or claimed.extend(queue.claim("default", limit=100)))
    assert "has died (10)" in hand_back(code=1)
    assert values(client) + [job.payload["value"] for job in claimed] == list(range(60))


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_it_ends_under_steady_sends(hand_back, note, before_publish):
    note.send(1)
    before_publish(note.send)
    assert "during the move (1)" in hand_back(code=1)


@pytest.mark.parametrize("trouble", ["outage", "Ctrl-C", "Ctrl-C twice"])
def test_an_interruption_loses_and_doubles_nothing(hand_back, client, note, queue, before_publish, trouble):
    with queue.begin() as session, queue.joining(session):
        for number in range(60):
            note.send(number)

    @before_publish
    def interrupt(value):
        if value == 3 and trouble == "outage":
            raise ConnectionError("gone")
        if value == 3:
            for _ in trouble.split():
                signal.raise_signal(signal.SIGINT)

    output = hand_back(code=1)
    assert ("cannot be used: gone" if trouble == "outage" else "interrupted") in output
    assert f"Moved {len(values(client))} tasks" in output
    assert queue.size("default") >= 10
    before_publish(lambda value: None)
    hand_back()
    assert values(client) == list(range(60))


@pytest.mark.databases("postgresql")
def test_a_retried_transaction_publishes_nothing_again(hand_back, client, note):
    note.send(1)
    conflicts = ["DO $$ BEGIN RAISE serialization_failure; END $$"]

    def conflict(connection, cursor, statement, *rest):
        if "DELETE" in statement and conflicts:
            connection.exec_driver_sql(conflicts.pop())

    sa.event.listen(sa.Engine, "before_cursor_execute", conflict)
    try:
        hand_back()
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", conflict)
    assert (conflicts, values(client)) == ([], [1])


@pytest.mark.databases("sqlite")
def test_a_slow_broker_gets_short_transactions_and_progress(hand_back, client, note, before_publish, monkeypatch):
    for number in range(3):
        note.send(number)
    published, clock = [], time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: clock() + 3 * len(published))
    before_publish(published.append)
    assert "Moved 1 task so far.\nMoved 2 tasks so far." in hand_back()
    assert values(client) == [0, 1, 2]


def test_encrypted_tasks_on_shards(hand_back, client, database, tmp_path):
    urls = {"eu": database.url, "us": f"sqlite:///{tmp_path}/us.db"}
    with Queue(shards=urls, encryption_keys=[key(1)]) as queue, Queue(shards=urls, encryption_keys=[key(2)]) as other:
        queue.metadata.create_all(sa.create_engine(urls["us"], poolclass=sa.NullPool))
        queue.route("note", sensitive=("value",))
        note = dramatiq.actor(lambda value: None, actor_name="note", broker=SqlQueueBroker(queue))
        for shard in ("eu", "us"):
            note.send_with_options(args=(shard,), shard=shard)
        SqlQueueBroker(other)
        assert hand_back(of=other, code=1).count("another encryption key (1)") == 2
        assert "Moved 1 task of default on shard us." in hand_back("--shard", "us", of=queue)
        hand_back(of=queue)
    assert values(client) == ["us", "eu"]
