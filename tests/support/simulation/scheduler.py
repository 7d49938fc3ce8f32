"""
Virtual time, and greenlets in place of threads. The seed decides which one runs next.
"""

from __future__ import annotations

import asyncio
import math
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

from greenlet import GreenletExit, getcurrent, greenlet

WAKEUP_LATENCY = 0.0005
"""The longest that a thread takes to wake up."""


class Trouble(NamedTuple):
    """A time in which a process, or one of its threads, cannot work as usual."""

    kind: str
    began: float
    ends: float
    thread: str | None = None


@dataclass(eq=False)
class Process:
    name: str
    latency: float = 0.0
    """The longest that a message to or from the database takes."""
    is_alive: bool = True
    troubles: list[Trouble] = field(default_factory=list)

    def __repr__(self) -> str:
        return self.name

    def troubles_in(self, began: float, ends: float, threads: tuple[str, ...] | None = None) -> list[Trouble]:
        return [
            one
            for one in self.troubles
            if one.began <= ends and one.ends >= began and (threads is None or one.thread is None or one.thread in threads)
        ]

    def is_healthy(self, since: float, threads: tuple[str, ...] | None = None) -> bool:
        """Whether it is alive, and nothing has held up these threads, or any, since then."""
        return self.is_alive and not self.troubles_in(since, math.inf, threads)

    def troubled_for(self, began: float, ends: float, threads: tuple[str, ...] | None = None) -> float:
        return sum(min(one.ends, ends) - max(one.began, began) for one in self.troubles_in(began, ends, threads))


class Thread(greenlet):
    def __init__(self, process: Process, name: str, function: Callable[[], object], parent: greenlet) -> None:
        super().__init__(function, parent)
        self.process, self.name = process, name
        self.resumes_in: greenlet = self
        """Itself, or a greenlet that SQLAlchemy has started in it."""
        self.wake_at = self.stalled_until = 0.0
        self.condition: Callable[[], object] | None = None
        self.transactions = 0
        """How many it has open."""
        self.holds_locks = False
        self.is_in_autocommit = False
        """Its last statement was."""
        self.resumed_at = 0.0
        self.step_began = 0.0
        """When the step of a service began, or a slot took its job."""

    def __repr__(self) -> str:
        return f"{self.process}/{self.name}"


class Scheduler:
    def __init__(self, random: Random) -> None:
        self.now = 0.0
        self.trace: list[str] = []
        self.after_closing: list[Callable[[], object]] = []
        self._random = random
        self._main = getcurrent()
        self._threads: list[Thread] = []
        self._error: BaseException | None = None
        self.is_closed = False

    @property
    def current(self) -> Thread | None:
        thread = getcurrent()
        while thread is not None and not isinstance(thread, Thread):
            thread = thread.parent
        return thread

    def note(self, text: str) -> None:
        if not self.is_closed:
            self.trace.append(f"{self.now:10.6f} {self.current or ''!s:18} {text}")

    def spawn(self, process: Process, name: str, function: Callable[[], object]) -> Thread:
        thread = Thread(process, name, function, self._main)
        stalls = [one.ends for one in process.troubles if one.kind == "stall" and one.thread in (None, name)]
        thread.stalled_until = max(stalls, default=0.0)
        self._threads = [one for one in self._threads if not one.dead]
        self._threads.append(thread)
        return thread

    def stall(self, process: Process, seconds: float, thread: str | None = None) -> None:
        """Let a thread, or all of a process, not run for a while."""
        process.troubles.append(Trouble("stall", self.now, self.now + seconds, thread))
        for one in self._threads:
            if one.process is process and thread in (None, one.name):
                one.stalled_until = max(one.stalled_until, self.now + seconds)

    def spend(self, seconds: float) -> None:
        """Let time pass without a switch, as a thread has to that holds locks."""
        self.now = max(round(self.now + seconds, 6), self.now)  # rounding must not turn the clock back

    def sleep(self, seconds: float) -> None:
        self._switch(self.now + seconds, None)

    def wait(self, condition: Callable[[], object], until: float = math.inf) -> None:
        """Sleep until the condition is true or the time has come."""
        if not condition():
            self._switch(until, condition)
        self.sleep(self._random.random() * WAKEUP_LATENCY)

    def _switch(self, until: float, condition: Callable[[], object] | None) -> None:
        if self.is_closed:
            raise GreenletExit
        thread = self.current
        assert thread is not None
        if thread.holds_locks:
            self.abort(AssertionError(f"C10 {thread} waits while its transaction holds locks:\n{''.join(traceback.format_stack())}"))
        thread.wake_at, thread.condition = until, condition
        self._leave_thread()
        thread.resumed_at = self.now

    def _leave_thread(self) -> None:
        self.current.resumes_in = getcurrent()
        with _outside_event_loop():
            self._main.switch()

    def abort(self, error: BaseException) -> None:
        """End the run with this error. An exception would not do: workers contain what a handler or a listener raises."""
        if self.current is None:
            raise error
        if self.is_closed:
            raise GreenletExit
        self._error = error
        self._leave_thread()

    def run(self, until: Thread) -> None:
        """Run all threads until this one has ended."""
        while not until.dead:
            self._next().resumes_in.switch()
            if self._error is not None:
                raise self._error

    def _next(self) -> Thread:
        now, soonest, ready = self.now, math.inf, []
        for thread in self._threads:
            if thread.dead or not thread.process.is_alive:
                continue
            if thread.stalled_until > now:
                due = thread.stalled_until
            else:
                due = now if thread.wake_at <= now or (thread.condition is not None and thread.condition()) else thread.wake_at
            if due < soonest:
                soonest, ready = due, [thread]
            elif due == soonest:
                ready.append(thread)
        assert soonest < math.inf, "all threads wait for each other"
        if soonest == now:
            return self._random.choice(ready)
        self.now = max(math.ceil(soonest * 1e6) / 1e6, soonest)
        return ready[0] if len(ready) == 1 and ready[0].wake_at <= self.now else self._next()

    def close(self) -> None:
        """Unwind all threads, so that they give their connections back."""
        self.is_closed = True
        for thread in self._threads:
            if not thread.dead:
                thread.resumes_in.throw()
        for function in self.after_closing:
            function()


@contextmanager
def _outside_event_loop() -> Iterator[None]:
    """asyncio keeps the running loop and task for each real thread, so other simulated ones would see them."""
    loop = asyncio._get_running_loop()
    task = loop and asyncio.current_task()
    if task is not None:
        asyncio._leave_task(loop, task)
    asyncio._set_running_loop(None)
    try:
        yield
    finally:
        asyncio._set_running_loop(loop)
        if task is not None:
            asyncio._enter_task(loop, task)


class VirtualLock:
    """For a lock that is held across a transaction. A real one would block all simulated threads, also the one that holds it."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._is_held = False

    def acquire(self, blocking: bool = True) -> bool:
        while self._is_held:
            if not blocking:
                return False
            self._scheduler.wait(lambda: not self._is_held)
        self._is_held = True
        return True

    def release(self, *error: object) -> None:
        self._is_held = False

    __enter__, __exit__ = acquire, release
