"""
A clock that the test moves, for what cannot be stepped: worker processes, and the thread that enforces timeouts.
"""

from __future__ import annotations

import os
import pkgutil
import time
from functools import partial
from pathlib import Path
from types import SimpleNamespace

VARIABLE = "SKIPPING_CLOCK"


class SkippingClock:
    """Real time plus the seconds that the test has skipped. These are in a file, which other processes can read."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self.environment = {VARIABLE: str(file)}
        """For a process that calls `follow_skips`."""

    def __call__(self) -> float:
        return time.monotonic() + self.skipped()

    def skip(self, seconds: float) -> None:
        """Sleeping threads notice it when they wake. The database keeps its own clock."""
        # It may be read at any moment, and Windows cannot replace a file that is open.
        with self._file.open("a") as file:
            file.write(f"{seconds}\n")

    def as_time_module(self) -> SimpleNamespace:
        return SimpleNamespace(**vars(time) | {"monotonic": self})

    def skipped(self) -> float:
        text = self._file.read_text() if self._file.exists() else ""
        complete_lines = text.split("\n")[:-1]
        return sum(map(float, complete_lines))


def follow_skips() -> None:
    """Let the workers of this process use the test's clock, if it has passed one."""
    if VARIABLE in os.environ:
        clock = SkippingClock(Path(os.environ[VARIABLE]))
        supervisor = pkgutil.resolve_name("sqlqueue._worker.supervisor")
        supervisor.time = clock.as_time_module()
        own_clock = supervisor.Environment().clock  # kept, so that a test still notices if it is the wrong one
        supervisor.Environment = partial(supervisor.Environment, clock=lambda: own_clock() + clock.skipped())
