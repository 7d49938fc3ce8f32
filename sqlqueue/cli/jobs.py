"""
The commands about jobs and workers: `push`, `status`, `workers`, `pause`, `restart`, `clear`, `jobs` and `failed`.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC, datetime
from functools import partial
from typing import Any

import click

from .._admin.failed_jobs import FailedJobs
from .._admin.job_queries import STATES, QueueStats
from .._consumer.consumer import host_name
from .._consumer.deliveries import check_queues
from .._jobs.failure import Reason
from .._jobs.serialization import JSON, from_json
from .._queue import Queue
from ..errors import ArgumentError, LockTimeout, UnknownJob
from .app import Decorator, Failure, WrongUsage, main, open_queue, takes_database, user_code, with_options
from .output import (
    cut,
    describe_progress,
    first_line_of,
    format_age,
    format_time,
    plural,
    print_fields,
    print_json,
    print_lines,
    printable,
    table,
    terminal_width,
)

__all__ = ["clear", "failed", "health", "jobs", "pause", "push", "restart", "resume", "status", "workers"]

COUNTED_TO = 10_000
MOST_BATCHES, MOST_RUNNING = 10, 20
WATCH_PAUSE = 2.0
JOB_ID = click.IntRange(1, 2**63 - 1)
takes_json: Decorator = click.option("--json", "as_json", is_flag=True, help="Print JSON.")


@main.command()
@click.argument("name")
@click.argument("arguments", default="{}", metavar="[JSON]")
@click.option("--queue", metavar="QUEUE", help="Push to this queue instead of the job's own.")
@click.option("--delay", type=float, metavar="SECONDS", help="Run the job after this time, not earlier.")
@click.option("--unique", metavar="KEY", help="Push nothing while another job of this name has the same key.")
@takes_database
def push(name: str, arguments: str, **options: Any) -> None:
    """
    Push one job.

    JSON holds the arguments by name, as in '{"order_id": 7}'. If the application has jobs, NAME must be one of them and take
    these arguments.
    """
    try:
        payload = from_json(arguments)
    except ArgumentError:
        raise WrongUsage("""the arguments must be a JSON object, as in '{"order_id": 7}'""") from None
    queue = open_queue()
    with user_code("imports"):
        queue._registry.load()
    try:
        queue._registry.find(name).signature.decode(payload)
    except UnknownJob:
        if known := sorted(job for jobs in queue._registry.queues().values() for job in jobs):
            raise WrongUsage(f"the application has no job {name}; it has: {', '.join(known)}") from None
    given = {option: value for option, value in options.items() if value is not None}
    pushed = queue._database.consumer.write(lambda connection: queue.push_named(connection, name, payload, **given))
    click.echo(f"pushed {name} as job {pushed.id}" if pushed.created else f"nothing pushed: job {pushed.id} has the same key")


@main.command()
@click.option("--exact", is_flag=True, help=f"Count all jobs. Without it, counting stops at {COUNTED_TO:,}.")
@click.option("--watch", is_flag=True, help="Refresh it until Ctrl-C, with the running jobs and how many end in a second.")
@takes_json
@takes_database
def status(exact: bool, watch: bool, as_json: bool) -> None:
    """
    Count the jobs of each queue, and the failed jobs.
    """
    queue, limit = open_queue(), None if exact else COUNTED_TO
    if as_json:
        stats, workers = queue.stats(limit), queue.workers()
        queues = [asdict(row) | {"oldest_due_seconds": age} for row, age in zip(stats, _ages(queue, stats), strict=True)]
        batches = queue.batches.list(unfinished=True, limit=MOST_BATCHES)
        unfinished = [{"id": batch.id, "name": batch.name, "progress": batch.progress} for batch in batches]
        report = {"queues": queues, "failed": queue.failed.count(limit=limit), "unfinished_batches": unfinished, "counted_to": limit}
        print_json(report | {"workers": sum(worker.alive for worker in workers), "paused": queue.paused()})
        return
    lines = _status(queue, limit)
    print_lines(lines)
    if watch:
        _watch(queue, limit, len(lines))


def _status(queue: Queue, limit: int | None) -> list[str]:
    def number(count: int) -> str:
        return str(count) if limit is None or count < limit else f"{limit:,}+"

    stats, failures = queue.stats(limit), queue.failed.count(limit=limit)
    rows = [
        (row.queue, *map(number, (row.pending, row.delayed, row.reserved, row.total)), "-" if age is None else format_age(age))
        for row, age in zip(stats, _ages(queue, stats), strict=True)
    ]
    head = ("queue", "pending", "delayed", "reserved", "total", "oldest due")
    lines = [*table(head, rows, numbers=range(1, 6))] if rows else ["no jobs"]
    lines.append(f"{number(failures)} failed{': sqlqueue failed list' if failures else ''}")
    lines += [f"{name} is paused: sqlqueue resume {name}" for name in queue.paused()]
    live = [worker for worker in queue.workers() if worker.alive]
    running = sum(len(worker.running) for worker in live)
    lines.append(f"{plural(len(live), 'worker')} with {plural(running, 'running job')}" if live else "no workers")
    for batch in queue.batches.list(unfinished=True, limit=MOST_BATCHES):
        lines.append(f"batch {batch.id} {printable(batch.name)}".rstrip() + f": {batch.progress} % of {plural(batch.total, 'member')}")
    return lines


def _ages(queue: Queue, stats: Sequence[QueueStats]) -> list[float | None]:
    """
    For how many seconds the oldest job of each queue has been due.
    """
    moment = queue._database.consumer.now()
    return [None if row.oldest_due is None else max((moment - row.oldest_due).total_seconds(), 0.0) for row in stats]


def _watch(queue: Queue, limit: int | None, height: int) -> None:
    """
    Write the status again and again in the same place.
    """
    seen, rates = {worker.name: worker for worker in queue.workers()}, dict[str, float]()
    with suppress(KeyboardInterrupt):
        while True:
            time.sleep(WATCH_PAUSE)
            found = {worker.name: worker for worker in queue.workers() if worker.alive}
            for name, worker in found.items():
                before = seen.get(name, worker)
                if worker.heartbeat > before.heartbeat:
                    rates[name] = (worker.ended - before.ended) / (worker.heartbeat - before.heartbeat).total_seconds()
            seen = found
            running = [f"  {id} {name}" for worker in found.values() for id, name in worker.running.items()]
            lines = [*_status(queue, limit), f"{sum(rates[name] for name in rates.keys() & found.keys()):.1f} runs end in a second"]
            lines += [*running[:MOST_RUNNING], f"  and {len(running) - MOST_RUNNING} more"] if len(running) > MOST_RUNNING else running
            # Up to the first line of last time, and delete from there.
            click.echo(f"\x1b[{height}F\x1b[J", nl=False, color=True)
            print_lines(cut(line, terminal_width()) for line in lines)
            height = len(lines)


@main.command()
@takes_json
@takes_database
def workers(as_json: bool) -> None:
    """
    Show the running workers and their jobs.
    """
    queue = open_queue()
    found, moment = queue.workers(), queue._database.consumer.now()
    if as_json:
        print_json([asdict(worker) for worker in found])
        return
    rows = [
        (
            worker.name,
            ", ".join(worker.queues) or "all",
            worker.version,
            format_age((moment - worker.since).total_seconds()),
            f"{format_age((moment - worker.heartbeat).total_seconds())} ago{'' if worker.alive else ': dead'}",
            ", ".join(f"{id} {name}" for id, name in worker.running.items()) or "-",
        )
        for worker in found
    ]
    print_lines(table(("worker", "queues", "version", "up", "heartbeat", "running"), rows) if rows else ["no workers"])


@main.command()
@click.argument("queues", nargs=-1, required=True, metavar="QUEUE…")
@click.option("--force", is_flag=True, help="Needed, because the jobs cannot be brought back.")
@takes_database
def clear(queues: Sequence[str], force: bool) -> None:
    """
    Delete the waiting jobs of queues.

    Jobs that a worker has claimed stay.
    """
    names = check_queues(queues)
    if not force:
        raise WrongUsage(f"clear deletes the waiting jobs of {', '.join(names)} for good: add --force if you want that")
    queue = open_queue()
    for name in names:
        click.echo(f"{name}: {plural(queue.clear(name), 'job')} deleted")


@main.command()
@takes_database
def health() -> None:
    """
    Exit 0 if a worker of this host is alive, for the health check of a container.
    """
    queue = open_queue()
    host = host_name().rpartition(":")[0]
    here = [worker for worker in queue.workers() if worker.name.startswith(f"{host}:")]
    if not any(worker.alive for worker in here):
        last = f": the last one was heard of at {format_time(here[-1].heartbeat)}" if here else ""
        raise Failure(f"no worker of {host} is alive{last}")
    click.echo("healthy")


@main.command()
@click.argument("queues", nargs=-1, required=True, metavar="QUEUE…")
@takes_database
def pause(queues: Sequence[str]) -> None:
    """
    Let all workers take no more jobs of queues.

    Running jobs go on. This lasts until `resume`, also for workers that start later.
    """
    queue = open_queue()
    for name in check_queues(queues):
        queue.pause(name)
        click.echo(f"{name} is paused: sqlqueue resume {name}")


@main.command()
@click.argument("queues", nargs=-1, required=True, metavar="QUEUE…")
@takes_database
def resume(queues: Sequence[str]) -> None:
    """
    End the pause of queues.
    """
    queue = open_queue()
    for name in check_queues(queues):
        click.echo(f"{name} {'goes on' if queue.resume(name) else 'is not paused'}")


@main.command()
@takes_database
def restart() -> None:
    """
    Let all workers end after their running jobs, so that systemd or Docker starts them again.

    Workers inside other programs go on.
    """
    open_queue().restart_workers()
    click.echo("all workers end when their running jobs have finished")


@main.group()
def jobs() -> None:
    """
    List, show, cancel and hurry jobs that wait or run.
    """


@jobs.command("list")
@click.option("--queue", metavar="QUEUE", help="Only jobs of this queue.")
@click.option("--name", metavar="NAME", help="Only jobs with this name.")
@click.option("--state", type=click.Choice(STATES), help="Only jobs in this state.")
@click.option("--key", metavar="KEY", help="Only the job that holds this unique key. Needs --name.")
@click.option("--limit", type=click.IntRange(min=1), default=50, show_default=True, help="Show at most this many.")
@takes_json
@takes_database
def list_jobs(as_json: bool, **filters: Any) -> None:
    """
    List jobs that wait or run, the newest first.

    On long queues this looks at 10,000 jobs at most.
    """
    found, width = open_queue().find(**filters), terminal_width()
    if as_json:
        print_json([asdict(job) for job in found])
        return
    rows = [
        (job.id, job.queue, job.name, job.state, f"{job.attempts} of {job.max_attempts}", format_time(job.available_at)) for job in found
    ]
    head = ("id", "queue", "name", "state", "attempts", "next at")
    print_lines(cut(line, width) for line in (table(head, rows, numbers=[0]) if rows else ["no jobs"]))


@jobs.command("cancel")
@click.argument("ids", type=JOB_ID, nargs=-1, required=True, metavar="ID…")
@takes_database
def cancel_jobs(ids: Sequence[int]) -> None:
    """
    Move jobs that wait or run to the failed table.

    A running handler is told within two seconds.
    """
    _change_each(ids, open_queue().cancel, "cancelled", "no job waits or runs with the id")


@jobs.command("run")
@click.argument("ids", type=JOB_ID, nargs=-1, required=True, metavar="ID…")
@takes_database
def run_jobs(ids: Sequence[int]) -> None:
    """
    Let jobs run now that wait for their time or their next attempt.
    """
    _change_each(ids, open_queue().run_now, "due now", "no job waits for its time with the id")


takes_arguments: Decorator = click.option(
    "--arguments", "with_arguments", is_flag=True, help="Print the arguments, except sensitive ones. Needs --app."
)


@jobs.command("show")
@click.argument("id", type=JOB_ID)
@takes_arguments
@takes_json
@takes_database
def show_job(id: int, with_arguments: bool, as_json: bool) -> None:
    """
    Show one job: where it is, and how far.
    """
    job = open_queue().get(id)
    if job is None:
        raise Failure(f"no job {id} waits or runs: it is done, it has failed (sqlqueue failed show {id}), or its push was not committed")
    arguments = {"arguments": _arguments(id)} if with_arguments else {}
    if as_json:
        print_json(asdict(job) | arguments)
        return
    progress = job.progress
    print_fields(
        {
            "id": job.id,
            "name": job.name,
            "queue": job.queue,
            "state": job.state,
            "progress": None if progress is None else describe_progress(progress),
            "attempts": f"{job.attempts} of {job.max_attempts}",
            "priority": job.priority,
            "pushed at": format_time(job.created_at),
            "lease ends" if job.state == "running" else "due at": (
                "after another job with the same key" if job.available_at is None else format_time(job.available_at)
            ),
            "deadline": format_time(job.deadline),
            "ordered by": job.ordered_by,
            "batch": job.batch,
            "worker": job.worker,
            "last error": job.last_error,
            **{name: json.dumps(value, ensure_ascii=False) for name, value in arguments.items()},
        }
    )


# --- failed jobs


@main.group()
def failed() -> None:
    """
    List, show, retry and delete failed jobs.
    """


def _parse_moment(context: click.Context, option: click.Parameter, value: str | None) -> datetime | None:
    if value is None:
        return None
    try:
        moment = datetime.fromisoformat(value)
    except ValueError:
        raise WrongUsage(
            f"--{option.name} must be a day as in 2026-01-31 or a time as in 2026-01-31T12:00:00+01:00, got {value!r}"
        ) from None
    return moment if moment.utcoffset() is not None else moment.replace(tzinfo=UTC)


# Strings, because newer versions of click match an enum by its members' names.
REASONS = click.Choice([reason.value for reason in Reason], case_sensitive=False)

takes_ids: Decorator = with_options(
    click.argument("ids", type=JOB_ID, nargs=-1, metavar="[ID]…"),
    click.option("--id", "more_ids", type=JOB_ID, multiple=True, metavar="ID", help="The job with this id. Repeatable."),
)
takes_filters: Decorator = with_options(
    click.option("--queue", metavar="QUEUE", help="Only jobs of this queue."),
    click.option("--name", metavar="NAME", help="Only jobs with this name."),
    click.option("--reason", type=REASONS, metavar="REASON", help=f"Only jobs with this reason: {', '.join(Reason)}."),
    click.option("--error", metavar="TEXT", help="Only jobs with this text in the error's class or message."),
    click.option("--since", metavar="DATE", callback=_parse_moment, help="Only jobs that failed since this day (2026-01-31) or UTC time."),
    click.option("--before", metavar="DATE", callback=_parse_moment, help="Only jobs that failed before it."),
)
takes_dry_run: Decorator = click.option("--dry-run", is_flag=True, help="Only say how many jobs that would be.")


@failed.command("list")
@takes_filters
@click.option("--group", is_flag=True, help="Count them by job and error instead.")
@click.option("--limit", type=click.IntRange(min=1), default=50, show_default=True, help="Show at most this many.")
@takes_json
@takes_database
def list_failed(limit: int, as_json: bool, group: bool, **filters: Any) -> None:
    """
    List failed jobs, the newest first.
    """
    if group:
        _list_groups(limit, as_json, filters)
        return
    jobs, width = open_queue().failed.list(**filters, limit=limit), terminal_width()
    if as_json:
        # Neither the payload, which holds argument values, nor the traceback, which `show` prints.
        names = ("id", "queue", "name", "priority", "attempts", "max_attempts", "reason", "error_class", "error_message", "worker")
        times = ("failed_at", "created_at", "due_at", "deadline")
        print_json([{name: getattr(job, name) for name in (*names, *times)} for job in jobs])
        return
    if not jobs:
        click.echo("no failed jobs")
        return
    rows = [(job.id, format_time(job.failed_at), job.queue, job.name, f"{job.attempts} of {job.max_attempts}", job.reason) for job in jobs]
    head, *lines = table(("id", "failed at", "queue", "name", "attempts", "reason"), rows, numbers=[0])
    click.echo(cut(head, width))
    for job, line in zip(jobs, lines, strict=True):
        click.echo(cut(line, width))
        if error := ": ".join(filter(None, (printable(job.error_class or ""), first_line_of(job.error_message or "")))):
            click.echo(cut(f"    {error}", width))


def _list_groups(limit: int, as_json: bool, filters: dict[str, Any]) -> None:
    groups, width = open_queue().failed.groups(**filters, limit=limit), terminal_width()
    if as_json:
        print_json([asdict(group) for group in groups])
        return
    rows = [(one.count, one.name, one.reason, printable(one.error_class or "-"), format_time(one.last_failed_at)) for one in groups]
    head = ("jobs", "name", "reason", "error", "last")
    print_lines(cut(line, width) for line in (table(head, rows, numbers=[0]) if rows else ["no failed jobs"]))


@failed.command()
@click.argument("id", type=JOB_ID)
@takes_arguments
@takes_database
def show(id: int, with_arguments: bool) -> None:
    """
    Show one failed job with its traceback.
    """
    job = open_queue().failed.get(id)
    if job is None:
        raise Failure(f"there is no failed job {id}")
    rows = {
        "id": job.id,
        "name": job.name,
        "queue": job.queue,
        "reason": job.reason,
        "failed at": format_time(job.failed_at),
        "worker": job.worker,
        "attempts": f"{job.attempts} of {job.max_attempts}",
        "priority": job.priority,
        "pushed at": format_time(job.created_at),
        "due at": format_time(job.due_at),
        "deadline": format_time(job.deadline),
        "unique key": job.unique_key,
        "headers": job.headers,
        "arguments": json.dumps(_arguments(id), ensure_ascii=False) if with_arguments else _describe_arguments(job.payload),
        "error": job.error_class,
    }
    message = (job.error_message or "").rstrip()
    if "\n" not in message:
        rows["error"] = ": ".join(filter(None, (job.error_class, message)))
        message = ""
    print_fields(rows)
    for text in (message, (job.traceback or "").rstrip()):
        if text:
            click.echo(f"\n{printable(text, keep_newlines=True)}")


@failed.command()
@takes_ids
@takes_filters
@click.option("--all", "everything", is_flag=True, help="All failed jobs.")
@click.option("--rate", type=click.FloatRange(min=0, min_open=True), metavar="N", help="At most N jobs a second.")
@takes_dry_run
@takes_database
def retry(ids: Sequence[int], more_ids: Sequence[int], everything: bool, rate: float | None, dry_run: bool, **filters: Any) -> None:
    """
    Put failed jobs back on their queues.

    They start again with their first attempt, and keep their ids.
    """
    ids = (*ids, *more_ids)
    _check_selection(ids, filters, everything)
    failures = open_queue().failed
    if dry_run:
        _say_how_many(failures, "put back", ids, filters)
    else:
        _change(partial(failures.retry, rate=rate), "put back", ids, filters, everything)


@failed.command()
@takes_ids
@takes_filters
@click.option("--all", "everything", is_flag=True, help="All failed jobs. Asks first.")
@click.option("--yes", is_flag=True, help="Do not ask.")
@takes_dry_run
@takes_database
def forget(ids: Sequence[int], more_ids: Sequence[int], everything: bool, yes: bool, dry_run: bool, **filters: Any) -> None:
    """
    Delete failed jobs.
    """
    ids = (*ids, *more_ids)
    _check_selection(ids, filters, everything)
    failures = open_queue().failed
    if dry_run:
        _say_how_many(failures, "deleted", ids, filters)
        return
    if everything and not yes and (count := failures.count()):
        click.confirm(f"Delete {plural(count, 'failed job')} for good? (--yes does not ask)", abort=True, err=True)
    _change(failures.forget, "deleted", ids, filters, everything)


def _say_how_many(failures: FailedJobs, done: str, ids: Sequence[int], filters: dict[str, Any]) -> None:
    count = sum(failures.get(id) is not None for id in set(ids)) if ids else failures.count(**filters)
    click.echo(f"{plural(count, 'job')} would be {done}")


def _check_selection(ids: Sequence[int], filters: dict[str, Any], everything: bool) -> None:
    if [bool(ids), any(value is not None for value in filters.values()), everything].count(True) != 1:
        raise WrongUsage("say which jobs: --id, or filters such as --queue, --name and --before, or --all")


def _change(change: Callable[..., int], done: str, ids: Sequence[int], filters: dict[str, Any], everything: bool) -> None:
    """
    Retry or delete the selected jobs, and print how many there were.
    """
    if ids:
        _change_each(ids, lambda id: change(id=id), done, "there is no failed job")
    else:
        count = change(**filters, all=everything)
        click.echo(f"{plural(count, 'job')} {done}")
        if not count and filters["name"]:
            names = sorted({group.name for group in open_queue().failed.groups()})
            if names and filters["name"] not in names:
                click.echo(f"the failed jobs are named: {', '.join(names)}")


def _change_each(ids: Sequence[int], change: Callable[[int], int], done: str, problem: str) -> None:
    """
    Change jobs one by one, and name those that are not there.
    """
    missing: list[int] = []
    locked: list[str] = []
    for id in dict.fromkeys(ids):
        try:
            if not change(id):
                missing.append(id)
        except LockTimeout as error:
            locked.append(str(error))
    if count := len(set(ids)) - len(missing) - len(locked):
        click.echo(f"{plural(count, 'job')} {done}")
    if missing or locked:
        raise Failure("; ".join([*([f"{problem} {', '.join(map(str, missing))}"] if missing else []), *locked]))


# --- output


def _arguments(id: int) -> dict[str, JSON] | None:
    return open_queue(needs_app=True).arguments(id)


def _describe_arguments(payload: str) -> str:
    """
    Name the arguments and say how large they are. Their values are not shown.
    """
    size = plural(len(payload.encode("utf-8", "surrogatepass")), "byte")
    try:
        return f"{', '.join(from_json(payload)) or 'none'} ({size}, shown with --arguments)"
    except ArgumentError:
        return f"{size} that are not a JSON object"
