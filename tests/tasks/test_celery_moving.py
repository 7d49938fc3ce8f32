"""
`take-over` and `hand-back` for Celery, on real brokers.
"""

from __future__ import annotations

import json
import signal
import sys
import uuid
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from types import ModuleType

import amqp
import kombu
import pytest
import sqlalchemy as sa
from celery import chord
from kombu.exceptions import OperationalError

from sqlqueue.celery import attach, take_over
from tests.support.brokers import PASSWORD
from tests.support.cli import run
from tests.support.hosts import Host
from tests.support.workers import eventually, jobs

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

SECRET = "hunter2-hunter2"
DAY = 86_400
LEVEL_OF_A_DAY = "celery_delayed_16"


def on(*kinds):
    return pytest.mark.parametrize("shop", kinds, indirect=True)


class Shop:
    """One application twice: `old` uses the broker, and `attach` makes one that uses the database."""

    def __init__(self, kind, server, make_app, queue, module):
        self.kind = kind
        self.server = server
        self.url = server.url if server else "memory://"
        self.id = uuid.uuid4().hex
        self.mail, self.other, self.unlisted = (f"{name}-{self.id}" for name in ("mail", "other", "unlisted"))
        self.prefix = f"[{self.id}]:"
        self.exchange = kombu.Exchange(self.id, "topic" if kind == "quorum" else "direct")
        self.arguments = {"quorum": {"x-queue-type": "quorum"}, "classic": {"x-max-priority": 9}}.get(kind, {})
        self.options = {"global_keyprefix": self.prefix, "confirm_publish": True}
        self._make_app = make_app
        self._queue = queue
        self._module = module
        self.old = self._app()
        self.connection = self.old.connection_for_write()

    def declaration(self, name, key=None, **arguments):
        return kombu.Queue(name, self.exchange, key or name, queue_arguments=self.arguments | arguments)

    def _app(self):
        queues = [self.declaration(self.mail), self.declaration(self.other)]
        app = self._make_app(broker_url=self.url, broker_transport_options=self.options, task_queues=queues, task_default_queue=self.mail)
        app.task(name="add")(lambda a, b: a + b)
        return app

    def declare(self, *queues):
        """What a worker does at its start."""
        for queue in queues:
            queue(self.connection.default_channel).declare()
            if self.kind == "quorum":
                from kombu.transport import native_delayed_delivery as native

                native.declare_native_delayed_delivery_exchanges_and_queues(self.connection, "quorum")
                native.bind_queue_to_native_delayed_delivery_exchange(self.connection, queue)

    def attach(self, **options):
        self._module.app = self._app()
        attach(self._module.app, self._queue, **options)
        return self._module.app

    def send(self, *args, **options):
        return self.old.send_task("add", args or (1, 2), **options).id

    def move(self, command, *arguments, code=0, url=None):
        result = run(command, url or self.url, *arguments, "--app", "moving_shop:app")
        text = result.stdout + result.stderr
        assert result.exit_code == code, text
        assert SECRET not in text
        assert PASSWORD not in text
        return text

    def count(self, name):
        return self.connection.default_channel.queue_declare(name, passive=self.url.startswith("amqp")).message_count

    def get(self, name):
        """As a worker does, which then holds the message."""
        return kombu.Queue(name)(self.connection.default_channel).get()

    def read(self, name, count):
        eventually(lambda: self.count(name) == count)
        messages = [self.get(name) for _ in range(count)]
        for message in messages:
            message.ack()
        return messages


@pytest.fixture
def shop(request, make_app, queue, monkeypatch):
    kind = request.param
    server = None if kind == "memory" else request.getfixturevalue("redis" if kind == "redis" else "rabbitmq")
    monkeypatch.setitem(sys.modules, "moving_shop", module := ModuleType("moving_shop"))
    made = Shop(kind, server, make_app, queue, module)
    with made.connection, ExitStack() as stack:
        stack.callback(kombu.pools.reset)
        for bit in range(28) if made.url.startswith("amqp") else ():  # other modules share the server
            with suppress(amqp.NotFound):
                made.connection.default_channel.queue_purge(f"celery_delayed_{bit}")
        made.declare(*made.old.amqp.queues.values())
        if kind == "quorum":
            stack.callback(made.connection.default_channel.queue_delete, LEVEL_OF_A_DAY)
        yield made


@pytest.fixture
def host(queue, database, tmp_path):
    with closing(Host(queue, database.url, tmp_path)) as made:
        yield made


