"""
Workers behind proxies that fail silently: `python -m tests.chaos.harness --network --database postgresql,mysql,mariadb`.

Each lane's worker gets a few cuts that heal and then one for good. It is then left alone until its jobs have recovered or are overdue,
so that later cuts do not excuse a wait.
"""

from __future__ import annotations

import multiprocessing
import random
import shutil
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from itertools import count, product
from pathlib import Path

import sqlalchemy as sa

import sqlqueue
from tests.chaos.network_checker import BOUND, CALM, HICCUP, LEASE, LONG, Cut, Violation, judge, summary
from tests.chaos.network_cuts import AIMS, SCOPES, WAYS, cut_aimed, cut_now, deck
from tests.chaos.network_jobs import Role, setup_of, work
from tests.chaos.network_load import KINDS, Load
from tests.support.misses import count_miss
from tests.support.network import Network
from tests.support.servers import Servers

ENGINES = ("queue", "application")
LANES = ("a", "b", "c")
HEALTHY_WORKERS = 2
"""Two, so that the long runners of each have a peer that could wrongly end them."""
LINGERING = 2
"""How many vanished workers stay alive behind their proxies. Further ones are killed there, to save memory."""
WARM_UP = 90.0
OVERTIME = 120.0
"""A run goes on for so long until an aimed cut has hit. A short one has few, and the healthy workers may take all their bait."""
PUSHES_AFTER = 0.25
UNDER_A_LEASE, OVER_A_LEASE = (1.0, LEASE * 0.6), (LEASE * 1.2, LEASE * 2)
HISTORIES = 5
"""Of each check. One stuck lock makes dozens of violations; the file `violations` has them all."""

PROCESSES = multiprocessing.get_context("forkserver")
POLLING = threading.Lock()
"""Starting a process polls all others, and two threads that poll one process can lose its exit code."""


@dataclass(eq=False)
class Host:
    name: str
    network: Network
    process: multiprocessing.process.BaseProcess
    has_vanished: bool = False


class Run:
    """The scenario on one database, with one kind of engine."""

    def __init__(self, database, engines, seed, folder):
        self.database, self.engines, self.folder = database, engines, folder
        self.name = f"{database.name}, {engines}'s engines, seed {seed}"
        self.dice = random.Random(self.name)
        self.load = Load(database.url)
        self.hosts, self.cuts, self.exits = [], [], []
        self.stopped = threading.Event()
        self._numbers = count(1)
        self._first_setup = self.dice.randrange(60)
        self._aims = deck(list(AIMS), self.dice)
        self._stack = ExitStack()

    def run(self, seconds, all_warm):
        """Return the evidence."""
        self.folder.mkdir()
        with closing(self.load), self._stack, ThreadPoolExecutor(len(LANES)) as pool:
            try:
                for _ in range(HEALTHY_WORKERS):
                    self._start(None)
                first = [self._start(lane) for lane in LANES]
                self._warm_up()
                all_warm.wait()
                until = time.time() + seconds
                lanes = [pool.submit(self._torment, lane, host, until) for lane, host in zip(LANES, first, strict=True)]
                self._produce(until, lambda: all(lane.done() for lane in lanes))
                has_recovered = min(lane.result() for lane in lanes)
                self._wait_until(lambda: not self.load.pending(), LONG + HICCUP if has_recovered else HICCUP)
            finally:
                self.stopped.set()
                pool.shutdown()
                for host in list(self.hosts):
                    self._kill(host)
            return self.load.collect(self.folder, self.cuts, self.exits)

    def _warm_up(self):
        """The first jobs open connections and compile statements in all runs at once. How long they take says nothing about cuts."""
        self._wait_until(lambda: len(self.load.queue.workers()) >= len(self.hosts), WARM_UP)
        for lane, kind in product(LANES, KINDS):
            self.load.push(lane, kind, self.dice)
        self._wait_until(lambda: not self.load.pending(), WARM_UP)
        self.load.forget_finished()

    def _produce(self, until, is_over):
        """The load goes on while the lanes recover: it is new jobs that meet the locks of a dark connection."""
        dice, next_long = random.Random(f"{self.name}/load"), 0
        while not is_over():
            if next_long <= time.time() and (not next_long or time.time() + LONG < until):
                self.load.push_long_runners(CALM)
                next_long = time.time() + LONG + HICCUP
            self.load.push(dice.choice((CALM, *LANES)), dice.choice(list(KINDS)), dice)
            self._watch()

    def _wait_until(self, condition, seconds):
        until = time.time() + seconds
        while not condition() and time.time() < until:
            self._watch()

    def _watch(self):
        if self.stopped.wait(PUSHES_AFTER):
            raise InterruptedError
        self.load.watch()
        with POLLING:
            for host in [host for host in self.hosts if not host.process.is_alive()]:
                self.hosts.remove(host)
                self.exits.append((host.name, time.time(), host.process.exitcode))

    # --- workers

    def _start(self, lane):
        with POLLING:
            number = next(self._numbers)
            network = self._stack.enter_context(Network(self.database.url))
            setup = setup_of(self.engines, self.database.name, self._first_setup + number)
            role = Role(f"{lane or 'healthy'}-{number}", network.url, setup, lane, str(self.folder))
            host = Host(role.name, network, PROCESSES.Process(target=work, args=(role,), daemon=True))
            host.process.start()
            self.hosts.append(host)
        return host

    def _kill(self, host):
        with POLLING:
            if host in self.hosts:
                self.hosts.remove(host)
                host.process.kill()
                host.process.join()

    # --- cuts

    def _torment(self, lane, host, until):
        """Cut the workers of a lane, one after another. Return whether its jobs have recovered from the last cut."""
        dice = random.Random(f"{self.name}/{lane}")
        while not self.stopped.wait(dice.uniform(1, 3)):
            for _ in range(dice.randint(1, 3)):
                seconds = dice.uniform(*dice.choice((UNDER_A_LEASE, OVER_A_LEASE)))
                if time.time() + seconds + 5 < until:
                    self._cut(lane, host, dice, seconds)
                    self.stopped.wait(dice.uniform(0.5, 3))
            cut = self._cut(lane, host, dice, None)
            if cut.scope == "host":
                host.has_vanished = True
                if sum(one.has_vanished for one in list(self.hosts)) > LINGERING or dice.random() < 0.3:
                    self._kill(host)
            if host.has_vanished or host not in self.hosts:
                host = self._start(lane)
            has_recovered = self._await_recovery(cut)
            if time.time() > until + (0 if has_hit(self.cuts) else OVERTIME):
                return has_recovered
        return False

    def _cut(self, lane, host, dice, seconds):
        network, scope, way = host.network, dice.choice(SCOPES), dice.choice(WAYS)
        with POLLING:  # a generator is not for two threads either
            aim = next(self._aims)
        dark = {connection for connection in network.connections if connection.way is not None}
        if not (AIMS[aim] and cut_aimed(network, scope, way, AIMS[aim], lambda kind: self.load.push(lane, kind, dice))):
            aim = "random" if AIMS[aim] is None else "missed"
            if not cut_now(network, scope, way, dice):
                cut_now(network, scope := "host", way, dice)
        self.cuts.append(cut := Cut(time.time(), lane, host.name, scope, way, aim, seconds))
        if seconds is not None:
            self.stopped.wait(seconds)
            if scope == "host":
                network.heal()
            for connection in set(network.connections) - dark:
                connection.heal()
        return cut

    def _await_recovery(self, cut):
        """Jobs that were pushed a little later count too: they are the ones that find an idle connection dark."""
        while not self.stopped.wait(0.5) and (waited := time.time() - cut.at) < BOUND + 2:
            if waited > LEASE and not any(job.lane == cut.lane and job.pushed < cut.at + LEASE for job in self.load.pending()):
                return True
        return False


