"""
`sqlqueue jobs follow`: prints a job's output as it comes.
"""

import json
import signal
from collections.abc import Callable

import click

from sqlqueue._admin.jobs.display import shown_state
from sqlqueue._admin.jobs.output_display import HIDDEN_ITEM, TEXT, describe_item, hidden
from sqlqueue._admin.jobs.records import JobRecord
from sqlqueue._admin.jobs.states import QUEUED
from sqlqueue._model.runs.output import RESTART, Output
from sqlqueue._model.text.public_names import with_public_names
from sqlqueue._queue import Queue, parts_of

from .app import Failure, takes_database, warn
from .job_options import JOB_ID, no_such_job, open_with_jobs
from .output import print_result, printable, reserve_stdout

__all__ = ["follow_job"]


@click.command("follow")
@click.argument("id", type=JOB_ID)
@click.option(
    "--after",
    type=click.IntRange(0, 10**18),
    default=0,
    metavar="POSITION",
    help="Resume after the item with this position, which --json prints.",
)
@click.option("--json", "as_json", is_flag=True, callback=reserve_stdout, help="Print a line of JSON for each item.")
@takes_database
def follow_job(id: int, after: int, as_json: bool) -> None:
    """
    Print a job's output and log as they come, until the job has ended.

    Strings are printed as running text, and other values as JSON. A retry or a wait is no end. The exit code is 1 if
    the job has failed or was cancelled, and 130 after Ctrl-C, which leaves the job running. Give --app, or the values
    of a queued or failed job are hidden.
    """
    transcript = _Transcript()
    try:
        job = _follow(open_with_jobs(), id, after, _print_json if as_json else transcript.print)
    except KeyboardInterrupt:
        raise click.exceptions.Exit(128 + signal.SIGINT) from None
    finally:
        transcript.end_line()
    if job is None:
        click.echo(f"job {id} has ended, and is not among the failed jobs", err=True)
    elif shown_state(job) == "cancelled":
        raise Failure(f"job {id} was cancelled")
    elif job.state == "failed":
        error = f": {with_public_names(job.last_error)}" if job.last_error else ""
        raise Failure(f"job {id} has failed ({job.reason}){error}")
    else:
        click.echo(f"job {id} is {job.state}", err=True)


def _follow(queue: Queue, id: int, after: int, show: Callable[[Output], None]) -> JobRecord | None:
    """
    Show the output up to the job's end. Returns the ended job, if it has left a record.
    """
    parts = parts_of(queue)
    parts.database.require_output()
    reports = parts.admin.reports
    job = reports.record(id)
    if (may_show := reports.may_show_output(id)) is None:
        raise no_such_job(id)
    if job is not None and job.arguments is None:
        warn(f"the values are hidden, because only the code of {job.name} says whether it is sensitive: add --app")
    if job is not None and job.state in QUEUED and job.state != "running":
        click.echo(f"job {id} is {job.state}", err=True)
    while job is None or job.state in QUEUED or job.has_output:
        for item in parts.admin.output.follow(id, after=after, logs=True, hides_secrets=True):
            show(item if may_show else hidden(item))
            after = item.position
        job = reports.record(id)
        if job is None or job.state not in QUEUED:  # otherwise it has just been retried
            break
    return job


def _print_json(item: Output) -> None:
    fields = {name: getattr(item, name) for name in Output.__dataclass_fields__}
    print_result(json.dumps(fields | {"at": item.at.isoformat()}))


class _Transcript:
    """
    Prints items for a person, with a heading wherever the step changes.
    """

    def __init__(self) -> None:
        self._step: str | None = None
        self._kind = ""
        self._is_in_line = False

    def print(self, item: Output) -> None:
        kind, text = describe_item(item)
        source = "the handler" if item.step is None else f"step {printable(item.step)}"
        if kind == RESTART:
            dropped = "its latest values" if item.since else "its values"
            self._print_line(f"-- {source} {printable(text)}: disregard {dropped} above")
        elif item.step != self._step:
            self._print_line(f"-- {source}")
        elif kind == self._kind == HIDDEN_ITEM:
            return
        self._step = item.step
        self._kind = kind
        if kind == TEXT and text:
            self._is_in_line = not text.endswith("\n")
            click.echo(printable(text, keep_newlines=True), nl=False)
        elif kind not in (TEXT, RESTART):
            self._print_line(printable(text, keep_newlines=True))

    def end_line(self) -> None:
        if self._is_in_line:
            self._is_in_line = False
            click.echo()

    def _print_line(self, line: str) -> None:
        self.end_line()
        click.echo(line)
