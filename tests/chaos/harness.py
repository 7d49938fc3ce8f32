"""
A storm over a queue: processes are killed, stopped and frozen, servers restarted, and a checker judges what is left.

    python -m tests.chaos.harness --database postgresql,mysql --minutes 3 --seed 42

Prints the seed, the counts and the verdict; exits with 1 when a promise was broken. Storms over several databases go on at the
same time. With --url the storm uses that database, in tables of its own (`chaos_…`, dropped and created), and leaves its server
alone.
"""

from __future__ import annotations

import argparse
import math
import multiprocessing
import os
import random
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.pool import NullPool

from tests.chaos import actors, checker, trip_checker, trip_clients, trips
from tests.chaos.actors import DIED_BEFORE_COMMIT, LEASE, POISONED, Role, build_queue
from tests.chaos.checker import Evidence, Incidents, Violation
from tests.chaos.citus import citus
from tests.chaos.cluster import Arena, galera, restarts_of
from tests.chaos.failover import group_replication, postgresql_failover
from tests.chaos.network import ENGINES, rage_on_network
from tests.chaos.outage import WAYS, rage_with_outages
from tests.chaos.shards import rage_on_shards
from tests.support.internals import tables_of
from tests.support.servers import NAMES, PORT_SET, SCHEMES, Servers

CLUSTERS = {"galera": galera, "postgresql-failover": postgresql_failover, "group-replication": group_replication, "citus": citus}
PLACES = (*NAMES, *CLUSTERS)
WORKERS = 4
SERIAL_WORKERS = 2
PRODUCERS = 3
TRIP_WORKERS = 2
PARTS = {**actors.PARTS, "trip-worker": trips.work, "trip-client": trip_clients.book_trips}
TICK = 0.05
BLOWS_AFTER = (0.5, 2.0)
SERIAL_BLOWS_AFTER = (2.0, 6.0)  # rarer, as a worker needs some quick runs before it leases a series
TRIP_BLOWS_AFTER = (3.0, 7.0)
LAST_BURST = 15.0
"""Seconds before the end. The jobs of a key run one by one and would prolong the drain, so a shorter storm has no bursts."""
FREEZE = (1.1, 2.2)  # leases
SAMPLES_AFTER = 0.3
STOP_PATIENCE = 180.0
"""Seconds that a worker may take to stop: its jobs take less than 3, but a statement may wait a minute for a node that comes back."""
DRAIN_PATIENCE = 120.0
UNPREPARED = -signal.SIGTERM
"""How a process ends that was asked to before it could install its handler."""


@dataclass(eq=False)
class Actor:
    """
    A process of the storm, and how it may end.
    """

    role: Role
    process: multiprocessing.process.BaseProcess
    may_end_with: set[int]
    asked_to_stop: float | None = None
    thaws: float | None = None
    froze: float = 0.0

    @property
    def pid(self) -> int:
        assert self.process.pid is not None
        return self.process.pid

    @property
    def works(self) -> bool:
        """
        It takes part, as far as we know.
        """
        return self.asked_to_stop is None and self.thaws is None and self.process.is_alive()

    def signal(self, number: signal.Signals) -> None:
        with suppress(ProcessLookupError):
            os.kill(self.pid, number)


@dataclass(eq=False)
class Report:
    """
    What a storm came to.
    """

    arena: str
    seed: int
    blows: Counter[str]
    evidence: Evidence
    violations: list[Violation]

    def __str__(self) -> str:
        counts = ", ".join(f"{name} {number}" for counter in (self.evidence.counts, self.blows) for name, number in counter.items())
        lines = [f"chaos: {self.arena}, seed {self.seed}: {counts}"]
        lines.append(f"chaos: {self.arena}, seed {self.seed}: at most {self.evidence.longest_gap:.1f} s without the start of a job")
        for violation in self.violations:
            lines.append(f"VIOLATION [{violation.check}] {violation.push or ''} {violation.text}")
            lines += [f"    {line}" for line in (self.evidence.history(violation.push) if violation.push else ())]
        lines.append(f"chaos: {self.arena}, seed {self.seed}: {len(self.violations)} violations")
        return "\n".join(lines)


