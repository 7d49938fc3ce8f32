"""
The two services of `examples/outbox`, with each consumer as a process and a real broker.
"""

import importlib
import json
import re
import signal
import socket
import sys
import uuid
from contextlib import ExitStack, suppress
from functools import partial

import pytest

from sqlqueue.relay import Message
from tests.support.cli_process import environment
from tests.support.manual import blocks
from tests.support.network import Network
from tests.support.paths import ROOT
from tests.support.relay import send
from tests.support.startup.preloaded import run_python, start_python
from tests.support.workers import PATIENCE, eventually, work_off

pytestmark = [pytest.mark.integration, pytest.mark.any_database]

EXAMPLES = ROOT / "examples"
GUIDE = "docs/guides/receiving.md"
TOPIC, GROUP, POISON = "orders.paid", "warehouse", "warehouse.poison"
KILLED_AT = """
import os, runpy, signal, socket, sys
from sqlalchemy import event
from sqlalchemy.orm import Session
socket.gethostname = lambda: sys.argv[3]
event.listen(Session, sys.argv[2], lambda session: os.kill(os.getpid(), signal.SIGKILL))
runpy.run_module(sys.argv[1], run_name="__main__")
"""


class OnRedis:
    def __init__(self, server):
        self.server = server
        self.destination = server.destination(timeout=PATIENCE)

    def lose_everything(self):
        self.server.command("DEL", TOPIC, POISON)

    def is_declared(self):
        from redis import BusyLoadingError

        with suppress(BusyLoadingError):
            return self.server.command("EXISTS", TOPIC) and self.server.command("XINFO GROUPS", TOPIC)

    def is_acknowledged(self):
        [group] = self.server.command("XINFO GROUPS", TOPIC)
        return (group["pending"], group["lag"]) == (0, 0)

    def give_up_on(self, consumer):
        [(entry, _)] = self.server.command("XRANGE", TOPIC, "-", "+")
        self.server.command("XCLAIM", TOPIC, GROUP, consumer, 0, entry, "IDLE", 61_000)

    def publish_without_id(self, body):
        self.server.command("XADD", TOPIC, "*", "body", body)

    def poison(self):
        return [fields[b"body"] for _, fields in self.server.command("XRANGE", POISON, "-", "+")]


class OnRabbitMQ:
    def __init__(self, server):
        self.server = server
        self.destination = server.destination(exchange="shop", timeout=PATIENCE)

    def lose_everything(self):
        with self.server.channel() as channel:
            channel.exchange_delete("shop")
            channel.queue_delete(POISON)
            channel.queue_delete(GROUP)

    def is_declared(self):
        from amqp import NotFound

        with self.server.channel() as channel:
            try:
                return channel.queue_declare(GROUP, passive=True).consumer_count
            except NotFound:
                return False

    def is_acknowledged(self):
        """Only `rabbitmqctl` counts what a consumer holds, and it is slow. `Services.finish` stops the consumer and asks again."""
        return self.server.count(GROUP) == 0

    def give_up_on(self, consumer):
        """RabbitMQ does that when the connection closes."""

    def publish_without_id(self, body):
        from amqp import Message

        with self.server.channel() as channel:
            channel.basic_publish_confirm(Message(body), "shop", TOPIC)

    def poison(self):
        with self.server.channel() as channel:
            return [bytes(message.body or b"") for message in iter(partial(channel.basic_get, POISON, no_ack=True), None)]


