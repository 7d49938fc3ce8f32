"""
Message brokers for the recipes that publish to them: private instances in a folder of their own.
"""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, ClassVar, Self

from tests.support.servers import free_port


class Broker:
    """It runs inside a `with` block."""

    name: ClassVar[str]

    def __init__(self, program: Path, home: Path) -> None:
        home.mkdir()
        self.program = program
        self.home = home
        self.port = free_port()

    @classmethod
    def find(cls) -> Path | None:
        raise NotImplementedError

    @property
    def url(self) -> str:
        raise NotImplementedError

    def start(self, log: Any) -> subprocess.Popen[bytes]:
        raise NotImplementedError

    def read(self, topic: str, count: int) -> Iterator[Mapping[str, Any]]:
        """The first events of a topic, as another program reads them."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        with (self.home / "log.txt").open("wb") as log:
            self.process = self.start(log)
        until = time.monotonic() + 120
        while not self.answers():
            assert self.process.poll() is None, (self.home / "log.txt").read_text()
            assert time.monotonic() < until, f"{self.name} does not start"
            time.sleep(0.05)
        return self

    def __exit__(self, *error: object) -> None:
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def answers(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


class RabbitMQ(Broker):
    name = "rabbitmq"

    @classmethod
    def find(cls) -> Path | None:
        program = Path("/usr/lib/rabbitmq/bin/rabbitmq-server")  # the one in the PATH insists on the user and the folders of the service
        return program if program.exists() else None

    @property
    def url(self) -> str:
        return f"amqp://guest:guest@127.0.0.1:{self.port}"

    def start(self, log: Any) -> subprocess.Popen[bytes]:
        (self.home / "plugins").write_text("[].")
        settings = {
            "HOME": self.home,
            "RABBITMQ_CONFIG_FILE": self.home / "none",
            "RABBITMQ_CONF_ENV_FILE": self.home / "none",
            "RABBITMQ_DIST_PORT": free_port(),
            "RABBITMQ_ENABLED_PLUGINS_FILE": self.home / "plugins",
            "RABBITMQ_LOG_BASE": self.home / "log",
            "RABBITMQ_MNESIA_BASE": self.home / "data",
            "RABBITMQ_NODENAME": f"sqlqueue{self.port}@localhost",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": self.port,
        }
        environment = os.environ | {name: str(value) for name, value in settings.items()}
        return subprocess.Popen([self.program], env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def read(self, topic: str, count: int) -> Iterator[Mapping[str, Any]]:
        from kombu.connection import Connection

        with Connection(self.url) as connection, connection.SimpleQueue(topic) as messages:
            for _ in range(count):
                message = messages.get(timeout=60)
                message.ack()
                yield message.payload


class Redis(Broker):
    name = "redis"

    @classmethod
    def find(cls) -> Path | None:
        found = shutil.which("redis-server")
        return Path(found) if found else None

    @property
    def url(self) -> str:
        return f"redis://127.0.0.1:{self.port}"

    def start(self, log: Any) -> subprocess.Popen[bytes]:
        options = f"--port {self.port} --bind 127.0.0.1 --appendonly yes --appendfsync always".split()
        return subprocess.Popen(
            [self.program, *options, "--dir", self.home], stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )

    def read(self, topic: str, count: int) -> Iterator[Mapping[str, Any]]:
        import redis

        last = "0"
        with redis.Redis.from_url(self.url, decode_responses=True) as client:
            while count > 0:
                answer: Any = client.xread({topic: last}, count=count, block=60_000)
                assert answer, "no event came"
                [[_, events]] = answer.items() if isinstance(answer, dict) else answer
                for last, event in events:  # noqa: B007
                    count -= 1
                    yield event