@pytest.fixture
def stored_ids(observer, queue):
    return lambda: [json.loads(row["payload"])["$sqlqueue"]["task"]["id"] for row in jobs(observer, queue)]


@contextmanager
def at_each_insert(call):
    def listener(connection, cursor, statement, *rest):
        if statement.startswith("INSERT"):
            call()

    sa.event.listen(sa.Engine, "before_cursor_execute", listener)
    try:
        yield
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", listener)


def ids_of(messages):
    return [message.headers["id"] for message in messages]


@pytest.mark.databases("sqlite", "postgresql", "mysql", "mariadb")
@on("redis", "classic", "quorum", "memory")
def test_a_task_is_the_same_after_both_moves(shop, queue):
    eta = datetime.now(UTC) + timedelta(days=1)
    times = {"eta": eta, "expires": eta + timedelta(days=1)}
    link = shop.old.signature("add", (4,))
    id = shop.send(eta, float("inf"), **times, priority=6, retries=2, link=link, compression="gzip", headers={"tenant": "é"})
    shop.attach().conf.broker_url = "memory://"
    assert "Would move 1 task" in shop.move("take-over", "--dry-run")
    assert queue.find() == []
    waits_in = LEVEL_OF_A_DAY if shop.kind == "quorum" else shop.mail
    eventually(lambda: shop.count(waits_in) == 1)

    shop.move("take-over")
    assert [(job.queue, job.priority) for job in queue.find()] == [(shop.mail, -6 if shop.kind == "redis" else 6)]
    assert not queue.drain()
    shop.move("hand-back")
    [message] = shop.read(waits_in, 1)
    args, _, embed = message.decode()
    assert (args, embed["callbacks"][0]["args"], message.properties["priority"]) == ([eta, float("inf")], [4], 6)
    assert [message.headers[name] for name in ("id", "retries", "tenant")] == [id, 2, "é"]
    for name, time in times.items():
        assert -0.01 < (datetime.fromisoformat(message.headers[name]) - time).total_seconds() < 60


@on("redis", "classic", "quorum", "memory")
def test_what_cannot_be_moved_stays_in_order_and_hides_nothing(shop, stored_ids, caplog):
    staying = [shop.send(SECRET, serializer="pickle"), shop.send(SECRET * 100_000, compression="gzip")]
    for headers in ({"id": "no task"}, {"id": "bad body", "task": "add"}):
        shop.connection.Producer().publish({"key": SECRET}, routing_key=shop.mail, headers=headers)
        staying.append(headers["id"])
    id = shop.send()
    assert take_over(shop.attach(), shop.url) == 1
    assert stored_ids() == [id]
    for words in ("than JSON (1)", "too large", "Celery's protocol (2)"):
        assert words in caplog.text
    assert SECRET not in caplog.text
    assert "arrived" not in caplog.text
    assert ids_of(shop.read(shop.mail, 4)) == staying


@on("redis")
def test_text_that_kombu_cannot_read_stays(shop, stored_ids):
    shop.server.command("LPUSH", shop.prefix + shop.mail, b"\xff", "[]")
    shop.server.command("HSET", shop.prefix + "unacked", "tag", SECRET)
    id = shop.send()
    shop.attach()
    assert shop.move("take-over", "--held", code=1).count("not tasks") == 2
    assert (stored_ids(), shop.count(shop.mail)) == ([id], 2)


@on("redis")
def test_held_tasks_are_reported_and_moved_on_request(shop, stored_ids):
    ids = [shop.send(countdown=DAY), shop.send(countdown=DAY, exchange=shop.id, routing_key=shop.mail)]
    shop.send(queue=shop.other)
    for name in (shop.mail, shop.mail, shop.other):
        shop.get(name)
    shop.attach(queues=[shop.mail])
    assert "when it was killed (2)" in shop.move("take-over", code=1)
    assert "Would move 2" in shop.move("take-over", "--held", "--dry-run")
    shop.move("take-over", "--held")
    assert sorted(stored_ids()) == sorted(ids)
    assert shop.server.command("HLEN", shop.prefix + "unacked") == shop.server.command("ZCARD", shop.prefix + "unacked_index") == 1


@on("redis", "classic", "memory")
def test_a_queue_that_only_a_send_names_is_not_skipped_in_silence(shop, stored_ids):
    id = shop.send(queue=shop.unlisted, priority=3)
    shop.attach()
    if shop.kind == "redis":
        shop.server.command("LPUSH", shop.prefix + "cache", "no message")
        text = shop.move("take-over", code=1)
        assert (text.count("Left in"), f"Left in {shop.unlisted}: " in text) == (1, True)
    else:
        assert "cannot list its queues" in shop.move("take-over")
    shop.move("take-over", shop.mail, "missing")
    shop.move("take-over", shop.unlisted)
    assert stored_ids() == [id]


