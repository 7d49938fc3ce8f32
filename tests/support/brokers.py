"""
Private message brokers on loopback: real RabbitMQ and Redis servers, librdkafka's mock cluster, and moto for SQS.
"""

from __future__ import annotations

import base64
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, ClassVar, Self

from sqlqueue import relay
from tests.support.servers import free_port

PASSWORD = "dummy-s3cret"
AWS_ENVIRONMENT = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}


@dataclass
class Received:
    """A message as another service reads it."""

    id: str
    body: bytes
    key: str | None
    headers: dict[str, str]
    pushed_at: datetime | None

    @classmethod
    def from_headers(cls, body: bytes, headers: dict[str, Any]) -> Self:
        headers.pop("content-type", None)
        pushed_at = headers.pop("pushed-at", None)
        return cls(headers.pop("id"), body, headers.pop("key", None), headers, datetime.fromisoformat(pushed_at) if pushed_at else None)


class Broker:
    """It runs inside a `with` block. RabbitMQ and Redis keep their data for the next block."""

    name: ClassVar[str]

    def __init__(self, program: Path, home: Path) -> None:
        home.mkdir(exist_ok=True)
        self.program = program
        self.home = home
        self.port = free_port()
        self._running = ExitStack()

    @classmethod
    def find(cls) -> Path | None:
        return Path(sys.executable)

    def start(self) -> subprocess.Popen[bytes]:
        raise NotImplementedError

    def destination(self, port: int | None = None, **options: Any) -> relay.Destination:
        raise NotImplementedError

    def new_topic(self) -> str:
        return f"topic-{uuid.uuid4().hex}"

    def bad_topic(self) -> str:
        """One for which messages are refused."""
        return "missing"

    def read(self, topic: str) -> list[Received]:
        """Everything that has arrived. Call it once for a topic."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        with ExitStack() as on_error:
            on_error.push(self._running)
            self.process = self.start()
            self.await_port(self.process, self.port)
            on_error.pop_all()
        return self

    def __exit__(self, *error: object) -> None:
        self._running.close()

    def spawn(self, *command: object, **options: Any) -> subprocess.Popen[bytes]:
        with (self.home / "log.txt").open("ab") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, **options}
            process = self._running.enter_context(subprocess.Popen([str(part) for part in command], start_new_session=True, **options))

        @self._running.callback
        def kill() -> None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        return process

    def await_port(self, process: subprocess.Popen[bytes], port: int) -> None:
        until = time.monotonic() + 180
        while True:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    return
            assert process.poll() is None, (self.home / "log.txt").read_text()
            assert time.monotonic() < until, f"{self.name} does not start"
            time.sleep(0.05)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        os.killpg(self.process.pid, signal.SIGSTOP)
        try:
            os.waitpid(self.process.pid, os.WUNTRACED)
            yield
        finally:
            os.killpg(self.process.pid, signal.SIGCONT)


class RabbitMQ(Broker):
    name = "rabbitmq"
    max_message_size = 400_000
    frame_max = 8192

    @classmethod
    def find(cls) -> Path | None:
        program = Path("/usr/lib/rabbitmq/bin/rabbitmq-server")  # the one in the PATH insists on the user and the folders of the service
        return program if program.exists() else None

    @property
    def url(self) -> str:
        return f"amqp://shop:{PASSWORD}@127.0.0.1:{self.port}"

    def start(self) -> subprocess.Popen[bytes]:
        import trustme

        authority, self.tls_port, epmd_port = trustme.CA(), free_port(), free_port()
        authority.cert_pem.write_to_path(self.home / "ca.pem")
        authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(self.home / "server.pem")
        (self.home / "plugins").write_text("[].")
        (self.home / "rabbitmq.config").write_text(
            f"""[{{rabbit, [
                {{default_user, <<"shop">>}}, {{default_pass, <<"{PASSWORD}">>}}, {{max_message_size, {self.max_message_size}}},
                {{frame_max, {self.frame_max}}},
                {{ssl_listeners, [{{"127.0.0.1", {self.tls_port}}}]}}, {{ssl_options, [{{certfile, "{self.home}/server.pem"}}]}}
            ]}}]."""
        )
        flags = "+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}"  # no busy waiting
        settings = {
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": epmd_port,
            "HOME": self.home,
            "RABBITMQ_CONFIG_FILE": self.home / "rabbitmq.config",
            "RABBITMQ_CONF_ENV_FILE": self.home / "none",
            "RABBITMQ_CTL_ERL_ARGS": flags,
            "RABBITMQ_DIST_PORT": free_port(),
            "RABBITMQ_ENABLED_PLUGINS_FILE": self.home / "plugins",
            "RABBITMQ_LOG_BASE": self.home / "log",
            "RABBITMQ_MNESIA_BASE": self.home / "data",
            "RABBITMQ_NODENAME": f"sqlqueue{self.port}@localhost",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": self.port,
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": flags,
            "RUNNING_UNDER_SYSTEMD": "true",  # the script then becomes the server, instead of its parent
        }
        self.environment = os.environ | {name: str(value) for name, value in settings.items()}
        self.await_port(self.spawn("epmd", env=self.environment), epmd_port)  # or Erlang leaves a daemon behind
        process = self.spawn(self.program, env=self.environment)
        self.await_port(process, self.tls_port)
        return process

    def control(self, *arguments: str) -> str:
        command = [self.program.with_name("rabbitmqctl"), *arguments]
        return subprocess.run(command, env=self.environment, check=True, capture_output=True, text=True).stdout

    def destination(self, port: int | None = None, **options: Any) -> relay.Destination:
        return relay.RabbitMQ(self.url.replace(str(self.port), str(port or self.port)), **options)

    @contextmanager
    def channel(self) -> Iterator[Any]:
        import amqp

        with amqp.Connection(f"127.0.0.1:{self.port}", "shop", PASSWORD) as connection:
            yield connection.channel()

    def new_topic(self, arguments: dict[str, Any] | None = None) -> str:
        with self.channel() as channel:
            return str(channel.queue_declare(super().new_topic(), durable=True, auto_delete=False, arguments=arguments).queue)

    def count(self, topic: str) -> int:
        with self.channel() as channel:
            return int(channel.queue_declare(topic, passive=True).message_count)

    def consume(self, topic: str) -> list[Any]:
        """Removes the waiting messages, and returns them as py-amqp has them."""
        found: list[Any] = []
        count = self.count(topic)
        with self.channel() as channel:
            channel.basic_consume(topic, callback=found.append, no_ack=True)
            while len(found) < count:
                channel.connection.drain_events(timeout=60)
        return found

    def read(self, topic: str) -> list[Received]:
        found = self.consume(topic)
        assert all(one.delivery_mode == 2 for one in found), "a message is not persistent"
        received = [Received.from_headers(bytes(one.body), {**(one.headers or {}), "id": one.message_id}) for one in found]
        for one, content in zip(received, found, strict=True):
            if "timestamp" in content.properties:
                one.pushed_at = datetime.fromtimestamp(content.timestamp, UTC)
        return received


class Redis(Broker):
    name = "redis"
    options: tuple[object, ...] = ()

    @classmethod
    def find(cls) -> Path | None:
        found = shutil.which("redis-server")
        return Path(found) if found else None

    @property
    def url(self) -> str:
        return f"redis://:{PASSWORD}@127.0.0.1:{self.port}"

    def start(self) -> subprocess.Popen[bytes]:
        options = f"--port {self.port} --bind 127.0.0.1 --requirepass {PASSWORD} --appendonly yes --appendfsync always".split()
        return self.spawn(self.program, *options, *self.options, "--dir", self.home)

    def destination(self, port: int | None = None, **options: Any) -> relay.Destination:
        return relay.RedisStreams(self.url.replace(str(self.port), str(port or self.port)), **options)

    def command(self, *words: object) -> Any:
        import redis

        with redis.Redis.from_url(self.url, socket_timeout=60) as client:
            return client.execute_command(*words)

    def bad_topic(self) -> str:
        self.command("SET", "no-stream", "1")
        return "no-stream"

    def count(self, topic: str) -> int:
        return int(self.command("XLEN", topic))

    def read(self, topic: str) -> list[Received]:
        received = []
        for _, entry in self.command("XRANGE", topic, "-", "+"):
            fields = {name.decode().replace("_", "-"): value.decode() for name, value in entry.items() if name != b"body"}
            headers = json.loads(fields.pop("headers", "{}"))
            received.append(Received.from_headers(entry[b"body"], headers | fields))
        return received


class RedisWithTls(Redis):
    """Its certificate is for 127.0.0.1 only."""

    def start(self) -> subprocess.Popen[bytes]:
        import trustme

        authority, self.tls_port, pem = trustme.CA(), free_port(), self.home / "server.pem"
        authority.cert_pem.write_to_path(self.home / "ca.pem")
        authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)
        self.options = ("--tls-port", self.tls_port, "--tls-cert-file", pem, "--tls-key-file", pem, "--tls-auth-clients", "no")
        process = super().start()
        self.await_port(process, self.tls_port)
        return process


class RedisNode(Redis):
    """A server in cluster mode, still without slots."""

    def start(self) -> subprocess.Popen[bytes]:
        self.bus_port = free_port()
        self.options = ("--cluster-enabled", "yes", "--cluster-port", self.bus_port)
        return super().start()


class Kafka(Broker):
    name = "kafka"
    CLUSTER = """
