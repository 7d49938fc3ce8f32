"""
A transport for Sentry that sends nothing. It collects in memory, and a flush appends that to a file for the test to read.
"""

from __future__ import annotations

import json
import os
import threading
import time
from pathlib import Path
from typing import Any

import sentry_sdk
from sentry_sdk.envelope import Envelope


class Collecting(sentry_sdk.Transport):
    def __init__(self, options: Any = None) -> None:
        super().__init__(options)
        self._unsent: list[dict[str, Any]] = []
        self._lock = threading.Lock()

    def capture_envelope(self, envelope: Envelope) -> None:
        with self._lock:
            self._unsent += [{"kind": item.type, **json.loads(item.get_bytes())} for item in envelope.items]

    def flush(self, timeout: float, callback: Any = None) -> None:
        with self._lock, Path(f"{os.getpid()}.sentry").open("a") as file:
            file.writelines(f"{json.dumps(item)}\n" for item in self._unsent)
            self._unsent.clear()
        time.sleep(float(os.environ.get("SENTRY_ANSWERS_AFTER", "0")))
