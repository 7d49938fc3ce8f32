"""
librdkafka's mock cluster in this process, for tests in which Kafka answers with errors.
"""

from __future__ import annotations

import ctypes
import socket
import socketserver
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Self

import confluent_kafka
from confluent_kafka import KafkaError

from sqlqueue import relay
from tests.support.brokers import Received, read_kafka

PRODUCE = 0
BROKER = 1


def _library() -> Any:
    """The copy that confluent-kafka has loaded. Its extension module leads to it."""
    library = ctypes.CDLL(confluent_kafka.cimpl.__file__)
    for name in ("rd_kafka_new", "rd_kafka_conf_new", "rd_kafka_mock_cluster_new"):
        getattr(library, name).restype = ctypes.c_void_p
    library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
    return library


class KafkaCluster:
    """
    One broker. The mock checks no record, so a proxy in front of it shows each produce request to `judge`.
    """

    def __init__(self) -> None:
        self.judge: Callable[[bytes], int | None] = lambda request: None
        """Returns the error with which the broker answers the request, which holds one record batch."""
        self.requests: list[bytes] = []
        self.is_down = False
        self._lock = threading.Lock()

    def __enter__(self) -> Self:
        self._c = _library()
        config = ctypes.c_void_p(self._c.rd_kafka_conf_new())
        self._c.rd_kafka_conf_set(config, b"log_level", b"0", None, ctypes.c_size_t(0))
        self._client = ctypes.c_void_p(self._c.rd_kafka_new(0, config, None, ctypes.c_size_t(0)))
        self._cluster = ctypes.c_void_p(self._c.rd_kafka_mock_cluster_new(self._client, 1))
        self._mock_port = int(self._c.rd_kafka_mock_cluster_bootstraps(self._cluster).split(b":")[1])
        self._proxy = socketserver.ThreadingTCPServer(("127.0.0.1", 0), self._serve)
        self._proxy.daemon_threads = True
        self.port = self._proxy.server_address[1]
        self._c.rd_kafka_mock_broker_set_host_port(self._cluster, BROKER, b"127.0.0.1", self.port)
        threading.Thread(target=self._proxy.serve_forever, args=[0.01]).start()
        return self

    def __exit__(self, *error: object) -> None:
        self._proxy.shutdown()
        self._proxy.server_close()
        with self._lock:
            self.is_down = True
            self._c.rd_kafka_mock_cluster_destroy(self._cluster)
        self._c.rd_kafka_destroy(self._client)

    def destination(self, **options: Any) -> relay.Kafka:
        return relay.Kafka(f"127.0.0.1:{self.port}", **options)

    def create_topic(self, topic: str, partitions: int) -> None:
        assert self._c.rd_kafka_mock_topic_create(self._cluster, topic.encode(), partitions, 1) == 0

    def set_topic_error(self, topic: str, error: int = KafkaError.NO_ERROR) -> None:
        """What the metadata says about the topic."""
        self._c.rd_kafka_mock_topic_set_error(self._cluster, topic.encode(), error)

    def read(self, topic: str) -> list[Received]:
        return read_kafka(self.port, topic)

    def _serve(self, client: socket.socket, *_: object) -> Any:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        with suppress(OSError), socket.create_connection(("127.0.0.1", self._mock_port)) as mock:
            mock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            while request := _frame(client):
                with self._lock:  # or another connection could get the error
                    if self.is_down:
                        return
                    if int.from_bytes(request[4:6]) == PRODUCE:
                        self.requests.append(request)
                        if error := self.judge(request):
                            errors = (ctypes.c_int * 1)(error)
                            self._c.rd_kafka_mock_push_request_errors_array(self._cluster, PRODUCE, ctypes.c_size_t(1), errors)
                    mock.sendall(request)
                    response = _frame(mock)
                client.sendall(response)


def _frame(source: socket.socket) -> bytes:
    length = source.recv(4, socket.MSG_WAITALL)
    return length and length + source.recv(int.from_bytes(length), socket.MSG_WAITALL)
