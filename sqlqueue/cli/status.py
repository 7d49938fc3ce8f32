"""
`sqlqueue status`, `workers` and `health`: how the queues and the workers are doing.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict

import click

from sqlqueue._admin.jobs.display import format_age, format_duration
from sqlqueue._admin.jobs.failed_counts import count_apart
from sqlqueue._admin.jobs.job_queries import QueueStats, by_state
from sqlqueue._admin.jobs.states import QUEUED
from sqlqueue._admin.report_cache import MAX_CACHE_SECONDS
from sqlqueue._admin.workers.worker_rows import WorkerInfo
from sqlqueue._consumer.consumer import host_name
from sqlqueue._database.connections.reporting import reporting
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import Queue, parts_of
from sqlqueue._worker.upkeep.heartbeat import MAX_LISTED

from .app import Failure, open_queue, takes_database
from .job_options import reports_json, takes_json
from .output import (
    add_to_total,
    cut,
    format_time,
    print_json,
    print_lines,
    print_report,
    printable,
    say_if_cut,
    table,
    terminal_width,
)

MAX_SHOWN_BATCHES = 10
MAX_SHOWN_JOBS = 20
WATCH_PAUSE = 2.0
ALL_BATCHES = "sqlqueue batches list --unfinished"


@click.command()
@click.option("--exact", is_flag=True, hidden=True, expose_value=False, help="Counts are always exact.")
@click.option("--watch", is_flag=True, help="Refresh until Ctrl-C, and also show running jobs and runs per second.")
@takes_json
@takes_database
def status(watch: bool, as_json: bool) -> None:
    """
    Count the jobs of each queue, and the failed and cancelled jobs.
    """
    queue = open_queue(shards="one" if watch else "all")
    if as_json:
        stats = queue.stats()
        workers = queue.workers()
        ages = _ages(queue, stats)
        queues = [asdict(row) | {"oldest_due_seconds": age} for row, age in zip(stats, ages, strict=True)]
        batches = queue.batches.list(unfinished=True, limit=MAX_SHOWN_BATCHES + 1)
        unfinished = [{"id": batch.id, "name": batch.name, "progress": batch.progress} for batch in batches]
        report = {
            "queues": queues,
            **_count_failed(queue),
            "unfinished_batches": unfinished[:MAX_SHOWN_BATCHES],
            "counted_to": None,
            "total": sum(row.total for row in stats),
            "workers": sum(worker.alive for worker in workers),
            "paused": queue.paused(),
        }
        print_json(report)
        say_if_cut(len(batches) > MAX_SHOWN_BATCHES, ALL_BATCHES)
        return
    lines, is_cut = _status(queue)
    print_lines(lines)
    say_if_cut(is_cut and not watch, ALL_BATCHES)  # a redraw counts the lines of stdout
    if watch:
        _watch(queue, len(lines))


def _status(queue: Queue) -> tuple[list[str], bool]:
    """
    The lines of the status, and whether they leave out batches.
    """
    stats = queue.stats()
    ended = _count_failed(queue)
    counts = [(*by_state(row).values(), row.total) for row in stats]
    ages = ["-" if age is None else format_age(age) for age in _ages(queue, stats)]
    rows = [(row.queue, *numbers, age) for row, numbers, age in zip(stats, counts, ages, strict=True)]
    if len(rows) > 1:
        rows.append(("(total)", *map(sum, zip(*counts, strict=True)), ""))
    lines = [*table(("queue", *QUEUED, "total", "oldest due"), rows, numbers=range(1, 8))] if rows else ["no jobs"]
    listing = ": sqlqueue failed list" + (" --skip-cancelled" if ended["cancelled"] else "")
    lines.append(f"{ended['failed']} failed{listing if ended['failed'] else ''}")
    if ended["cancelled"]:
        lines.append(f"{ended['cancelled']} cancelled: sqlqueue jobs list --state cancelled")
    lines += [f"{name} is paused: sqlqueue resume {name}" for name in queue.paused()]
    live = [worker for worker in queue.workers() if worker.alive]
    for state in QUEUED:
        add_to_total(state, sum(by_state(row)[state] for row in stats))
    for state, count in ended.items():
        add_to_total(state, count)
    add_to_total("workers", len(live))
    running = sum(len(worker.running) for worker in live)
    at_least = "at least " if any(len(worker.running) >= MAX_LISTED for worker in live) else ""
    activity = f"{plural(len(live), 'worker')} with {at_least}{plural(running, 'running job')}"
    lines.append(activity if live else "no workers")
    batches = queue.batches.list(unfinished=True, limit=MAX_SHOWN_BATCHES + 1)
    for batch in batches[:MAX_SHOWN_BATCHES]:
        title = f"batch {batch.id} {printable(batch.name)}".rstrip()
        lines.append(f"{title}: {batch.progress} % of {plural(batch.total, 'member')}")
    return lines, len(batches) > MAX_SHOWN_BATCHES


def _count_failed(queue: Queue) -> Mapping[str, int]:
    database = parts_of(queue).database
    return reporting(database.read)(lambda connection: count_apart(connection, database.tables))


def _ages(queue: Queue, stats: Sequence[QueueStats]) -> list[float | None]:
    """
    For how many seconds the oldest job of each queue has been due.
    """
    moment = parts_of(queue).database.now()
    return [None if row.oldest_due is None else max((moment - row.oldest_due).total_seconds(), 0.0) for row in stats]


def _watch(queue: Queue, height: int) -> None:
    """
    Redraw the status until Ctrl-C.
    """
    seen = {worker.name: worker for worker in queue.workers()}
    rates: dict[str, float] = {}
    took = 0.0
    with suppress(KeyboardInterrupt):
        while True:
            # Counting a long backlog must not keep the database busy.
            time.sleep(min(max(WATCH_PAUSE, 5 * took), MAX_CACHE_SECONDS))
            began = time.monotonic()
            found = {worker.name: worker for worker in queue.workers() if worker.alive}
            for name, worker in found.items():
                before = seen.get(name, worker)
                if worker.heartbeat > before.heartbeat:
                    rates[name] = (worker.ended - before.ended) / (worker.heartbeat - before.heartbeat).total_seconds()
            seen = found
            running = [f"  {job}" for worker in found.values() for job in _running(worker)]
            rate = sum(rates[name] for name in rates.keys() & found.keys())
            lines, is_cut = _status(queue)
            lines += [f"and more: {ALL_BATCHES}"] if is_cut else []
            lines.append(f"{rate:.1f} runs per second")
            hidden = len(running) - MAX_SHOWN_JOBS
            lines += [*running[:MAX_SHOWN_JOBS], f"  and {hidden} more"] if hidden > 0 else running
            # Move the cursor to the start of the previous output, and erase from there.
            click.echo(f"\x1b[{height}F\x1b[J", nl=False, color=True)
            print_lines(cut(line, terminal_width()) for line in lines)
            height = len(lines)
            took = time.monotonic() - began


@click.command()
@takes_json
@takes_database
def workers(as_json: bool) -> None:
    """
    Show the running workers and their jobs.

    A job's duration is as of its worker's last heartbeat.
    """
    queue = open_queue()
    found = queue.workers()
    moment = parts_of(queue).database.now()
    if any(len(worker.running) >= MAX_LISTED for worker in found):
        listed = {id for worker in found for id in worker.running}
        is_cut = any(job.id not in listed for job in queue.find(state="running", limit=len(listed) + 1))
        say_if_cut(is_cut, "sqlqueue jobs list --state running")
    if as_json:
        print_json([asdict(worker) for worker in found])
        return
    add_to_total("alive", sum(worker.alive for worker in found))
    add_to_total("dead", sum(not worker.alive for worker in found))
    rows = [
        (
            worker.name,
            ", ".join(worker.queues) or "all",
            worker.version,
            format_age((moment - worker.since).total_seconds()),
            f"{format_age((moment - worker.heartbeat).total_seconds())} ago{_condition(worker)}",
            ", ".join(_running(worker)) or "-",
        )
        for worker in found
    ]
    print_lines(table(("worker", "queues", "version", "up", "heartbeat", "running"), rows) if rows else ["no workers"])
    if (restart := queue.last_restart()) is not None:
        age = format_age((moment - restart).total_seconds())
        click.echo(f"the last restart was asked for at {format_time(restart)}, {age} ago")


def _running(worker: WorkerInfo) -> Iterator[str]:
    for id, name in worker.running.items():
        seconds = worker.running_seconds.get(id)
        yield f"{id} {name}" if seconds is None else f"{id} {name} ({format_duration(seconds)})"


def _condition(worker: WorkerInfo) -> str:
    if not worker.alive:
        return ": dead"
    stopping = worker.stopping and f"stopping ({worker.stopping}), waits for its running jobs"
    return "".join(f": {printable(condition)}" for condition in (stopping, worker.trouble) if condition)


@click.command()
@reports_json
@takes_database
def health() -> None:
    """
    Exit 0 if a worker of this host is alive and can work, for the health check of a container.

    With shards, one healthy shard is enough: restarting because of a shard that is down would stop the others too.
    """
    queue = open_queue(shards="any")
    host = host_name().rpartition(":")[0]
    here = [worker for worker in queue.workers() if worker.name.startswith(f"{host}:")]
    alive = [worker for worker in here if worker.alive]
    print_report(healthy=False)
    if not alive:
        last = f": the last one was seen at {format_time(here[-1].heartbeat)}" if here else ""
        raise Failure(f"no worker of {host} is alive{last}")
    if all(worker.trouble for worker in alive):
        raise Failure(f"worker {alive[0].name} is alive, but {printable(alive[0].trouble or '')}")
    print_report("healthy", healthy=True)
