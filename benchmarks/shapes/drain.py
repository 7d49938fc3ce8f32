"""
The shapes, and what the worker processes of both queues share. Standard library only.
"""

from __future__ import annotations

import itertools
import json
import logging
import os
import signal
import sys
import threading
import time
from typing import NamedTuple

PATIENCE = 120
RETRY_DELAY = 3600


class Shape(NamedTuple):
    title: str
    jobs: int
    slots: int = 10
    sleeps: float = 0.0
    raises: bool = False
    has_peer: bool = True


SHAPES = {
    "plain": Shape("plain", 20_000),
    "context": Shape("with a context", 10_000, has_peer=False),
    "timeout": Shape("with a timeout", 6_000, has_peer=False),
    "logged": Shape("with a log line each", 6_000, has_peer=False),
    "unique": Shape("unique", 4_000),
    "keys": Shape("ordered, three for each key", 3_000, has_peer=False),
    "failing": Shape("all fail for good", 3_000, raises=True),
    "retrying": Shape("all fail, to be retried", 3_000, raises=True),
    "http": Shape("async, 100 ms each on 500 slots", 8_000, slots=500, sleeps=0.1),
    "threads": Shape("50 ms each on 100 threads", 4_000, slots=100, sleeps=0.05),
}


class Drain:
    """
    Prints a line when the last job has started. When the standard input is closed, prints its figures and ends the process.
    """

    def __init__(self, name: str, count: int) -> None:
        self._count = count
        self._raises = SHAPES[name].raises
        self._places = itertools.count(1)
        self._numbers: list[int] = []
        self._began = 0.0
        self._cpu_before = 0.0
        logging.basicConfig(filename=os.devnull, level=logging.INFO if name == "logged" else logging.WARNING)
        signal.alarm(PATIENCE)
        threading.Thread(target=self._report, daemon=True).start()

    def start(self, number: int) -> None:
        self._numbers.append(number)
        place = next(self._places)
        if place == 1:
            self._began = time.time()
            self._cpu_before = time.process_time()
        if place == self._count:
            print("started", flush=True)
        if self._raises:
            raise ConnectionError("the other side is down")

    def _report(self) -> None:
        os.read(sys.stdin.fileno(), 1)
        cpu = time.process_time() - self._cpu_before
        ran_once = sorted(self._numbers) == list(range(self._count))
        print(json.dumps({"began": self._began, "cpu": cpu, "ran_once": ran_once}), flush=True)
        os._exit(0)
