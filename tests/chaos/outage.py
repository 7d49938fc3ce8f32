"""
An outage of two leases that all workers share: `python -m tests.chaos.harness --outage --database postgresql,mysql,mariadb`.
"""

from __future__ import annotations

import fcntl
import math
import shutil
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack, closing
from itertools import product
from pathlib import Path

from tests.chaos.network import POLLING, PROCESSES, WARM_UP, preload, print_verdict, private_servers
from tests.chaos.outage_checker import KILLED, KINDS, RECOVERY, Evidence, check_coverage, judge, summary
from tests.chaos.outage_jobs import Role, work
from tests.chaos.outage_load import Load
from tests.support.network import Network

WAYS = {  # how an outage begins, and how it ends
    "closed": (Network.refuse, Network.heal),
    "dropped": (lambda network: network.cut("both"), Network.heal),
    "stalled": (lambda network: network.cut("swallow"), Network.heal),
    "replaced": (lambda network: network.cut("half-open"), lambda network: network.cut("half-open", new_connections=False)),
}
ENDINGS = ("within-lease", "beyond-lease", "after-return", "after-recovery")
SHORT_KINDS = ("short-ordered", "short-limited")
SHORT_BACKLOG = 30
SPARE_SLOTS = 10
RUNS_AT_ONCE = 4
AIMING = 30.0
"""Seconds for which an outage waits for a series."""
START_GRACE = 30.0
"""A new worker takes no expired job for two leases, or at most so many seconds. That would hide an outage that it fails to notice."""

PREPARING = threading.Lock()
"""One run at a time: workers that are short of CPU form no series, and may miss a renewal before the outage."""