class Services:
    def __init__(self, broker, log, stack):
        self.broker, self._log, self._stack = broker, log, stack
        self.shop, self.warehouse = (importlib.import_module(f"outbox.{name}") for name in ("shop", "warehouse"))
        for service in (self.shop, self.warehouse):
            service.Base.metadata.create_all(service.engine)
            stack.callback(service.engine.dispose)
            stack.callback(service.queue.close)

    def start(self, killed_at=None, host=None, **settings):
        module = f"outbox.from_{self.broker.server.name}"
        arguments = ("-c", KILLED_AT, module, killed_at, host) if killed_at else ("-m", module)
        with self._log.open("a") as log:
            self.consumer = self._stack.enter_context(start_python(*arguments, cwd=EXAMPLES, env=environment() | settings, stderr=log))
        self._stack.callback(self.consumer.kill)
        eventually(self.broker.is_declared)

    def stop(self):
        assert self.consumer.poll() is None, self._log.read_text()
        self.consumer.kill()
        self.consumer.wait()
        if isinstance(self.broker, OnRabbitMQ):
            eventually(lambda: not self.broker.is_declared())

    def publish(self, body, id=None):
        body = body if isinstance(body, bytes) else json.dumps({"order": body, "item": "teapot"}).encode()
        assert send(self.broker.destination, Message(id or str(uuid.uuid4()), TOPIC, body)).confirmed

    def sell(self, item):
        with self.shop.queue.begin() as session:
            self.shop.sell(session, item)
        work_off(self.shop.queue)

    def await_log(self, text):
        eventually(lambda: text in self._log.read_text(), text)

    def accepted(self):
        """The order of each job that was pushed. Shipments would hide a duplicate."""
        return [job.arguments["order_id"] for job in reversed(self.warehouse.queue.search())]

    def finish(self):
        """Stop the consumer once it has acknowledged all that was published, and return `accepted`."""
        self.broker.publish_without_id(b"the end")  # messages are handled in order, so this one is acknowledged last
        poison = []
        eventually(lambda: poison.extend(self.broker.poison()) or b"the end" in poison)
        self.poison = list(dict.fromkeys(poison))[:-1]
        eventually(self.broker.is_acknowledged)
        self.stop()
        assert self.broker.is_acknowledged()
        return self.accepted()


@pytest.fixture(params=["redis", "rabbitmq"])
def services(request, fresh_database, tmp_path, monkeypatch):
    broker = {"redis": OnRedis, "rabbitmq": OnRabbitMQ}[request.param](request.getfixturevalue(request.param))
    broker.lose_everything()
    monkeypatch.setenv("BROKER_URL", broker.server.url)
    monkeypatch.setenv("SHOP_URL", f"sqlite:///{tmp_path}/shop.db")
    monkeypatch.setenv("WAREHOUSE_URL", fresh_database.url)
    monkeypatch.syspath_prepend(EXAMPLES)
    with ExitStack() as stack:
        for name in ("outbox", "outbox.shop", "outbox.warehouse"):
            stack.callback(sys.modules.pop, name, None)
        yield Services(broker, tmp_path / "consumer.log", stack)


on_redis = pytest.mark.parametrize("services", ["redis"], indirect=True)
on_rabbitmq = pytest.mark.parametrize("services", ["rabbitmq"], indirect=True)


@pytest.mark.slow
@on_rabbitmq
def test_the_commands_of_the_readme_ship_an_order(services, fresh_database):
    def python(*arguments):
        ran = run_python("-m", *arguments, cwd=EXAMPLES, env=environment())
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    work = partial(python, "sqlqueue", "work", "--stop-when-empty", "--app")
    services.warehouse.Base.metadata.drop_all(services.warehouse.engine)
    python("outbox.warehouse")
    services.start()
    assert python("outbox.shop") == "order 1 is paid\n"
    work("outbox.shop:queue")
    assert services.finish() == [1]
    assert "order 1 is shipped\n" in work("outbox.warehouse:queue")
    assert fresh_database.committed("SELECT order_id, item FROM shipments") == [(1, "teapot")]


def test_a_message_that_is_sent_twice_gets_one_job(services):
    services.start()
    for order, id in [(1, "a"), (2, "b"), (1, "a"), (3, "c")]:
        services.publish(order, id)
    assert services.finish() == [1, 2, 3]


@pytest.mark.parametrize(("killed_at", "committed"), [("before_commit", []), ("after_commit", [1])])
def test_another_consumer_takes_over_from_one_that_dies_before_its_acknowledgement(services, killed_at, committed):
    services.start(killed_at, "dead-host")
    services.publish(1)
    assert services.consumer.wait(PATIENCE) == -signal.SIGKILL
    assert services.accepted() == committed
    eventually(lambda: not services.broker.is_acknowledged())
    services.broker.give_up_on("dead-host")
    services.start()
    assert services.finish() == [1]


def test_poison_messages_are_kept_and_block_nothing(services):
    oversized = json.dumps({"order": 1, "item": "é" * 190_000}, ensure_ascii=False).encode()  # 1.1 MiB once it is escaped
    poison = [b"{", b"\xff\xfe\xfd", b"", b"[]", b"[" * 200_000, b'{"order": 1}', b'{"order": "one", "item": 2}', oversized]
    services.start()
    for body in poison:
        services.publish(body, "same id")
    services.broker.publish_without_id(without_id := b'{"order": 2, "item": "teapot"}')
    services.publish(1, "same id")  # a poison message has not used up its id
    assert services.finish() == [1]
    assert services.poison == [*poison, without_id]