@dataclass(eq=False)
class Storm:
    """
    One run of the harness.
    """

    arena: Arena
    seed: int
    folder: Path
    servers_only: bool = False
    """No process is killed. A replacement would hide that a process has not recovered from the loss of a server."""
    series_only: bool = False
    """Nothing is pushed but bursts for one key."""
    actors: list[Actor] = field(default_factory=list)
    blows: Counter[str] = field(default_factory=Counter)
    violations: list[Violation] = field(default_factory=list)
    incidents: Incidents = field(default_factory=Incidents)

    def __post_init__(self) -> None:
        self.dice = random.Random(self.seed)
        self.queue, _ = build_queue(self.arena.urls[0])
        self.engine = sa.create_engine(self.arena.urls[0], poolclass=NullPool, isolation_level="AUTOCOMMIT")
        self.context = multiprocessing.get_context("forkserver")
        self.context.set_forkserver_preload(["tests.chaos.actors", "tests.chaos.checker", "tests.chaos.failover", "tests.chaos.trips"])
        self.calm = threading.Event()
        self.incidents.one_clock = self.arena.one_clock
        self.incidents.steady_commits = self.arena.steady_commits
        self.incidents.servers_only = self.servers_only
        self._started: Counter[str] = Counter()
        self._bursts_until = 0.0
        self._wanted = {("producer", True): 1} if self.series_only else {("producer", False): PRODUCERS, ("worker", False): WORKERS}
        """How many actors there should be, by kind and `is_serial`."""

    def run(self, seconds: float) -> Report:
        """
        Rage for so many seconds, let the workers finish, and judge.
        """
        checker.create_tables(self.engine, tables_of(self.queue))
        trips.create_tables(self.engine)
        self.arena.after_creating()
        beside = [threading.Thread(target=self._watch), threading.Thread(target=self._strike)]
        try:
            for thread in beside:
                thread.start()
            self._rage(seconds)
            self.calm.set()
            # PostgreSQL's shutdown waits a minute for a client that was frozen while it connected.
            self._thaw_all()
            for thread in beside:
                thread.join()
            self._drain()
            self._dismiss("worker")
            self._finish_trips()
            evidence = self._collect()
            self._judge_trips()
        except Exception as error:  # an earlier violation may be its cause, such as a server that did not come back
            for violation in self.violations:
                error.add_note(f"VIOLATION [{violation.check}] {violation.text}")
            raise
        finally:
            self.calm.set()
            self._kill_all()
            self.queue.close()
        violations = self.violations + checker.judge(evidence)
        return Report(self.arena.name, self.seed, self.blows, evidence, violations)

    # --- the storm

    def _rage(self, seconds: float) -> None:
        self._bursts_until = time.time() + seconds - LAST_BURST
        self._wanted["worker", True] = SERIAL_WORKERS if seconds > LAST_BURST else 0
        self._start("operator")
        if not self.series_only:
            self._wanted["trip-worker", False] = TRIP_WORKERS
            self._start("trip-client")
        if self.arena.name == "sqlite":
            self._start("locker")
        until = time.monotonic() + seconds
        next_blows = {False: time.monotonic() + 1.0, True: time.monotonic() + 3.0 if seconds > LAST_BURST else math.inf}
        next_trip_blow = time.monotonic() + 3.0
        while time.monotonic() < until:
            self._keep_up()
            if time.monotonic() >= next_trip_blow and not self.servers_only:
                self._hit_trip_worker()
                next_trip_blow = time.monotonic() + self.dice.uniform(*TRIP_BLOWS_AFTER)
            for is_serial, next_blow in next_blows.items():
                if time.monotonic() >= next_blow and not self.servers_only:
                    self._hit_somebody(is_serial=is_serial)
                    next_blows[is_serial] = time.monotonic() + self.dice.uniform(*(SERIAL_BLOWS_AFTER if is_serial else BLOWS_AFTER))
            time.sleep(TICK)

    def _start(self, kind: str, *, is_serial: bool = False) -> None:
        self._started[kind] += 1
        number = self._started[kind]
        url = self.arena.urls[number % len(self.arena.urls)]
        role = Role(f"{kind}-{number}", kind, url, str(self.seed), str(self.folder), not self.servers_only, is_serial, self._bursts_until)
        process = self.context.Process(target=actors.perform, args=(role, PARTS[kind]), daemon=True)
        process.start()
        code = {"worker": POISONED, "trip-worker": POISONED, "trip-client": 0}.get(kind, DIED_BEFORE_COMMIT)
        self.actors.append(Actor(role, process, {code}))

    def _keep_up(self, *, producing: bool = True) -> None:
        """
        Wake up whoever has been frozen long enough, see who is gone, and replace them.
        """
        for actor in self.actors:
            if actor.thaws is not None and time.monotonic() >= actor.thaws:
                self._thaw(actor)
        self._bury_the_dead()
        for (kind, is_serial), number in self._wanted.items():
            while (producing or kind.endswith("worker")) and self._count(kind, is_serial=is_serial) < number:
                self._start(kind, is_serial=is_serial)

    def _bury_the_dead(self) -> None:
        for actor in list(self.actors):
            if not actor.process.is_alive():
                self._bury(actor)
            elif actor.asked_to_stop is not None and time.monotonic() > actor.asked_to_stop + STOP_PATIENCE:
                self.violations.append(Violation("shutdown", f"{actor.role.name} did not stop: {self._last_words(actor)}"))
                self._kill(actor)

    def _count(self, kind: str, *, is_serial: bool) -> int:
        return sum((actor.role.kind, actor.role.is_serial) == (kind, is_serial) and actor.asked_to_stop is None for actor in self.actors)

    def _bury(self, actor: Actor) -> None:
        code = actor.process.exitcode
        actor.process.join()
        actor.process.close()
        self.actors.remove(actor)
        if code == POISONED:
            self.blows["poisoned workers"] += 1
            self.incidents.killed.add(actor.role.name)
        elif code == DIED_BEFORE_COMMIT:
            self.blows["producers died before commit"] += 1
        if code not in actor.may_end_with:
            self.violations.append(Violation("exit", f"{actor.role.name} ended with {code}: {self._last_words(actor)}"))

    def _last_words(self, actor: Actor) -> str:
        log = self.folder / f"{actor.role.name}.log"
        return " | ".join(log.read_text(errors="replace").splitlines()[-3:]) if log.exists() else "it never spoke"

    # --- blows

    def _hit_somebody(self, *, is_serial: bool) -> None:
        blows: dict[Callable[[Actor], None], tuple[str, float]] = {
            self._kill: ("worker", 4),
            self._stop: ("worker", 2),
            self._cut_short: ("worker", 1),
            self._freeze: ("worker", 5),
            self._kill_producer: ("producer", 1),
        }
        (blow,) = self.dice.choices(list(blows), [weight for _, weight in blows.values()])
        victims = [actor for actor in self.actors if actor.works and (actor.role.kind, actor.role.is_serial) == (blows[blow][0], is_serial)]
        if victims:
            blow(self.dice.choice(victims))

    def _hit_trip_worker(self) -> None:
        blow = self.dice.choice((self._kill, self._kill, self._stop, self._cut_short, self._freeze))
        if victims := [actor for actor in self.actors if actor.works and actor.role.kind == "trip-worker"]:
            blow(self.dice.choice(victims))

    def _kill(self, actor: Actor) -> None:
        self.blows[f"{actor.role.kind}s killed"] += 1
        self.incidents.killed.add(actor.role.name)
        actor.may_end_with.add(-signal.SIGKILL)
        actor.asked_to_stop = time.monotonic()
        actor.signal(signal.SIGKILL)

    def _kill_producer(self, actor: Actor) -> None:
        self._kill(actor)

    def _stop(self, actor: Actor) -> None:
        self.blows["stops"] += 1
        self._ask_to_stop(actor)

    def _ask_to_stop(self, actor: Actor) -> None:
        actor.may_end_with |= {0, UNPREPARED}
        actor.asked_to_stop = time.monotonic()
        actor.signal(signal.SIGTERM)

    def _cut_short(self, actor: Actor) -> None:
        self.blows["stops by two signals"] += 1
        self.incidents.cut_short.add(actor.role.name)
        actor.may_end_with |= {1, -signal.SIGQUIT}
        self._ask_to_stop(actor)
        time.sleep(0.2)
        actor.signal(signal.SIGQUIT)  # a second SIGTERM would be taken for a copy

    def _freeze(self, actor: Actor) -> None:
        frozen = [(other.role.kind, other.role.is_serial) for other in self.actors if other.thaws is not None]
        if (actor.role.kind, actor.role.is_serial) in frozen:
            return
        self.blows["freezes"] += 1
        actor.froze = time.time()
        lease = trips.LEASE if actor.role.kind == "trip-worker" else LEASE
        actor.thaws = time.monotonic() + lease * self.dice.uniform(*FREEZE)
        actor.signal(signal.SIGSTOP)

    def _thaw(self, actor: Actor) -> None:
        actor.thaws = None
        self.incidents.frozen.append((actor.role.name, actor.froze, time.time()))
        actor.signal(signal.SIGCONT)

    def _thaw_all(self) -> None:
        for actor in self.actors:
            if actor.thaws is not None:
                self._thaw(actor)

    # --- beside it

    def _strike(self) -> None:
        """
        Hit the servers, in a thread of its own: the processes must not have peace meanwhile.
        """
        dice = random.Random(f"{self.seed}/strikes")
        strike, took = self.arena.strike, 0.0
        try:
            while strike is not None and not self.calm.wait(max(dice.uniform(*self.arena.strikes_after), took)):
                began = time.monotonic()
                self.blows[strike(dice)] += 1
                took = time.monotonic() - began  # a server that starts slowly is there at least half of the time
        except Exception as error:
            self.violations.append(Violation("harness", f"a server did not come back: {error}"))

    def _watch(self) -> None:
        """
        Look at the tables from outside, again and again.
        """
        while not self.calm.wait(SAMPLES_AFTER):
            with suppress(DBAPIError), self.engine.connect() as connection:
                found = checker.sample(connection, tables_of(self.queue))
                self.violations += [violation for violation in found if violation not in self.violations]
                self.blows["samples"] += 1

    # --- the end

    def _drain(self) -> None:
        """
        No more pushes, no more blows: the workers have to come to an end, poisoned ones replaced.
        """
        (self.folder / trip_clients.CALM).touch()
        for kind in ("producer", "operator", "locker"):
            self._dismiss(kind)
        until = time.monotonic() + DRAIN_PATIENCE
        while self._waiting() and time.monotonic() < until:
            self._keep_up(producing=False)
            time.sleep(TICK)

    def _finish_trips(self) -> None:
        """
        A trip is a long sequence of runs, so it counts as stuck only when none advances.
        """
        self._wanted = {key: number for key, number in self._wanted.items() if key[0] == "trip-worker"}
        seen = 0
        until = time.monotonic() + DRAIN_PATIENCE
        while self._count("trip-client", is_serial=False) and time.monotonic() < until:
            self._keep_up()
            time.sleep(SAMPLES_AFTER)
            with suppress(DBAPIError), self.engine.connect() as connection:
                if (progress := trips.progress(connection)) > seen:
                    seen = progress
                    until = time.monotonic() + DRAIN_PATIENCE
        self._dismiss("trip-client")
        self._dismiss("trip-worker")

    def _waiting(self) -> bool:
        try:
            with self.engine.connect() as connection:
                # Changes of batches may yet lead to callbacks. In one statement: a callback is written in the moment in which they go.
                # Slots and turns of cancelled jobs whose worker has died are freed a little later.
                tables = tables_of(self.queue)
                left = (sa.exists().select_from(table) for table in (tables.jobs, tables.batch_changes, tables.keys, tables.turns))
                return bool(connection.scalar(sa.select(sa.literal(1)).where(sa.or_(*left))))
        except DBAPIError:  # SQLite, locked
            return True

    def _dismiss(self, kind: str) -> None:
        """
        Ask all of a kind to stop, and wait until they have.
        """
        for actor in self.actors:
            if actor.role.kind == kind and actor.asked_to_stop is None:
                self._ask_to_stop(actor)
        while any(actor.role.kind == kind for actor in self.actors):
            self._bury_the_dead()
            time.sleep(TICK)

    def _collect(self) -> Evidence:
        with self.engine.connect() as connection:
            for statement in self.arena.before_reading:
                connection.exec_driver_sql(statement)
            return checker.collect(connection, tables_of(self.queue), checker.read_journals(self.folder), self.incidents)

    def _judge_trips(self) -> None:
        if self.series_only:
            return
        with self.engine.connect() as connection:
            for statement in self.arena.before_reading:
                connection.exec_driver_sql(statement)
            evidence = trip_checker.collect(connection, self.folder)
        self.blows.update(evidence.counts())
        self.violations += evidence.violations()

    def _kill_all(self) -> None:
        for actor in self.actors:
            actor.signal(signal.SIGKILL)
            actor.process.join()
            actor.process.close()
        self.actors.clear()


