"""
One run: a seed chooses workers, workloads, operators and faults. They go on for some seconds, and then all jobs have to end.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Collection
from contextlib import ExitStack
from functools import partial
from itertools import count
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from sqlqueue import Fixed
from tests.support.internals import (
    database_of,
    journal,
    old_snapshots,
    relay_backpressure,
    relay_sender,
    retry_or_fail,
    shorten_lock_waits,
    transactions,
)
from tests.support.simulation import audits, commits, keys, locks, tasks
from tests.support.simulation.application import Application
from tests.support.simulation.faults import FAULTS
from tests.support.simulation.history import BACKOFF, FAIR_KEYS, QUEUES, UNKNOWN, History
from tests.support.simulation.network import Network
from tests.support.simulation.operators import OPERATORS
from tests.support.simulation.scheduler import Process, Scheduler, Thread, VirtualLock
from tests.support.simulation.tables import Tables
from tests.support.simulation.wakeups import Notifications
from tests.support.simulation.workers import Worker
from tests.support.simulation.workloads import WORKLOADS

TAIL = 100
"""How many lines of its trace a failed simulation shows."""

SECONDS = 6.0
"""For which work is pushed, and faults strike."""
AUDIT_EVERY = 0.1
MAX_QUEUED = 150
"""Producers wait while there are more jobs."""
PATIENCE = 300.0
DEPLOY = 303.0
"""The free retries of a job with an unknown name take this long."""
OLD_SNAPSHOT_SEEDS = range(2000, 3000)
"""And every other one of the new seeds. It matters on PostgreSQL only."""
LOCKED_KEY_SEEDS = range(3000, 4000)
"""And every eighth of the new seeds. SQLite has no row locks."""
TASK_SEEDS = range(4000, 5000)
"""And a third of the new seeds."""


def first_of(names: Collection[str], seed: int) -> str | None:
    """The workload, operator or fault that a seed is sure to have."""
    return [*names, None][seed % (len(names) + 1)]


class World:
    application_class = Application
    keeps_leases = False
    """All workers share each outage, so a lease counts for as long as its worker lives."""

    def __init__(self, tables: Tables, seed: int) -> None:
        self.tables = tables
        self.replay = f"seed {seed}"
        """How to run this world again. The fixture `simulate` knows the whole command."""
        self._has_old_snapshot = seed in OLD_SNAPSHOT_SEEDS or (seed >= 2**16 and seed % 2 == 1)
        self.has_only_url = tables.dialect.name == "postgresql" and seed % 4 < 2
        """Then handlers use the queue's own engine, which passes connections from job to job."""
        self.random = random = Random(seed)
        self.scheduler = Scheduler(Random(random.random()))
        self.history = History()
        self.workers: list[Worker] = []
        self._choose_traffic(seed)
        self.keys = keys.Keys() if keys.USERS & {*self.workloads, *self.operators, *self.faults} else None
        self.applications: list[Application] = []
        # A long lease is for outages that it has to survive. After a death it would only make the run long.
        is_long = {"cut_off", "stall"} & {*self.faults} and not {"kill", "crash"} & {*self.faults}
        self.lease = random.choice((3, 6, 60) if is_long else (3, 3, 6))
        self.schedule = random.choice((None, None, 1, 2))
        self.has_listeners = random.random() < 0.5 or "lose_answer" in self.faults  # only events show how a worker has judged that
        self.preemption = random.choice((0, 0.001))
        """The longest that a thread loses the GIL."""
        self.next_permit = 0.0
        """Of the rate limit that all workers share."""
        self._size = random.choice((2, 2, 3))
        self._latency = random.choice((0.001, 0.004, 0.02))
        statement_time = random.choice((0.0001, 0.0001, 0.0005, 0.0025))
        self.slack = self._latency + 20 * statement_time + 0.002
        """How much later than a worker the database may read its clock."""
        self.notifications = Notifications(self.scheduler, tables.dialect.name)
        self.network = Network(self.scheduler, Random(random.random()), statement_time, self._committed, self.notifications.publish)
        self._shop = Process("shop", self._latency)
        self._threads: list[Thread] = []
        self._numbers = count(1)
        self._is_over = False
        self.scheduler.note(f"{self.workloads} {self.operators} {self.faults} lease={self.lease} latency={self._latency}/{statement_time}")

    def _choose_traffic(self, seed: int) -> None:
        """The workloads, operators and faults."""
        random = self.random

        def some(names: Collection[str], *more: int) -> list[str]:
            """A few, which then meet often (swarm testing). Consecutive seeds go through all, and through none."""
            first = first_of(names, seed)
            return [] if first is None else [first, *random.sample(list(names), random.choice(more))]

        self.workloads = some(WORKLOADS, 1, 2, 3) or list(WORKLOADS)
        if "tenants" in self.workloads:
            self.history.fair_keys = partial(Random(seed).choice, FAIR_KEYS)
        self.operators, self.faults = some(OPERATORS, 0, 0, 1, 2), some(FAULTS, 0, 0, 1, 2)
        if seed in TASK_SEEDS or (seed >= 2**16 and seed % 3 == 0):
            self.workloads = ["tasks", "tasks", "tasks", "going back", *self.workloads[:2]]
            self.operators, self.faults = ["cancel", *self.operators], [("lose_answer", "kill")[seed % 2], *self.faults]
        self._locks_keys = self.tables.dialect.name != "sqlite" and (seed in LOCKED_KEY_SEEDS or (seed >= 2**16 and seed % 8 == 0))
        if self._locks_keys:  # without operators, who would get lock timeouts
            self.workloads = [("ordered", "limited")[seed // 8 % 2], "ordered", "limited", *self.workloads]
            self.operators, self.faults = [], [name for name in self.faults if name != "slow_claim"]

    def run(self) -> None:
        """
        Raises:
            AssertionError: a promise is broken. The message begins with its code.
        """
        self.tables.reset()
        with ExitStack() as self._stack:
            self._replace_real_waits(self._stack.enter_context(pytest.MonkeyPatch.context()))
            self._stack.callback(self.notifications.close)
            self._stack.enter_context(_LogInTrace(self.scheduler))
            self.application = self.new_application()
            try:
                self.scheduler.spawn(Process("auditor"), "audit", self._audit)
                self.scheduler.run(self.scheduler.spawn(Process("director"), "main", self._direct))
            finally:
                self.scheduler.close()

    def _replace_real_waits(self, patch: pytest.MonkeyPatch) -> None:
        """What a worker's `Environment` does not cover: the pause before a transaction is repeated, relays, jitter, listening."""
        patch.setattr(transactions, "time", SimpleNamespace(monotonic=lambda: self.scheduler.now, sleep=self.scheduler.sleep))
        patch.setattr("sqlqueue._tasks.handing_back.time", transactions.time)
        for module in (relay_sender, relay_backpressure):
            patch.setattr(module, "time", SimpleNamespace(monotonic=lambda: self.scheduler.now))
        # A virtual stall inside a transaction can last for many real seconds, which must not count as a silent network.
        patch.setattr("sqlqueue._database.connections.silent_network.TICK", 3600)
        patch.setattr("sqlqueue._database.dialects.mysql.SILENCE", 600)
        for limit in ("PING_AFTER_IDLE", "KEPT_FOR_READS"):
            patch.setattr(f"sqlqueue._database.patches.connection_reuse.{limit}", 3600)  # real seconds
        patch.setattr("sqlqueue._database.patches.pools.MAX_SHARE_WAIT", 0)  # the thread that has the connection cannot run meanwhile
        if self._locks_keys:
            shorten_lock_waits(patch)
            patch.setattr("sqlqueue._features.waiting.locked_keys.threading", SimpleNamespace(Lock=partial(VirtualLock, self.scheduler)))
        patch.setattr(relay_backpressure, "MAX_WAIT", 0)
        patch.setattr(
            retry_or_fail, "CONFLICT_BACKOFF", partial(retry_or_fail.CONFLICT_BACKOFF, random=Random(self.random.random()).random)
        )
        patch.setattr(retry_or_fail, "RESOURCE_BACKOFF", Fixed(BACKOFF))
        patch.setattr("random.random", Random(self.random.random()).random)
        patch.setattr("sqlqueue.middleware.rate_limit.changing_rates.data", set())  # those of other tests would change what a seed does
        patch.setattr(old_snapshots, "BUSY_USES", 1)
        patch.setattr(type(database_of(self.tables.dialect)), "oldest_snapshot", lambda *arguments: self._oldest_snapshot())
        if self.notifications.are_sent:
            kind = type(database_of(self.tables.dialect))
            listen = kind.listen
            patch.setattr(kind, "listen", lambda *arguments: self.notifications.listen(listen, *arguments))

    def _oldest_snapshot(self) -> tuple[int, int]:
        """Only pretended: what matters is that workers move keys into the journal, and out of it while jobs still run."""
        following = int((self.scheduler.now + 1) * 1e6)
        return 0 if self._has_old_snapshot and self.scheduler.now < 1.5 * SECONDS else following, following

    def new_application(self) -> Application:
        self._stack.callback((application := self.application_class(self)).close)
        self.applications.append(application)
        return application

    def check(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a check from inside a worker, which would contain its error."""
        try:
            return function(self, *arguments)
        except Exception as error:
            self.scheduler.abort(error)

    def start(self, name: str, function: Callable[[], object]) -> None:
        """Let a producer or an operator act."""
        self._threads.append(self.scheduler.spawn(self._shop, name, function))

    @property
    def is_opening(self) -> bool:
        """Whether nothing has been planned yet. The first push leaves less to chance, so that a few seeds meet every situation."""
        return all(job.handler == "tick" for job in self.history.jobs.values())

    def serving(self) -> list[Worker]:
        return [worker for worker in self.workers if worker.is_serving]

    def has_been_served(self, since: float) -> bool:
        """Whether one worker has been at work since then, without trouble."""
        return any(worker.started_at < since and worker.is_healthy(since) for worker in self.serving())

    def _committed(self) -> None:
        self.check(commits.check_commit)

    def _audit(self) -> None:
        for number in count(1):
            self.scheduler.sleep(AUDIT_EVERY)
            audits.audit(self)
            if self._has_old_snapshot:
                for situation, table in (("order key in the journal", "turns"), ("limit in the journal", "keys")):
                    self.history.reached[situation] += any(row.job_id == journal.FORWARDED for row in self.tables.all_of(table))
            if number % 10 == 0 and self.scheduler.now < 2 * SECONDS:
                audits.check_batches(self)
            if number % 5 == 0 and self.keys is not None:
                keys.check_no_plain_text(self)

    def _direct(self) -> None:
        scheduler, random = self.scheduler, self.random
        for place in range(self._size):
            self.scheduler.spawn(Process("systemd"), f"unit{place}", partial(self._keep_running, place))
        self.start("producer", partial(self._repeat, 1.0, self._produce))
        if self.operators:
            self.start("operator", partial(self._repeat, 1.2, self._operate))
        if self.faults:
            self.start("chaos", partial(self._repeat, 1.2, self._strike))
        if self._locks_keys:
            self.start("locker", partial(self._repeat, 0.3, partial(locks.lock_keys, self)))
        scheduler.sleep(SECONDS)
        scheduler.wait(lambda: all(thread.dead for thread in self._threads))
        self.network.traps.clear()
        self._await("all jobs end", self._is_quiet)
        self._is_over = True
        for worker in self.workers:
            scheduler.sleep(random.uniform(0, 0.1))
            worker.stop()
        self._await("all workers exit", lambda: not any(worker.is_alive for worker in self.workers))
        self._check_end()

    def _check_end(self) -> None:
        audits.check_end(self)

    def _await(self, what: str, condition: Callable[[], bool]) -> None:
        while not condition():
            patience = PATIENCE + DEPLOY * any(job.handler == UNKNOWN for job in self.history.jobs.values())
            assert self.scheduler.now < patience, f"I1 I4 it takes too long until {what}: {list(self.history.queued.values())}"
            self.scheduler.sleep(AUDIT_EVERY)

    def _is_quiet(self) -> bool:
        history, now = self.history, self.scheduler.now
        is_over = all(job.handler == "tick" for job in history.queued.values()) and all(thread.dead for thread in self._threads)
        is_over = is_over and all(worker.is_healthy(now) for worker in self.workers if worker.is_alive) and not history.running
        is_over = is_over and not any(self.tables.all_of(table) for table in ("batch_changes", "turns", "jobs"))
        return is_over and all(audits.has_retention(row.key) for row in self.tables.all_of("keys"))

    def _keep_running(self, place: int) -> None:
        """The first worker serves all queues."""
        random, scheduler = self.random, self.scheduler
        queues = random.choice(((), QUEUES) if place == 0 else ((), (), QUEUES, QUEUES[:1], QUEUES[1:]))
        if "weighted_queues" in self.workloads:
            queues = queues or QUEUES
        concurrency, notify = random.choice((1, 2, 2, 3, 4)), random.random() < 0.85
        scheduler.sleep(random.choice((0, 0, 0, random.uniform(0, SECONDS / 2))) if place else 0)
        while not self._is_over:
            worker = Worker(self, f"w{next(self._numbers)}", self._latency, queues=queues, concurrency=concurrency, notify=notify)
            self.workers.append(worker)
            scheduler.wait(lambda worker=worker: not worker.is_alive)
            scheduler.sleep(random.uniform(0.1, 2))

    def _repeat(self, mean: float, action: Callable[[], object]) -> None:
        while self.scheduler.now < SECONDS:
            action()
            self.scheduler.sleep(min(self.random.expovariate(1 / mean), 3 * mean))

    def _produce(self) -> None:
        if len(self.history.queued) < MAX_QUEUED:
            self._act(
                {**WORKLOADS, "tasks": tasks.tasks, "going back": tasks.going_back},
                self.workloads[:1] if self.is_opening else self.workloads,
            )

    def _operate(self) -> None:
        self._act(OPERATORS, self.operators)

    def _act(self, known: dict[str, Callable[..., None]], names: list[str], *arguments: object) -> None:
        name = self.random.choice(names)
        self.start(name, partial(known[name], self, *arguments))

    def _strike(self) -> None:
        if workers := [worker for worker in self.workers if worker.is_alive and worker.started_at < math.inf]:
            self._act(FAULTS, self.faults, self.random.choice(workers))


class _LogInTrace(logging.Handler):
    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(logging.WARNING)
        self._scheduler = scheduler
        self._logger = logging.getLogger("sqlqueue")

    def emit(self, record: logging.LogRecord) -> None:
        if record.name == "sqlqueue" or "job_id" not in vars(record):
            self._scheduler.note(f"logs: {record.getMessage()}")

    def __enter__(self) -> None:
        self._logger.addHandler(self)
        self._propagates, self._logger.propagate = self._logger.propagate, False

    def __exit__(self, *_: object) -> None:
        self._logger.removeHandler(self)
        self._logger.propagate = self._propagates