@pytest.mark.slow
@pytest.mark.databases("postgresql", "mysql")
def test_an_outage_of_the_database_makes_no_poison_and_keeps_the_order(services, fresh_database):
    with Network(fresh_database.url) as network:
        services.start(WAREHOUSE_URL=network.url)
        services.publish(1)
        eventually(services.accepted)
        network.refuse()
        services.publish(2)
        services.publish(3)
        services.await_log("reconnecting after OperationalError")
        network.heal()
        assert services.finish() == [1, 2, 3]
    assert services.poison == []


def test_the_consumer_reconnects_to_the_broker(services):
    with Network(services.broker.server.url) as network:
        services.start(BROKER_URL=network.url)
        network.refuse()
        services.publish(1)
        services.await_log("reconnecting")
        network.heal()
        eventually(services.accepted)
        assert services.finish() == [1]


@pytest.mark.release_only
def test_the_consumer_outlasts_a_crash_of_the_broker(services):
    services.start()
    services.publish(1)
    eventually(services.accepted)
    services.broker.server.__exit__()
    services.broker.server.__enter__()
    services.await_log("reconnecting")
    eventually(services.broker.is_declared)
    services.publish(2)
    assert services.finish() == [1, 2]


def test_a_lost_stream_or_queue_is_declared_again(services):
    services.start()
    services.broker.lose_everything()
    eventually(services.broker.is_declared)
    services.publish(1)
    assert services.finish() == [1]


@on_rabbitmq
def test_a_lost_poison_queue_is_declared_again(services):
    services.start()
    with services.broker.server.channel() as channel:
        channel.queue_delete(POISON)
    services.publish(b"{")
    services.publish(1)
    eventually(services.accepted)
    services.finish()
    assert services.poison == [b"{"]


@on_redis
def test_a_lost_group_reads_the_stream_from_its_start(services):
    services.publish(1)
    services.start()
    eventually(services.accepted)
    services.broker.server.command("XGROUP", "DESTROY", TOPIC, GROUP)
    services.publish(2)
    eventually(services.broker.is_declared)
    assert services.finish() == [1, 2]


@on_redis
@pytest.mark.parametrize("is_own", [True, False])
def test_an_entry_that_was_trimmed_before_its_acknowledgement_is_reported(services, is_own):
    services.start("before_commit", socket.gethostname() if is_own else "dead-host")
    services.publish(1)
    services.consumer.wait(PATIENCE)
    services.broker.server.command("XTRIM", TOPIC, "MAXLEN", 0)
    services.publish(2)
    services.start()
    services.await_log("is set aside" if is_own else "deleted before their acknowledgement")
    eventually(lambda: services.accepted() == [2])


def test_the_guide_shows_the_code_of_the_example():
    shown = {}
    for block in blocks(GUIDE, "python"):
        name, code = block.removeprefix("# ").split("\n", 1)
        shown[name] = code
    assert {"outbox/inbox.py", "outbox/from_redis.py", "outbox/from_rabbitmq.py"} <= set(shown)
    for name, code in shown.items():
        assert code in (EXAMPLES / name).read_text(), name


def rerun(app):
    """Run the guide's command for this service."""
    [command] = re.findall(rf"sqlqueue (jobs rerun --app outbox\.{app}:queue [^`\n]*)", (ROOT / GUIDE).read_text())
    ran = run_python("-m", "sqlqueue", *command.split(), cwd=EXAMPLES, env=environment())
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


@pytest.mark.slow
def test_a_replay_fills_the_gap_and_only_a_new_generation_repeats_the_rest(services):
    def replay():
        assert rerun("shop").startswith("2 jobs pushed again")
        work_off(services.shop.queue)

    services.start()
    services.sell("teapot")
    assert services.finish() == [1]
    services.sell("kettle")
    services.broker.lose_everything()
    services.start()
    replay()
    assert services.finish() == [1, 2]
    services.broker.lose_everything()  # for the marks that `finish` has left
    services.start(INBOX_GENERATION="2")
    replay()
    replay()
    assert services.finish() == [1, 2, 1, 2]


@on_redis
def test_the_receiver_reruns_its_own_jobs_after_a_bug_in_the_handler(services, fresh_database):
    services.start()
    services.sell("teapot")
    services.finish()
    work_off(services.warehouse.queue)
    with services.warehouse.engine.begin() as connection:
        connection.exec_driver_sql("UPDATE shipments SET item = 'wrong'")
    rerun("warehouse")
    work_off(services.warehouse.queue)
    assert fresh_database.committed("SELECT order_id, item FROM shipments") == [(1, "teapot")]
