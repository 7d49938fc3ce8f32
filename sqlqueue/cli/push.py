"""
`sqlqueue push`: pushes one job, or prints the SQL that does.
"""

from typing import Any

import click

from sqlqueue._database import OFFLINE_URLS
from sqlqueue._database.dialects.urls import offline_name
from sqlqueue._model.arguments.json_codecs import JSON
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.arguments.typed_values import syntax_error
from sqlqueue._model.jobs.options import PushOptions
from sqlqueue._model.text import shell
from sqlqueue._producer.plain_sql import check_plain, render_push
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import ArgumentError, UnknownJob
from sqlqueue.install._tables import tables_of

from ._types import DURATION, QUEUE, choice
from .app import WrongUsage, find_queue, load_jobs, open_queue, takes_database, warn
from .job_options import reports_json
from .output import print_report, print_result, reserve_stdout

__all__ = ["push"]


@click.command()
@click.argument("name")
@click.argument("arguments", default="{}", metavar="[JSON]")
@click.option("--queue", type=QUEUE, metavar="QUEUE", help="Push to this queue instead of the job's own.")
@click.option("--delay", type=DURATION, help="Run the job after this time, as in 90 or 5m.")
@click.option("--unique", metavar="KEY", help="Push nothing while another job of this name has the same key.")
@click.option(
    "--fair-by", metavar="KEY", help="Share the workers fairly with the jobs of other keys, such as other tenants."
)
@click.option("--sql", is_flag=True, callback=reserve_stdout, help="Print the SQL of this push, and push nothing.")
@click.option("--dialect", type=choice(OFFLINE_URLS), help="With --sql: the kind of database, so that none is needed.")
@reports_json
@takes_database
def push(name: str, arguments: str, *, sql: bool = False, dialect: str | None = None, **options: Any) -> None:
    """
    Push one job.

    JSON holds the arguments by name, as in '{"order_id": 7}'. If the application has jobs, NAME must be one of them and
    take these arguments.
    """
    if dialect is not None and not sql:
        raise WrongUsage("--dialect needs --sql")
    payload = _read_arguments(arguments)
    queue = find_queue() if dialect is not None else open_queue(shards="one", needs="url" if sql else "tables")
    load_jobs(queue)
    given = {option: value for option, value in options.items() if value is not None}
    if sql:
        print_result(_as_sql(queue, name, payload, given, dialect))
        return
    _check_call(queue, name, payload)
    pushed = parts_of(queue).database.write(lambda connection: queue.push_named(connection, name, payload, **given))
    job = f"job {pushed.id}"
    line = f"pushed {name} as {job}" if pushed.created else f"nothing pushed: {job} has the same key"
    print_report(line, id=pushed.id, created=pushed.created)


def _read_arguments(text: str) -> dict[str, JSON]:
    try:
        return from_json(text)
    except ArgumentError:
        example = shell.quote('{"order_id": 7}')
        raise WrongUsage(f"the arguments must be a JSON object, as in {example}{syntax_error(text)}") from None


def _check_call(queue: Queue, name: str, payload: dict[str, JSON]) -> None:
    registry = parts_of(queue).registry
    try:
        registry.find(name).signature.decode(payload)
    except UnknownJob:
        if known := sorted(job.name for job in registry.jobs()):
            raise WrongUsage(f"the application has no job {name}; it has: {', '.join(known)}") from None


def _as_sql(queue: Queue, name: str, payload: dict[str, JSON], options: dict[str, Any], dialect: str | None) -> str:
    parts = parts_of(queue)
    check_plain(name, payload, PushOptions.of(options), parts.registry)
    _check_call(queue, name, payload)
    job = parts.pusher.bind_named(name, payload, options)
    parts.pusher.check_size(job)
    if job.options.shard not in (None, parts.database.shard):
        raise WrongUsage(f"{name} has to be pushed on the shard {job.options.shard}: add --shard {job.options.shard}")
    if parts.pusher.headers.functions:
        warn("this SQL lacks the headers that your application fills in at each push, such as a trace or a tenant")
    if dialect is None:
        assert parts.database.source is not None
        dialect = offline_name(parts.database.source)
    return render_push(job, tables_of(queue), dialect)