def has_hit(cuts):
    return any(cut.aim not in ("random", "missed") for cut in cuts)


def report(run, evidence):
    """Print the verdict, and return whether all is well."""
    violations = judge(evidence)
    if not has_hit(evidence.cuts):
        violations.append(Violation("harness", "no aimed cut has met its statement"))
    return print_verdict(run, evidence, summary(evidence), violations)


def print_verdict(run, evidence, facts, violations):
    lines, everything, seen = [f"chaos: {run.name}: {line}" for line in facts], [], Counter()
    violations = [violation for violation in violations if not count_miss(violation.text, run.name)]
    for check, text, job in violations:
        story = [f"VIOLATION [{check}] {f'job {job.id} ' if job else ''}{text}"]
        story += [f"    {line}" for line in evidence.history(job)] if job else []
        seen[check] += 1
        everything += story
        lines += story if seen[check] <= HISTORIES else story[:1]
    (run.folder / "violations").write_text("\n".join(everything))
    kinds = ", ".join(f"{check} {number}" for check, number in seen.items())
    print(*lines, f"chaos: {run.name}: {len(violations)} violations{kinds and f' ({kinds})'}", sep="\n", flush=True)
    return not violations


def without_tls(url):
    """MySQL offers TLS by default and PyMySQL takes it, which hides the statements from the proxy."""
    with sa.create_engine(url, poolclass=sa.NullPool).connect() as connection:
        connection.exec_driver_sql("SET GLOBAL tls_version = ''")
        connection.exec_driver_sql("ALTER INSTANCE RELOAD TLS NO ROLLBACK ON ERROR")


def preload(*modules):
    """Dozens of workers start at once, so they are forked from a process that has imported what they need."""
    package = Path(sqlqueue.__file__).parent
    own = [".".join(path.relative_to(package.parent).with_suffix("").parts) for path in package.glob("_*/**/[a-z]*.py")]
    drivers = ["psycopg", "psycopg2.extras", "asyncpg", "pymysql", "asyncmy", "aiomysql"]
    PROCESSES.set_forkserver_preload([__name__, "tests.chaos.checker", "tests.chaos.failover", *own, *drivers, *modules])


@contextmanager
def private_servers(databases):
    with closing(Servers({})) as servers:
        for name in databases:
            if reason := servers.missing(name):
                sys.exit(f"{name}: {reason}")
            servers.begin(name)
        yield servers


def rage_on_network(databases, engines, minutes, seed):
    """All runs at the same time, with one server of each kind. 1 when a promise was broken."""
    preload()
    with private_servers(databases) as servers:
        if "mysql" in databases:
            without_tls(servers.get("mysql").url)
        folder = Path(tempfile.mkdtemp(prefix="sqlqueue-chaos-"))
        print(f"chaos: network, seed {seed}: {minutes:g} minutes begin, logs are in {folder}", flush=True)
        runs = [Run(servers.get(name).create_database(), kind, seed, folder / f"{name}-{kind}") for name in databases for kind in engines]
        all_warm = threading.Barrier(len(runs))
        with ThreadPoolExecutor(len(runs)) as pool:
            try:
                results = [pool.submit(run.run, minutes * 60, all_warm) for run in runs]
                for result in as_completed(results):
                    result.result()  # an error of the harness ends all runs
                verdicts = [report(run, result.result()) for run, result in zip(runs, results, strict=True)]
            finally:
                all_warm.abort()
                for run in runs:
                    run.stopped.set()
    if all(verdicts):
        shutil.rmtree(folder)
    print(f"chaos: network, seed {seed}: " + ("passed" if all(verdicts) else f"FAILED, logs are in {folder}"))
    return 0 if all(verdicts) else 1