@on("memory")
def test_the_queues_of_routes_and_of_beat_are_found(shop):
    app = shop.attach()
    app.conf.task_routes = [{"remote.*": shop.unlisted}, lambda name, args, *rest, **more: args[0]]
    app.conf.beat_schedule = {"nightly": {"task": "add", "options": {"queue": shop.id}}}
    shop.send(queue=shop.unlisted)
    shop.send(queue=shop.id)
    assert take_over(app, shop.url) == 2


@on("classic", "quorum")
def test_a_consumer_counts_as_left(shop):
    shop.connection.default_channel.basic_consume(shop.mail, callback=print)
    shop.attach()
    assert "consumers, which may hold tasks (1)" in shop.move("take-over", code=1)
    shop.move("take-over", shop.other)


@on("quorum")
def test_the_delayed_tasks_of_other_queues_keep_their_order(shop, stored_ids):
    """Only the first message of a delay queue can expire, so another order would make them late."""
    ids = [shop.send(countdown=DAY, queue=name) for name in [shop.mail, shop.other] * 50]
    shop.attach(queues=[shop.mail])
    shop.move("take-over")
    assert stored_ids() == ids[::2]
    assert ids_of(shop.read(LEVEL_OF_A_DAY, 50)) == ids[1::2]


@on("quorum")
def test_delayed_tasks_beyond_what_a_consumer_may_hold_are_reported(shop, monkeypatch):
    monkeypatch.setattr("sqlqueue.celery._moving.rabbitmq.MAX_PREFETCH", 2)
    for name in (shop.other, shop.other, shop.mail):
        shop.send(countdown=DAY, queue=name)
    shop.attach(queues=[shop.mail])
    assert "could not be read (1)" in shop.move("take-over", code=1)


@on("quorum")
def test_a_delayed_task_for_two_queues_moves_only_with_both(shop, queue):
    shop.send(countdown=DAY)
    shop.attach().amqp.queues.add(shop.declaration(shop.unlisted, shop.mail))
    assert "also routed to a queue that stays" in shop.move("take-over", shop.mail, code=1)
    eventually(lambda: shop.count(LEVEL_OF_A_DAY) == 1)
    shop.move("take-over")
    assert sorted(job.queue for job in queue.find()) == [shop.mail, shop.unlisted]


@on("quorum")
def test_a_task_that_has_passed_a_delay_queue_can_pass_it_again(shop):
    shop.send(countdown=1)
    eventually(lambda: shop.count(shop.mail) == 1)
    shop.attach()
    shop.move("take-over", shop.mail)
    shop.move("hand-back")
    assert [name for name in shop.read(shop.mail, 1)[0].headers if "death" in name] == []


@on("quorum")
def test_repeated_moves_do_not_use_up_the_delivery_limit(shop):
    id = shop.send(serializer="pickle", queue=shop.declaration(shop.unlisted, **{"x-delivery-limit": 1}))
    shop.attach()
    for _ in range(3):
        shop.move("take-over", shop.unlisted, code=1)
    assert ids_of(shop.read(shop.unlisted, 1)) == [id]


@on("quorum")
def test_a_copy_of_what_stays_reaches_no_other_queue(shop):
    shop.send(serializer="pickle", headers={"CC": [shop.other]})
    shop.attach()
    shop.move("take-over", shop.mail, code=1)
    assert (shop.count(shop.mail), shop.count(shop.other)) == (1, 1)


@on("quorum")
def test_a_task_stays_if_its_copy_is_refused(shop):
    shop.send(serializer="pickle")
    shop.attach()
    shop.server.control("set_permissions", "shop", ".*", "^$", ".*")
    try:
        assert "refuses copies" in shop.move("take-over", shop.mail, code=1)
    finally:
        shop.server.control("set_permissions", "shop", ".*", ".*", ".*")
    eventually(lambda: shop.count(shop.mail) == 1)


def single_consumer_queue(shop, **arguments):
    return shop.declaration(shop.unlisted, **{"x-single-active-consumer": True}, **arguments)