# --- from the command line --------------------------------------------------------------------------------------------


@contextmanager
def arena_of(database: str, url: str | None, folder: Path) -> Iterator[Arena]:
    """
    A place for a storm: the database at the URL, or a private server.
    """
    if database in CLUSTERS:
        with CLUSTERS[database]() as arena:
            yield arena
    elif database == "sqlite":
        yield Arena("sqlite", [url or f"sqlite:///{folder}/queue.db"])
    elif url is not None:
        yield Arena(database, [sa.make_url(url).set(drivername=SCHEMES[database]).render_as_string(hide_password=False)], one_clock=False)
    else:
        servers = Servers({})
        try:
            if reason := servers.missing(database):
                sys.exit(f"{database}: {reason}")
            server = servers.get(database)
            assert server.instance is not None
            try:
                yield Arena(database, [server.shared.url], restarts_of(server.instance))
            except DBAPIError as error:
                error.add_note(f"The server's log ends with:\n{server.instance.last_words()}")
                raise
        finally:
            servers.close()


def main() -> int:
    """
    Run a storm; 1 when a promise was broken.
    """
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.harness", description="A storm over a queue.")
    parser.add_argument("--database", default="sqlite", metavar="NAME,…", help=f"some of {', '.join(PLACES)}")
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=None, help="a random one if not given")
    parser.add_argument("--url", help="a database to use instead of a private server")
    parser.add_argument("--servers-only", action="store_true", help="disrupt only the servers, and let all other processes live")
    parser.add_argument("--series-only", action="store_true", help="push nothing but bursts for one order key or limit")
    parser.add_argument("--shards", type=int, metavar="N", help="so many servers as the shards of one queue, of which one is killed")
    parser.add_argument("--network", action="store_true", help="cut workers and connections off silently, and disturb nothing else")
    parser.add_argument("--engines", default=",".join(ENGINES), metavar="KIND,…", help="with --network: whose engines the workers use")
    parser.add_argument("--outage", action="store_true", help="cut all workers off together for two leases")
    parser.add_argument("--ways", metavar="WAY,…", help=f"with --outage: some of {', '.join(WAYS)}; the seed picks one if not given")
    parser.add_argument("--lease", type=float, default=10.0, metavar="SECONDS", help="with --outage: the workers' lease")
    options = parser.parse_args()
    if not options.url:  # as in conftest.py: PyMySQL would load the machine's certificates for each connection
        os.environ.update({"SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": os.devnull})
    databases = options.database.split(",")
    if unknown := set(databases) - set(PLACES):
        parser.error(f"--database: there is no {', '.join(sorted(unknown))}; known are {', '.join(PLACES)}")
    if options.url and (databases[0] in CLUSTERS or len(databases) > 1):
        parser.error("--url: for one database, and the cluster is always our own")
    seed = secrets.randbelow(2**31) if options.seed is None else options.seed
    if options.network or options.outage:
        modes = (options.network, options.outage, options.url, options.shards, options.servers_only, options.series_only)
        if sum(map(bool, modes)) > 1 or not set(databases) <= {"postgresql", "mysql", "mariadb"}:
            parser.error("--network, --outage: each alone, on private servers of --database postgresql, mysql or mariadb")
    if options.outage:
        ways = options.ways.split(",") if options.ways else []
        if not set(ways) <= set(WAYS):
            parser.error(f"--ways: some of {', '.join(WAYS)}")
        return rage_with_outages(databases, ways, options.lease, seed)
    if options.network:
        engines = options.engines.split(",")
        if not set(engines) <= set(ENGINES):
            parser.error(f"--engines: some of {', '.join(ENGINES)}")
        return rage_on_network(databases, engines, options.minutes, seed)
    if options.shards is not None:
        if options.shards < 2 or options.url or options.database not in SCHEMES.keys() - {"sqlite"}:
            parser.error("--shards: at least 2, on private servers of one --database: postgresql, mysql or mariadb")
        return rage_with_shards(options.database, options.shards, options.minutes, seed)
    only = {"servers_only": options.servers_only, "series_only": options.series_only}
    if len(databases) > 1:
        return rage_together(databases, options.minutes, seed, **only)
    return rage(options.database, options.minutes, seed, options.url, **only)


