"""
A worker process: the real services, stepped as the supervisor's threads step them.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING

import sqlqueue
from tests.support.internals import Environment, services_for
from tests.support.internals import shutdown_policy as shutdown
from tests.support.simulation import audits
from tests.support.simulation.history import TWO_SECONDS, WEIGHTS, Job, Run
from tests.support.simulation.scheduler import Process, Thread, VirtualLock
from tests.support.simulation.wakeups import VirtualWakeup

if TYPE_CHECKING:
    from tests.support.simulation.world import World

THREADS = ("claim", "settle", "renew", "steer", "heartbeat", "maintain", "schedule", "slot1")
LAST_TRY = 1.0
LONGEST_GRACE = 30.0
NOTIFIED_POLL = 3.0
"""The manual's longest interval between the polls of a worker that pushes wake."""


class Crash(Exception):
    """A bug in one of a worker's threads."""


class Worker(Process):
    def __init__(self, world: World, name: str, latency: float, *, queues: tuple[str, ...], concurrency: int, notify: bool) -> None:
        super().__init__(name, latency)
        self.lease, self.queues, self.concurrency, self.notify = world.lease, queues, concurrency, notify
        self.started_at = self.stopping_since = self.last_try_at = self.ended_at = math.inf
        self.idle_since = self.last_end = 0.0
        """Since when it has had a free slot and started nothing, and when a handler last ended."""
        self.overtaken: dict[Job, float] = {}
        """The jobs that all its starts have overtaken, each since when."""
        self.weights = WEIGHTS if "weighted_queues" in world.workloads and len(queues) > 1 else {}
        self.starts: list[tuple[float, Job]] = []
        self.was_killed = self.has_handed_back = self.has_crashed = False
        self.application = world.new_application()
        if world.schedule:
            self.application.schedule(world.schedule)
        self._world, self._scheduler = world, world.scheduler
        self._random = Random(world.random.random())
        self._offset = self._random.uniform(1_000, 1_000_000)  # monotonic clocks have no common origin
        self._crash_in: str | None = None
        self._second_signal: str | None = None
        self._signal = self._is_closing = False
        self._periodic: list[Thread] = []
        queue = self.application.queue
        worker = sqlqueue.Worker(queue, self.weights or queues or None, concurrency=concurrency, lease=self.lease, notify=notify)
        worker.name = name
        environment = Environment(self._clock, self._jitter, partial(VirtualWakeup, self._scheduler), partial(VirtualLock, self._scheduler))
        self._services = services_for(worker, environment)
        self.claim_wakeup = self._services.claimer.wakeup
        self._scheduler.note(f"{name} starts: {queues=} {concurrency=} {notify=}")
        self._spawn("main", self._supervise)

    # --- what checks may know

    @property
    def is_serving(self) -> bool:
        return self.is_alive and self.started_at < self.stopping_since == math.inf

    @property
    def has_had_trouble(self) -> bool:
        return self.was_killed or self.has_crashed or bool(self.troubles)

    @property
    def grace_ends(self) -> float:
        """Until when it may leave expired leases alone. After trouble, its grace begins with its next poll."""
        ends = [self.started_at + min(2 * self.lease, LONGEST_GRACE)]
        for trouble in self.troubles:
            began = min(one.began for one in self.troubles_in(trouble.began - NOTIFIED_POLL, trouble.ends))
            answered = trouble.ends + NOTIFIED_POLL
            ends.append(answered + min(2 * max(self.lease, answered - began), LONGEST_GRACE))
        return max(ends)

    def runs(self) -> list[Run]:
        return [run for run in self._world.history.running if run.lease.worker is self]

    def serves(self, job: Job) -> bool:
        return not self.queues or job.queue in self.queues

    def precedence(self, job: Job) -> tuple[int, int]:
        return self.queues.index(job.queue) if self.queues else 0, -job.priority

    def is_woken_by(self, job: Job) -> bool:
        """Whether its push wakes this worker when it is idle."""
        return self.notify and (job.pushed_in is self or self._world.notifications.are_sent)

    def patience(self, job: Job) -> float:
        """Seconds for which a job may wait while this worker has a free slot. Nothing announces that a delay or a lease is over."""
        is_unannounced = job.is_abandoned or job.ready_since > job.changed_at or (job.lease and job.lease.until < self._scheduler.now)
        return NOTIFIED_POLL + audits.AT_ONCE if is_unannounced and self.notify and self._world.notifications.are_sent else TWO_SECONDS

    # --- what may happen to it

    def stop(self) -> None:
        if self.is_alive and self.stopping_since == math.inf:
            self._scheduler.note(f"{self} is asked to stop")
            self._signal = True

    def hand_back(self) -> None:
        self._second_signal = "second signal"

    def crash(self, thread: str) -> None:
        self._crash_in = thread

    def kill(self) -> None:
        if self.is_alive:
            self._scheduler.note(f"{self} is killed")
            self._world.history.reached["death"] += 1
            self.was_killed = True
            self._end()
        if self._scheduler.current.process is self:
            self._scheduler.sleep(math.inf)

    def _end(self) -> None:
        history = self._world.history
        self.is_alive, self.ended_at = False, self._scheduler.now
        history.running[:] = [run for run in history.running if run.lease.worker is not self]

    # --- its threads

    def _clock(self) -> float:
        """A thread may lose the GIL right after it has read the clock, unless it is in a transaction."""
        now, thread, world = self._scheduler.now + self._offset, self._scheduler.current, self._world
        if world.preemption and thread is not None and thread.process is self and not thread.transactions and self._random.random() < 0.05:
            self._scheduler.sleep(self._random.random() * world.preemption)
        return now

    def _jitter(self) -> float:
        return self._random.random()

    def _spawn(self, name: str, function: Callable[[], object]) -> Thread:
        def work() -> None:
            try:
                function()
            except Crash:
                self._scheduler.note("crashes")
                self._world.history.reached["crash"] += 1
                self.has_crashed = True
            except AssertionError:
                raise
            except Exception as error:
                raise AssertionError(f"W5 {self._scheduler.current} has ended with {error!r}") from error

        return self._scheduler.spawn(self, name, work)

    def _step_while(self, condition: Callable[[], bool], step: Callable[[float], float], sleep: Callable[[float], object]) -> None:
        scheduler, thread = self._scheduler, self._scheduler.current
        while condition():
            if self._crash_in == thread.name:
                self._crash_in = None
                raise Crash
            thread.step_began = scheduler.now
            pause = step(self._clock()) - self._offset - scheduler.now
            if pause > 0 and condition():
                sleep(pause)
            else:
                scheduler.sleep(self._random.uniform(0.00001, 0.0001))

    def _repeat(self, step: Callable[[float], float], then: Callable[[], object] = lambda: None) -> None:
        def sleep(seconds: float) -> None:
            self._scheduler.wait(lambda: self._is_closing, self._scheduler.now + seconds)

        self._step_while(lambda: not self._is_closing, step, sleep)
        then()

    def _claim(self) -> None:
        services = self._services
        if services.start():
            services.register()
            with services.claiming():
                self._periodic += [
                    self._spawn("steer", partial(self._repeat, services.steering.step)),
                    self._spawn("heartbeat", partial(self._repeat, services.heartbeat.step, services.deregister)),
                    self._spawn("maintain", partial(self._repeat, services.maintenance.step)),
                    self._spawn("schedule", partial(self._repeat, services.scheduling.step, services.withdraw_schedules)),
                ]
                self.started_at = self._scheduler.now
                self._step_while(lambda: services.is_claiming, services.claimer.step, services.claimer.sleep)

    def _settle(self) -> None:
        settler = self._services.settler
        self._step_while(lambda: not (settler.is_closed or self._is_closing), settler.step, settler.wakeup.wait)

    def _serve_slot(self) -> None:
        scheduler, slots = self._scheduler, self._services.slots
        taken = None

        def take() -> object:
            nonlocal taken
            return (taken := taken or slots.take())

        while True:
            scheduler.wait(take)
            waiting, taken, scheduler.current.step_began = taken, None, scheduler.now
            slots.run(waiting)

    def _supervise(self) -> None:
        services, scheduler = self._services, self._scheduler
        claiming, settling = self._spawn("claim", self._claim), self._spawn("settle", self._settle)
        self._periodic.append(self._spawn("renew", partial(self._repeat, services.renewer.step)))
        for number in range(self.concurrency):
            self._spawn(f"slot{number + 1}", self._serve_slot)
        aborted_because = None
        while True:
            situation = shutdown.Situation(
                not claiming.dead, len(services.in_flight), self.stopping_since, aborted_because, self.has_crashed
            )
            if not isinstance(action := shutdown.decide(scheduler.now, situation, lease=self.lease, timeout=None), shutdown.KeepRunning):
                break
            scheduler.wait(lambda: self._signal or self.has_crashed, scheduler.now + action.seconds)
            if self._signal:
                self._signal, self.stopping_since = False, min(self.stopping_since, scheduler.now)
                self._world.history.reached["stop with jobs"] += bool(services.in_flight)
                services.stop("SIGTERM")
            aborted_because = self._second_signal if self.stopping_since < math.inf else None
            services.renewer.expire_unconfirmed(self._clock())
        if isinstance(action, shutdown.HandBack):
            self.has_handed_back = True
            self._world.history.reached["handed back"] += len(self.runs())
            services.hand_back(action.why, services.in_flight.running())
        self._close(claiming, settling)
        scheduler.note("exits")
        audits.check_exit(self._world, self)
        self._end()

    def _close(self, claiming: Thread, settling: Thread) -> None:
        services, scheduler = self._services, self._scheduler
        until = scheduler.now + shutdown.STAGE_TIMEOUT

        def join(thread: Thread, until: float) -> None:
            scheduler.wait(lambda: thread.dead, until)

        self.stopping_since = min(self.stopping_since, scheduler.now)
        services.stop(None)
        services.settler.close()
        join(settling, until)
        self._is_closing = True
        join(settling, scheduler.now + LAST_TRY)
        join(claiming, until)
        self.last_try_at = scheduler.now
        if settling.dead:
            join(self._spawn("settle", services.settler.settle_rest), max(until, scheduler.now + LAST_TRY))
        services.host.close()
        for thread in self._periodic:
            join(thread, until)