@on("classic", "quorum")
def test_a_queue_with_a_single_active_consumer_moves(shop, stored_ids):
    ids = [shop.send(queue=single_consumer_queue(shop)) for _ in range(3)]
    shop.attach()
    assert "Would move 3" in shop.move("take-over", shop.unlisted, "--dry-run")
    assert (stored_ids(), shop.count(shop.unlisted)) == ([], 3)
    for _ in range(2):
        shop.move("take-over", shop.unlisted)
        assert (stored_ids(), shop.count(shop.unlisted)) == (ids, 0)


@on("classic", "quorum")
def test_the_single_active_consumer_counts_as_left(shop, stored_ids):
    for _ in range(3):
        shop.send(queue=single_consumer_queue(shop))
    shop.attach()
    with shop.server.channel() as worker:
        worker.basic_qos(0, 1, a_global=False)
        worker.basic_consume(shop.unlisted, callback=print)
        eventually(lambda: shop.count(shop.unlisted) == 2)
        text = shop.move("take-over", shop.unlisted, code=1)
    assert "consumers, which may hold tasks (1)" in text
    assert ("could not be read (2)" in text) == (shop.kind == "quorum")
    eventually(lambda: shop.count(shop.unlisted) + len(stored_ids()) == 3)


@on("quorum")
def test_what_stays_in_a_single_consumers_queue_hides_nothing_and_outlasts_the_delivery_limit(shop, stored_ids):
    declared = single_consumer_queue(shop, **{"x-delivery-limit": 0})
    ids = [shop.send(queue=declared, serializer=serializer) for serializer in ("pickle", "json") * 2]
    shop.attach()
    for _ in range(3):
        text = shop.move("take-over", shop.unlisted, code=1)
        assert ("than JSON (2)" in text, text.count("Left in"), stored_ids()) == (True, 1, ids[1::2])
    assert [one.headers["id"] for one in shop.server.consume(shop.unlisted)] == ids[::2]


@on("quorum")
def test_a_task_that_arrives_in_a_single_consumers_queue_is_reported(shop):
    shop.send(queue=single_consumer_queue(shop))
    shop.attach()
    with at_each_insert(lambda: shop.send(queue=single_consumer_queue(shop))):
        assert "arrived during the move (1)" in shop.move("take-over", shop.unlisted, code=1)


@on("quorum")
def test_a_delayed_task_moves_by_the_rules_of_rabbitmq(shop, queue):
    shop.send(countdown=DAY)
    app = shop.attach()
    app.conf.broker_url = "memory://"
    app.amqp.queues.add(shop.declaration(shop.mail, f"{shop.mail}.#"))
    shop.move("take-over")
    assert [job.queue for job in queue.find()] == [shop.mail]


@on("quorum")
def test_a_delayed_task_reaches_all_queues_of_a_fanout_exchange(shop, queue):
    fanout = kombu.Exchange(f"{shop.id}-all", "fanout")
    queues = [kombu.Queue(f"{shop.unlisted}{key}", fanout, key, queue_arguments=shop.arguments) for key in "ab"]
    shop.declare(*queues)
    for countdown in (1, DAY):
        shop.send(queue=queues[0], countdown=countdown)
    eventually(lambda: [shop.count(one.name) for one in queues] == [1, 1])
    app = shop.attach()
    for one in queues:
        app.amqp.queues.add(one)
    shop.move("take-over")
    assert sorted(job.queue for job in queue.find()) == sorted([one.name for one in queues] * 2)


@on("redis")
def test_a_held_task_moves_by_the_rules_of_redis(shop, queue):
    shop.send(exchange=shop.id, routing_key=shop.mail)
    shop.get(shop.mail)
    app = shop.attach()
    app.conf.broker_url = None
    for name, pattern in ((shop.mail, shop.mail), (shop.other, f"{shop.mail}.#")):
        app.amqp.queues.add(kombu.Queue(name, kombu.Exchange(shop.id, "topic"), pattern))
    shop.move("take-over", "--held")
    assert [job.queue for job in queue.find()] == [shop.mail]


@on("quorum")
@pytest.mark.parametrize("pattern", ["{}.#", "*.{}"])
def test_a_hand_back_reaches_no_other_queue_with_a_matching_pattern(shop, pattern):
    """A star also matches a bit of the delay."""
    app = shop.attach()
    id = app.send_task("add", countdown=DAY).id
    app.amqp.queues.add(shop.declaration(shop.unlisted, pattern.format(shop.mail)))
    shop.move("hand-back")
    assert shop.count(shop.mail) == 1
    assert ids_of(shop.read(shop.mail, 1)) == [id]