import sys
from confluent_kafka import Producer
cluster = Producer({"test.mock.num.brokers": 1})
[broker] = cluster.list_topics(timeout=60).brokers.values()
print(broker.port, flush=True)
sys.stdin.read()
"""

    def start(self) -> subprocess.Popen[bytes]:
        process = self.spawn(self.program, "-c", self.CLUSTER, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert process.stdout is not None
        self.port = int(process.stdout.readline())
        return process

    def destination(self, port: int | None = None, **options: Any) -> relay.Destination:
        return relay.Kafka(f"127.0.0.1:{port or self.port}", **options)

    def bad_topic(self) -> str:
        return "not a topic"  # the mock creates every topic that it is asked for

    def read(self, topic: str) -> list[Received]:
        return read_kafka(self.port, topic)


def read_kafka(port: int, topic: str) -> list[Received]:
    found = []
    for record in kafka_records(port, topic):
        headers = {name: value.decode() for name, value in record.headers()}
        found.append(Received.from_headers(record.value(), headers | {"key": record.key() and record.key().decode()}))
    return found


def kafka_records(port: int, topic: str) -> list[Any]:
    from confluent_kafka import Consumer, TopicPartition

    config = {"bootstrap.servers": f"127.0.0.1:{port}", "group.id": topic, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    with closing(Consumer(config)) as consumer:
        partitions = [TopicPartition(topic, number, 0) for number in consumer.list_topics(topic, 60).topics[topic].partitions]
        count = sum(consumer.get_watermark_offsets(partition, 60)[1] for partition in partitions)
        consumer.assign(partitions)
        return list(consumer.consume(count, 60)) if count else []


class SQS(Broker):
    name = "sqs"

    def start(self) -> subprocess.Popen[bytes]:
        import boto3

        os.environ.update(AWS_ENVIRONMENT)
        self.client = self._running.enter_context(closing(boto3.Session().client("sqs", **self.access(self.port))))
        return self.spawn(self.program, "-m", "moto.server", "-H", "127.0.0.1", "-p", self.port)

    def access(self, port: int) -> dict[str, Any]:
        from botocore.config import Config

        address = {"endpoint_url": f"http://127.0.0.1:{port}", "region_name": "us-east-1", "config": Config(proxies={})}
        return {**address, "aws_access_key_id": "dummy", "aws_secret_access_key": PASSWORD}

    def destination(self, port: int | None = None, **options: Any) -> relay.Destination:
        return relay.SQS(**self.access(port or self.port), **options)

    def new_topic(self, *, fifo: bool = True, **attributes: str) -> str:
        topic = super().new_topic() + (".fifo" if fifo else "")
        self.client.create_queue(QueueName=topic, Attributes=attributes | ({"FifoQueue": "true"} if fifo else {}))
        return topic

    def read(self, topic: str) -> list[Received]:
        found = []
        url = self.client.get_queue_url(QueueName=topic)["QueueUrl"]
        while batch := self.client.receive_message(QueueUrl=url, MaxNumberOfMessages=10, MessageAttributeNames=["All"]).get("Messages"):
            for one in batch:
                headers = {name: value["StringValue"] for name, value in one["MessageAttributes"].items()}
                assert len(headers) <= 10, "SQS would refuse this, although moto does not"
                body = base64.b64decode(one["Body"]) if headers.pop("content-transfer-encoding", None) else one["Body"].encode()
                headers.update(json.loads(headers.pop("headers", "{}")))
                found.append(Received.from_headers(body, headers))
            handles = [{"Id": str(index), "ReceiptHandle": one["ReceiptHandle"]} for index, one in enumerate(batch)]
            self.client.delete_message_batch(QueueUrl=url, Entries=handles)
        return found