def rage_together(databases: Sequence[str], minutes: float, seed: int, *, servers_only: bool, series_only: bool) -> int:
    """
    A storm over each of the databases, each in a process of its own.
    """
    command = [sys.executable, "-m", "tests.chaos.harness", "--minutes", str(minutes), "--seed", str(seed)]
    command += ["--servers-only"] if servers_only else []
    command += ["--series-only"] if series_only else []
    storms = [
        subprocess.Popen([*command, "--database", database], env=os.environ | {PORT_SET: str(number)})
        for number, database in enumerate(databases)
    ]
    return max(storm.wait() for storm in storms)


def rage_with_shards(database: str, count: int, minutes: float, seed: int) -> int:
    folder = Path(tempfile.mkdtemp(prefix="sqlqueue-chaos-"))
    print(f"chaos: {count} shards on {database}, seed {seed}: {minutes:g} minutes begin, logs are in {folder}", flush=True)
    violations = rage_on_shards(database, count, minutes * 60, seed, folder)
    print(*(f"VIOLATION {text}" for text in violations), f"chaos: {database}, seed {seed}: {len(violations)} violations", sep="\n")
    if not violations:
        shutil.rmtree(folder)
    return 1 if violations else 0


def rage(database: str, minutes: float, seed: int, url: str | None, *, servers_only: bool, series_only: bool) -> int:
    """
    A storm over one database.
    """
    folder = Path(tempfile.mkdtemp(prefix="sqlqueue-chaos-"))
    print(f"chaos: {database}, seed {seed}: {minutes:g} minutes begin, logs are in {folder}", flush=True)
    with arena_of(database, url, folder) as arena:
        report = Storm(arena, seed, folder, servers_only, series_only).run(minutes * 60)
    print(report, flush=True)
    if not report.violations:
        shutil.rmtree(folder)
    return 1 if report.violations else 0


if __name__ == "__main__":
    sys.exit(main())