@on("quorum")
@pytest.mark.parametrize("start", ["", "urgent."])
def test_a_hand_back_reaches_no_other_queue_with_a_matching_key(shop, start):
    app = shop.attach()
    id = app.send_task("add", queue=shop.unlisted, countdown=DAY).id
    app.amqp.queues.add(shop.declaration(shop.unlisted, start + shop.mail))
    shop.move("hand-back")
    assert (ids_of(shop.read(shop.unlisted, 1)), shop.count(shop.mail)) == ([id], 0)


@on("classic")
def test_what_rabbitmq_refuses_stays_in_the_database(shop, stored_ids, monkeypatch):
    shop.declare(shop.declaration(shop.unlisted, **{"x-max-length": 0, "x-overflow": "reject-publish"}))
    publish = amqp.Channel.basic_publish_confirm

    def publish_to_deleted_queue(channel, message, exchange, key, **options):
        if key == shop.other:
            shop.connection.default_channel.queue_delete(key)
        return publish(channel, message, exchange, key, **options)

    monkeypatch.setattr(amqp.Channel, "basic_publish_confirm", publish_to_deleted_queue)
    app = shop.attach()
    sends = [{"queue": name} for name in (shop.other, shop.other, shop.unlisted, "amq.reserved")]
    sends += [{"args": [SECRET * 30_000]}, {"headers": {"number": 2**80}}, {}]
    *refused, accepted = [app.send_task("add", **options).id for options in sends]
    assert "RabbitMQ has refused" in shop.move("hand-back", code=1)
    assert (stored_ids(), ids_of(shop.read(shop.mail, 1))) == (refused, [accepted])


@on("redis", "classic")
def test_a_priority_from_a_route_follows_the_brokers_direction(shop, queue):
    app = shop.attach()
    queue.route("add", priority=-3 if shop.kind == "redis" else 3)
    app.send_task("add")
    shop.move("hand-back")
    assert shop.read(shop.mail, 1)[0].properties["priority"] == 3


@on("redis")
def test_first_priority_overrides_the_brokers_direction(shop, queue):
    shop.send(priority=3)
    take_over(shop.attach(first_priority="highest"), shop.url)
    assert queue.find()[0].priority == 3


@pytest.mark.slow
@on("redis", "classic", "memory")
def test_a_move_ends_under_steady_sends(shop, monkeypatch):
    monkeypatch.setattr("sqlqueue.celery._moving.broker.MAX_ARRIVALS", 3)
    shop.send()
    shop.attach()
    with at_each_insert(shop.send):
        assert "arrived during the move (1)" in shop.move("take-over", code=1)


@on("redis")
@pytest.mark.parametrize("is_worker_first", [False, True])
def test_a_live_worker_and_a_move_do_not_both_get_a_task(shop, stored_ids, monkeypatch, is_worker_first):
    from redis import Redis

    id = shop.send()
    taken = []
    evaluate = Redis.eval

    def work():
        taken.extend(ids_of(shop.read(shop.mail, shop.count(shop.mail))))

    if is_worker_first:
        monkeypatch.setattr(Redis, "eval", lambda *arguments: work() or evaluate(*arguments))
    with at_each_insert(work):
        take_over(shop.attach(), shop.url)
    assert (taken, stored_ids(), shop.count(shop.mail)) == (([id], [], 0) if is_worker_first else ([], [id], 0))


@on("redis", "classic", "quorum", "memory")
def test_neither_a_failed_commit_nor_a_signal_loses_or_doubles_a_task(shop, stored_ids):
    ids = [shop.send(countdown=DAY) for _ in range(3)]
    waits_in = LEVEL_OF_A_DAY if shop.kind == "quorum" else shop.mail
    app = shop.attach()
    with at_each_insert(lambda: 1 / 0), pytest.raises(ZeroDivisionError):
        take_over(app, shop.url)
    eventually(lambda: shop.count(waits_in) == 3)
    with at_each_insert(lambda: signal.raise_signal(signal.SIGINT)):
        assert "interrupted" in shop.move("take-over", code=1)
    assert sorted(stored_ids() + ids_of(shop.read(waits_in, 2))) == sorted(ids)


@on("memory")
def test_a_take_over_does_not_join_a_transaction(shop, queue, engine, stored_ids):
    id = shop.send()
    app = shop.attach()
    with sa.orm.Session(engine) as session, queue.joining(session):
        take_over(app, shop.url)
        session.rollback()
    assert stored_ids() == [id]


