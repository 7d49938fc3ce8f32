"""
`sqlqueue push` and `sqlqueue jobs`: commands for single jobs.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

import click

from .._admin.job_queries import STATES
from .._jobs.serialization import from_json
from .._queue import parts_of
from ..errors import ArgumentError, UnknownJob
from .app import Failure, WrongUsage, main, open_queue, takes_database, user_code
from .job_options import JOB_ID, arguments_of, change_each, takes_arguments, takes_json
from .output import (
    cut,
    describe_progress,
    format_time,
    print_fields,
    print_json,
    print_lines,
    table,
    terminal_width,
)

__all__ = ["MOST_BATCHES", "MOST_RUNNING", "jobs", "push"]

MOST_BATCHES, MOST_RUNNING = 10, 20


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
        parts_of(queue).registry.load()
    try:
        parts_of(queue).registry.find(name).signature.decode(payload)
    except UnknownJob:
        if known := sorted(job for jobs in parts_of(queue).registry.queues().values() for job in jobs):
            raise WrongUsage(f"the application has no job {name}; it has: {', '.join(known)}") from None
    given = {option: value for option, value in options.items() if value is not None}
    pushed = parts_of(queue).database.write(lambda connection: queue.push_named(connection, name, payload, **given))
    click.echo(f"pushed {name} as job {pushed.id}" if pushed.created else f"nothing pushed: job {pushed.id} has the same key")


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
    change_each(ids, open_queue().cancel, "cancelled", "no job waits or runs with the id")


@jobs.command("run")
@click.argument("ids", type=JOB_ID, nargs=-1, required=True, metavar="ID…")
@takes_database
def run_jobs(ids: Sequence[int]) -> None:
    """
    Let jobs run now that wait for their time or their next attempt.
    """
    change_each(ids, open_queue().run_now, "due now", "no job waits for its time with the id")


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
    arguments = {"arguments": arguments_of(id)} if with_arguments else {}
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
