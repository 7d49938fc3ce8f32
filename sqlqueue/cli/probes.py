"""
What `--health-port` serves: `/live` and `/ready`.
"""

import os
import socket
import socketserver
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any

from sqlqueue._model.logs import log
from sqlqueue._model.threads import start_thread
from sqlqueue._worker.health import Health

from .addresses import Address, binding

__all__ = ["serving_probes"]

CLIENT_TIMEOUT = 5.0
SHUTDOWN_POLL_SECONDS = 0.1


@contextmanager
def serving_probes(address: Address, health: Callable[[], Health]) -> Iterator[None]:
    """
    Serve `/live` and `/ready` during the block.
    """
    with binding(address, "--health-port") as (family, socket_address):
        server = _Server(family, socket_address, health)
    with server:
        start_thread("sqlqueue-probes", server.serve_forever, SHUTDOWN_POLL_SECONDS)
        try:
            log.info("/live and /ready are served on %s", address.describe(server.server_address[1]))
            yield
        finally:
            server.shutdown()


class _Server(socketserver.ThreadingTCPServer):
    """
    The threaded server for health probes. Not an `HTTPServer`, whose lookup of the host's name can be slow.
    """

    allow_reuse_address = os.name == "posix"  # on Windows it would let two workers share the port
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, family: socket.AddressFamily, address: Any, health: Callable[[], Health]) -> None:
        self.address_family = family
        super().__init__(address, _Handler)
        self.health = health


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = CLIENT_TIMEOUT
    server_version = "sqlqueue"
    sys_version = ""

    def handle(self) -> None:
        with suppress(OSError):  # the client has gone
            super().handle()

    def do_GET(self) -> None:
        status, line = self._answer(self.path.partition("?")[0])
        body = f"{line}\n".encode(errors="backslashreplace")
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def do_HEAD(self) -> None:
        self.do_GET()

    def _answer(self, path: str) -> tuple[HTTPStatus, str]:
        if path not in ("/live", "/ready"):
            return HTTPStatus.NOT_FOUND, "ask for /live or /ready"
        health = self.server.health()
        reason = health.not_live if path == "/live" else health.not_ready
        return (HTTPStatus.OK, "ok") if reason is None else (HTTPStatus.SERVICE_UNAVAILABLE, reason)

    def log_message(self, format: str, *values: object) -> None:
        return  # probes would flood the log, and a stalled log would hold up their answers
