"""
CPU per job in workers and in database servers, with one shard and with four: `python -m benchmarks.shards`. It needs Linux.

Each shard has its own server and the same backlog. `sqlqueue work` starts on paused queues, so its start is not measured.
The shards are emptied in turn, and then all at once. With fewer cores than busy processes, the latter also measures their contention.
So do as many separate queues of one shard each, which shows what is left for sharding.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import BoundJob, Queue

from .sections import medians, parse_arguments
from .servers import DURABLE, BenchServers, Server

EFFECTS = sa.Table("effects", sa.MetaData(), sa.Column("number", sa.Integer))
SHARES = {"no-op": 1, "transactional": 20, "push": 100}
"""By how much `--jobs` is divided."""
PATIENCE = 300


def write(session: Session) -> None:
    session.execute(EFFECTS.insert(), {"number": 1})


def build() -> tuple[Queue, dict[str, BoundJob]]:
    queue = Queue(shards=json.loads(os.environ["BENCH_SHARDS"]))
    return queue, {"no-op": queue.job(name="no-op")(lambda: None).bind(), "transactional": queue.job(name="write")(write).bind()}


def create() -> Queue:
    return build()[0]


def cpu_seconds(pids: Iterable[int]) -> float:
    """Of these processes and all below them, those that have ended included."""
    seconds = 0.0
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            children = [int(child) for file in Path(f"/proc/{pid}/task").glob("*/children") for child in file.read_text().split()]
            seconds += sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK") + cpu_seconds(children)
    return seconds


def has_exited(programs: Sequence[subprocess.Popen[bytes]]) -> bool:
    return any(program.poll() is not None for program in programs)


def drain(shards: Sequence[Queue], programs: Sequence[subprocess.Popen[bytes]]) -> None:
    for shard in shards:
        shard.resume("default")
    until = time.monotonic() + PATIENCE
    while shards := [shard for shard in shards if not shard.wait_empty(0)]:
        if has_exited(programs) or time.monotonic() > until:
            sys.exit("the workers have not emptied the queues")
        time.sleep(0.5)


def measure(servers: Sequence[Server], kind: str, count: int, *, in_turn: bool, apart: bool = False) -> tuple[float, float]:
    """Microseconds of CPU per job, in Python and in the servers."""
    urls = {f"s{number}": server.shared.url for number, server in enumerate(servers)}
    os.environ["BENCH_SHARDS"] = json.dumps(urls)
    pids = [server.instance.process.pid for server in servers if server.instance and server.instance.process]
    queue, jobs = build()
    with queue, ExitStack() as stack:
        shards = [queue.shard(name) for name in queue.shards]
        for shard in shards:
            with shard.begin() as session:
                for metadata in (queue.metadata, EFFECTS.metadata):
                    metadata.drop_all(session.connection())
                    metadata.create_all(session.connection())
        if kind == "push":
            before = time.process_time(), cpu_seconds(pids)
            for shard in sorted(shards * count, key=id) if in_turn else shards * count:
                with shard.begin() as session:
                    jobs["no-op"].push(session)
            after = time.process_time(), cpu_seconds(pids)
        else:
            for shard in shards:
                shard.pause("default")
                with shard.begin() as session:
                    queue.push_many(session, [jobs[kind]] * count)
            command = [sys.executable, "-m", "sqlqueue", "work", "--app", "benchmarks.shards:create()"]
            programs = []
            for own in [{name: url} for name, url in urls.items()] if apart else [urls]:
                environment = os.environ | {"BENCH_SHARDS": json.dumps(own)}
                programs.append(stack.enter_context(subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL)))
                stack.callback(programs[-1].terminate)
            while not all(shard.workers() for shard in shards) and not has_exited(programs):
                time.sleep(0.2)
            workers = [program.pid for program in programs]
            before = cpu_seconds(workers), cpu_seconds(pids)
            for group in [[shard] for shard in shards] if in_turn else [shards]:
                drain(group, programs)
            after = cpu_seconds(workers), cpu_seconds(pids)
    python, server = ((end - start) / count / len(servers) * 1e6 for start, end in zip(before, after, strict=True))
    return python, server


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.shards", description=__doc__)
    parser.add_argument("--database", choices=DURABLE, default="postgresql")
    parser.add_argument("--shards", type=int, default=4)
    parser.add_argument("--jobs", type=int, default=50_000, help="no-op jobs per shard. The slower kinds get fewer")
    parser.add_argument("--kind", nargs="+", choices=SHARES, default=list(SHARES))
    options = parse_arguments(parser)
    with ExitStack() as stack, medians("shards", options) as found:
        servers = [stack.enter_context(closing(BenchServers({}))).get(options.database) for _ in range(options.shards)]
        found.uses(servers[0])
        setups = {
            "1 shard": partial(measure, servers[:1], in_turn=True),
            f"{options.shards} shards in turn": partial(measure, servers, in_turn=True),
            f"{options.shards} shards at once": partial(measure, servers, in_turn=False),
        }
        control = {f"{options.shards} queues at once": partial(measure, servers, in_turn=False, apart=True)}
        for kind in options.kind:
            count = options.jobs // SHARES[kind]
            for label, setup in [*(setups if kind == "push" else setups | control).items()] * options.rounds:
                for name, value in zip(("producer" if kind == "push" else "workers", "servers"), setup(kind, count), strict=True):
                    found.add(f"{kind}, {count:,} per shard: {name}", label, value)


if __name__ == "__main__":
    main()
