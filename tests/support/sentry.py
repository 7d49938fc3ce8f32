"""
Runs code on apps/sentry_app.py in another process, and reads what it has sent to Sentry.
"""

from __future__ import annotations

import json
import textwrap
from typing import Any

from tests.support.hosts import Host

PRELUDE = """
import logging, os, sentry_sdk
from sqlqueue import Worker
from tests.support.apps import sentry_app as app
from tests.support.apps.sentry_app import queue
queue.configure(os.environ["SQLQUEUE_URL"])
"""


class Sent:
    """What the programs in a folder have given to Sentry."""

    def __init__(self, host: Host) -> None:
        self.text = "".join(file.read_text() for file in sorted(host.folder.glob("*.sentry")))
        items = [json.loads(line) for line in self.text.splitlines()]
        self.events = [item for item in items if item["kind"] == "event"]
        self.spans: list[dict[str, Any]] = [span for item in items if item["kind"] == "span" for span in item["items"]]
        self.transactions = [span for span in self.spans if span.get("is_segment")]


def run(host: Host, *code: str) -> Sent:
    program = host.python("-c", "\n".join(map(textwrap.dedent, (PRELUDE, *code, "sentry_sdk.flush()"))))
    assert program.wait() == 0
    return Sent(host)
