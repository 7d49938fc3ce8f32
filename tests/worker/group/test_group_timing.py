"""
When the supervisor of `--processes` kills and replaces its workers. The processes are stand-ins, and the clock is the test's.
"""

from __future__ import annotations

import math
import re
from collections import deque
from types import SimpleNamespace

import pytest

from sqlqueue import Queue, Worker
from tests.support.internals import group_member, group_messages, process_group, settings_of

LEASE = 10


class Process:
    """Sends a heartbeat on each poll, and exits when it is told to, unless it hangs."""

    pid = 1

    def __init__(self, clock, *, crashes_after=math.inf, hangs=False):
        self.channel, self._clock, self._hangs = self, clock, hangs
        self._exits_at, self._code = clock.now + crashes_after, 1
        self._messages = deque()

    def beat(self):
        self._messages.append(group_messages.Heartbeat(True, []))

    def send(self, message):
        if not self._hangs:
            self._exits_at, self._code = self._clock.now, 0

    def receive(self, timeout):
        return self._messages.popleft() if self._messages else None

    def wait(self):
        return self._code if self._clock.now >= self._exits_at else None

    def close(self):
        return self._code

    def fileno(self):
        return 0

    def stacks(self):
        return ""


@pytest.fixture
def supervise(monkeypatch):
    def supervise(plans, *, max_time, suspended_at=math.inf):
        """Each plan describes the next process. Returns the exit code, and the seconds that have passed."""
        clock, processes, plans = SimpleNamespace(now=0.0), [], iter(plans)
        clock.monotonic = lambda: clock.now

        def start(target, title):
            processes.append(Process(clock, **next(plans, {})))
            return processes[-1]

        def wait(files, timeout):
            assert clock.now < 1000, "the group never ends"
            if clock.now <= suspended_at < clock.now + timeout:
                clock.now += 2 * LEASE
            else:
                clock.now += timeout
                processes[-1].beat()

        for name, replacement in (("time", clock), ("wait", wait), ("ChildProcess", start)):
            monkeypatch.setattr(process_group, name, replacement)
        monkeypatch.setattr(group_member, "time", clock)
        settings = settings_of(Worker(Queue(), lease=LEASE, max_time=max_time, shutdown_timeout=1))
        return process_group.Group(settings, 1, (), print, print, reloads=False).run(), clock.now

    return supervise


def test_a_worker_that_was_suspended_along_with_its_supervisor_is_not_killed(supervise, caplog):
    supervise([], max_time=60, suspended_at=5)
    assert "frozen" not in caplog.text


def test_the_backoff_starts_over_after_a_worker_has_lived_for_a_minute(supervise, caplog):
    supervise([{"crashes_after": seconds} for seconds in (1, 1, 59, 61)], max_time=140)
    assert re.findall(r"starting another in ([\d.]+) s", caplog.text) == ["0.5", "1", "2", "0.5"]


def test_a_worker_that_does_not_exit_is_killed_20_seconds_after_its_shutdown_timeout(supervise, caplog):
    assert supervise([{"hangs": True}], max_time=5) == (1, pytest.approx(5 + 1 + 20, abs=0.5))
    assert "has not exited in time" in caplog.text
