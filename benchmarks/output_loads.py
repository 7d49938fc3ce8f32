"""
What both contestants of benchmarks/output.py do: the loads, and the commands that their processes obey. Standard library only.
"""

import asyncio
import json
import random
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable, Sequence
from queue import SimpleQueue
from typing import Any, NamedTuple

MAX_JOBS = 100
SETTLE = 0.5  # seconds in which followers make their first read


class Load(NamedTuple):
    jobs: int
    values: int
    """Of each job."""
    padding: int = 0
    """Characters beside a value's number and time, which take about 22."""
    pause: float = 0
    """The mean of the seconds before each value."""


class Writers:
    """
    Runs the jobs of one load after another. All jobs of a load begin together, so that claims are not measured.
    """

    def __init__(self) -> None:
        self._load = Load(0, 0)
        self._start = threading.Barrier(1)
        self._paddings: list[str] = []
        self._ends: SimpleQueue[float] = SimpleQueue()

    def run_job(self, run_step: Callable[[], object]) -> None:
        self._start.wait()
        run_step()  # it returns when all its values are stored
        self._ends.put(time.perf_counter())

    def emit_all(self, emit: Callable[[str], object]) -> None:
        pause = self._load.pause
        for number, padding in enumerate(self._paddings):
            if pause:
                time.sleep(random.uniform(0.5, 1.5) * pause)
            emit(f"{number} {time.time():.6f} {padding}")

    def serve(self, start_job: Callable[[], object]) -> None:
        """Answers a load with the ids of its jobs, and the next line with the seconds that they took."""
        reply("ready")
        for line in sys.stdin:
            self._load = load = Load(*json.loads(line))
            # Random, or PostgreSQL would compress them.
            self._paddings = [random.randbytes(load.padding // 2).hex() for _ in range(load.values)]
            self._start = threading.Barrier(load.jobs + 1)
            ids = [start_job() for _ in range(load.jobs)]
            while self._start.n_waiting < load.jobs:
                time.sleep(0.01)
            reply(ids)
            sys.stdin.readline()
            began = time.perf_counter()
            self._start.wait()
            reply(max(self._ends.get() for _ in ids) - began)


def serve_followers(follow: Callable[[Any], AsyncIterator[str]]) -> None:
    """Follows each id of a line. Answers when all follow, and at their end with the milliseconds that each value took."""

    async def read(id: object, count: int) -> list[float]:
        arrivals = [(time.time(), value) async for value in follow(id)]
        assert [int(value.split()[0]) for _, value in arrivals] == list(range(count)), "not every value came once and in order"
        return [(at - float(value.split()[1])) * 1000 for at, value in arrivals]

    async def read_all(ids: Sequence[object], count: int) -> None:
        reading = asyncio.gather(*(read(id, count) for id in ids))
        await asyncio.wait([reading], timeout=SETTLE)
        reply("following")
        reply([delay for delays in await reading for delay in delays])

    reply("ready")
    with asyncio.Runner() as runner:
        for line in sys.stdin:
            runner.run(read_all(*json.loads(line)))


def reply(answer: object) -> None:
    print(json.dumps(answer), flush=True)