class Run:
    """One outage on one database. All workers connect through the same proxy."""

    def __init__(self, database, way, lease, folder):
        self.name = f"{database.name}, {way}"
        self.folder = folder
        self.stopped = threading.Event()
        self._url = database.url
        self._begin, self._end = WAYS[way]
        self._evidence = Evidence(lease)
        self._workers = {}
        self._moments = {}
        self._stack = ExitStack()

    def run(self):
        """Return the evidence."""
        self.folder.mkdir()
        with self._stack as stack:
            for moment in (*ENDINGS, "return"):
                self._moments[moment] = stack.enter_context((self.folder / f"{moment}.moment").open("w"))
                fcntl.flock(self._moments[moment], fcntl.LOCK_EX)
            with PREPARING:
                self._load = stack.enter_context(closing(Load(self._url, self.folder)))
                self._network = stack.enter_context(Network(self._url))
                self._start_workers()
            self._sleep(min(2 * self._evidence.lease, START_GRACE) + 2)
            with PREPARING:
                self._stall_in_a_series()
            self._interrupt()
            self._recover()
            self._evidence.missing_workers = sorted(self._workers.keys() - self._live_workers() - {KILLED})
            self._evidence.jobs = self._load.collect()
        return self._evidence

    def _start_workers(self):
        """One after another, so that each gets its own jobs although they serve the same queue."""
        self._start_with_jobs(KILLED, KINDS, ENDINGS[:1])
        self._start_with_jobs("full", [kind for kind in KINDS if kind != "watchful"], ENDINGS[2:])  # that one would free its slot
        self._start_with_jobs("busy", KINDS, ENDINGS, SPARE_SLOTS)
        self._start("idle", SPARE_SLOTS, queues="default")
        self._start("spare", SPARE_SLOTS)
        self._start("late", SPARE_SLOTS, starts_at="return")
        for job in [job for job in self._load.jobs.values() if job.key]:
            self._load.push(job.kind, key=job.key, count=2)
        assert self._wait_until(lambda: {"idle", "spare"} <= self._live_workers(), WARM_UP), "the workers have not started"

    def _start_with_jobs(self, name, kinds, endings, spare_slots=0):
        for kind, ending in product(kinds, endings):
            self._load.push(kind, ending, f"{kind}/{name}/{ending}" if kind in ("ordered", "limited") else None)
        self._start(name, len(kinds) * len(endings) + spare_slots)

        def are_running():
            return all(job.count("long step begins" if job.kind == "steps" else "start") for job in self._load.jobs.values())

        assert self._wait_until(are_running, WARM_UP, pause=0.1), f"the jobs of {name} have not started"
        assert sum(job.notes[0].worker == name for job in self._load.jobs.values()) == len(kinds) * len(endings), "a worker is not full"

    def _stall_in_a_series(self):
        """A series lasts only a moment. So hold the proxy, look again, and let it go on if the series has ended."""
        load = self._load

        def has_stalled():
            if load.leased("short-ordered") > 1:
                self._network.cut("swallow")
                self._sleep(0.1)  # for the statements that the server has already
                load.watch()
                self._evidence.series = load.leased("short-ordered")
                if self._evidence.series > 1:
                    return True
                self._network.heal()
            for kind in SHORT_KINDS:
                if sum(row.name == kind for row in load.rows) < SHORT_BACKLOG:
                    load.push(kind, key=kind, queue="short", count=SHORT_BACKLOG)
            return False

        self._wait_until(has_stalled, AIMING, pause=0.05)

    def _interrupt(self):
        evidence = self._evidence
        self._begin(self._network)
        evidence.began = time.time()
        self._sleep(evidence.lease * 0.25)
        self._kill(KILLED)
        evidence.killed = time.time()
        self._reach("within-lease")
        self._sleep(evidence.lease * 1.25)
        self._reach("beyond-lease")
        self._sleep(evidence.lease * 0.5)
        evidence.returned = time.time()
        self._end(self._network)
        self._reach("return")

    def _recover(self):
        """Some jobs run on until the killed worker's have been taken. By then only a renewal can protect them."""
        evidence = self._evidence
        orphans = [job for job in self._load.jobs.values() if job.was_killed]
        self._sleep(2)
        self._reach("after-return")
        self._wait_until(lambda: max(map(evidence.recovery, orphans)) < math.inf, evidence.lease + RECOVERY)
        self._sleep(3)
        self._reach("after-recovery")
        self._wait_until(lambda: not self._load.rows, evidence.lease + RECOVERY)

    def _reach(self, moment):
        fcntl.flock(self._moments[moment], fcntl.LOCK_UN)

    def _sleep(self, seconds):
        if self.stopped.wait(seconds):
            raise InterruptedError

    def _wait_until(self, condition, seconds, pause=0.5):
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            self._sleep(pause)
            self._load.watch()
            if condition():
                return True
        return False

    def _start(self, name, slots, **options):
        role = Role(name, self._network.url, str(self.folder), self._evidence.lease, slots, **options)
        with POLLING:
            self._workers[name] = PROCESSES.Process(target=work, args=(role,), daemon=True)
            self._workers[name].start()
        self._stack.callback(self._kill, name)

    def _kill(self, name):
        with POLLING:
            self._workers[name].kill()
            self._workers[name].join()

    def _live_workers(self):
        registered = {worker.name for worker in self._load.queue.workers()}
        with POLLING:
            return {name for name in registered if self._workers[name].is_alive()}


def rage_with_outages(databases, ways, lease, seed):
    """Without ways, the seed gives each database one. 1 when a promise was broken."""
    preload(__name__)
    in_turns = [(name, list(WAYS)[(seed + number) % len(WAYS)]) for number, name in enumerate(databases)]
    cases = [(name, way) for way in ways for name in databases] or in_turns
    verdicts = []
    with private_servers(databases) as servers, ThreadPoolExecutor(RUNS_AT_ONCE) as pool:
        folder = Path(tempfile.mkdtemp(prefix="sqlqueue-chaos-"))
        print(f"chaos: outage, seed {seed}: leases last {lease:g} s, logs are in {folder}", flush=True)
        runs = [Run(servers.get(name).create_database(), way, lease, folder / f"{name}-{way}") for name, way in cases]
        try:
            results = {pool.submit(run.run): run for run in runs}
            for result in as_completed(results):
                evidence = result.result()  # an error of the harness ends all runs
                violations = [*judge(evidence), *check_coverage(evidence)]
                verdicts.append(print_verdict(results[result], evidence, summary(evidence), violations))
        finally:
            for run in runs:
                run.stopped.set()
    if all(verdicts):
        shutil.rmtree(folder)
    print(f"chaos: outage, seed {seed}: " + ("passed" if all(verdicts) else f"FAILED, logs are in {folder}"))
    return 0 if all(verdicts) else 1
