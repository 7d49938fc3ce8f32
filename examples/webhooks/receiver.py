"""
A customer's server on this computer, for the tests and to try the service:  python -m webhooks.receiver
"""

import json
import threading
from collections import defaultdict
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@dataclass
class Request:
    path: str
    headers: dict[str, str]
    body: bytes

    @property
    def invoice(self) -> int:
        return int(json.loads(self.body)["data"]["invoice"])


class Receiver(ThreadingHTTPServer):
    """It answers 200, unless `answers` has others for a path. Under /hanging it answers only when `wake` is set."""

    def __init__(self, port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Request] = []
        self.answers: dict[str, list[tuple[int, dict[str, str]]]] = defaultdict(list)
        self.wake = threading.Event()
        self.changed = threading.Condition()

    def invoices(self, path: str = "") -> list[int]:
        return [request.invoice for request in self.requests if request.path.startswith(path)]

    def wait_for(self, count: int, path: str) -> None:
        with self.changed:
            assert self.changed.wait_for(lambda: len(self.invoices(path)) >= count, timeout=60)


class Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        receiver, body = self.server, self.rfile.read(int(self.headers["content-length"]))
        print(self.path, self.headers["webhook-id"], self.headers["webhook-signature"], body.decode())
        with receiver.changed:
            receiver.requests.append(Request(self.path, dict(self.headers), body))
            receiver.changed.notify_all()
        if self.path.startswith("/hanging"):
            receiver.wake.wait()
        status, headers = answers.pop(0) if (answers := receiver.answers[self.path]) else (200, {})
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()


if __name__ == "__main__":
    Receiver(9000).serve_forever()