PROGRAM = """
import json, os, sys, kombu
from celery import Celery

url, options, name, exchange, kind, arguments = json.loads(sys.argv[1])
app = Celery(broker=url, backend=f"file://{os.getcwd()}", broker_transport_options=options, task_default_queue=name)
app.conf.task_queues = [kombu.Queue(name, kombu.Exchange(exchange, kind), name, queue_arguments=arguments)]
"""
KILLED_MOVE = """
import sqlalchemy as sa
from sqlqueue import Queue
from sqlqueue.celery import attach, take_over

attach(app, Queue(os.environ["SQLQUEUE_URL"]))
sa.event.listen(sa.Engine, "before_cursor_execute", lambda *event: event[2].startswith("INSERT") and os._exit(9))
take_over(app, url)
"""
WORKER = """
import time

@app.task(name="add")
def add(a, b):
    return a + b

@app.task(name="now", bind=True)
def now(self, started=None):
    return started or self.retry([time.time()], countdown=0)

app.worker_main("worker --pool solo --without-mingle --without-gossip".split())
"""


def start(host, shop, code):
    settings = [shop.url, shop.options, shop.mail, shop.id, shop.exchange.type, shop.arguments]
    return host.python("-c", PROGRAM + code, json.dumps(settings))


@on("redis", "quorum")
def test_a_killed_move_is_completed_by_the_next(shop, host, stored_ids):
    ids = [shop.send(countdown=DAY) for _ in range(3)]
    assert start(host, shop, KILLED_MOVE).wait() == 9
    if shop.kind == "quorum":
        eventually(lambda: shop.count(LEVEL_OF_A_DAY) == 3)
    shop.attach()
    shop.move("take-over")
    assert sorted(stored_ids()) == sorted(ids)


@on("redis", "quorum")
def test_celerys_own_worker_runs_what_was_handed_back(shop, host, queue):
    app = shop.attach()
    for one in (app, shop.old):
        one.backend_cls = f"file://{host.folder}"
    add = shop.old.tasks["add"]
    total = chord([add.s(1, 2) | add.s(3), add.s(4, 5)], add.s([0])).delay()
    shop.move("take-over", shop.mail)
    if shop.kind == "quorum":  # no worker has declared them yet
        shop.connection.default_channel.queue_delete(shop.mail)
        shop.connection.default_channel.exchange_delete("celery_delayed_27")
    eta = datetime.now(UTC) + timedelta(seconds=3)
    delayed = app.send_task("now", eta=eta)
    with queue.begin() as session:
        queue.push_named(session, "add", {"a": "by ", "b": "name"})
    shop.move("hand-back")
    worker = start(host, shop, WORKER)
    eventually(lambda: total.ready() and delayed.ready())
    assert total.result == [6, 9, 0], worker.log
    assert delayed.result >= eta.timestamp() - 0.01
    assert any("by name" in file.read_text() for file in host.folder.glob("celery-task-meta-*"))


@on("redis", "classic")
def test_errors_show_no_password(shop):
    app = shop.attach(queues=[shop.mail])
    assert "stays on the broker" in shop.move("take-over", shop.other, code=2)
    for url in ("sqlqueue+sqlite://", f"unknown://:{SECRET}@127.0.0.1", f"redis://:{SECRET}/@127.0.0.1", f"127.0.0.1:{shop.server.port}"):
        assert "one that Celery itself takes" in shop.move("take-over", url=url, code=2)
    shop.move("take-over", url=f"{shop.url}/nowhere", code=2 if shop.kind == "redis" else 1)
    wrong = shop.url.replace(PASSWORD, SECRET)
    assert "the broker cannot be used" in shop.move("hand-back", shop.mail, url=wrong, code=1)
    with pytest.raises(OperationalError):
        take_over(app, wrong)


@on("memory")
def test_a_hand_back_does_not_empty_a_queue_that_stays_unless_it_is_named(shop, stored_ids):
    id = shop.attach(queues=[shop.mail]).send_task("add").id
    assert "name the queues" in shop.move("hand-back", code=2)
    assert f"have jobs in the database: {shop.mail}" in shop.move("hand-back", "mistyped")
    assert stored_ids() == [id]
    assert f"keep {shop.mail} in the database" in shop.move("hand-back", shop.mail)
    assert ids_of(shop.read(shop.mail, 1)) == [id]


@on("redis")
def test_another_database_of_redis_is_warned_of(shop, caplog):
    shop.attach()
    assert "broker_url" not in shop.move("take-over", url=f"{shop.url}/0") + caplog.text
    assert "is not the application's broker_url" in shop.move("take-over", url=f"{shop.url}/5") + caplog.text
