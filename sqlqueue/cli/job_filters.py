"""
The filters that `jobs list` shares with the commands that change what it lists.
"""

from collections.abc import Callable, Sequence
from typing import Any

import click

from sqlqueue._admin.jobs.headers import parse_headers
from sqlqueue._admin.jobs.job_filter import JobFilter
from sqlqueue._admin.jobs.search_terms import parse_search

from ._types import TIMESTAMP
from .app import Decorator
from .job_options import JOB_ID, takes_queue

__all__ = ["filter_of", "takes_filters"]

OPTIONS: tuple[Decorator, ...] = (
    takes_queue,
    click.option("--name", metavar="NAME", help="Only jobs with exactly this name."),
    click.option("--key", metavar="KEY", help="Only the job that holds this unique key. Needs --name."),
    click.option("--fair-by", metavar="KEY", help="Only jobs with this fair key."),
    click.option(
        "--header",
        "headers",
        multiple=True,
        metavar="NAME=VALUE",
        help="Only jobs with exactly this header. Repeatable.",
    ),
    click.option("--batch", type=JOB_ID, metavar="ID", help="Only members of this batch."),
    click.option(
        "--since",
        type=TIMESTAMP,
        help="Only jobs that ended (or, if queued, were pushed) since then: 1h (ago), 2026-01-31.",
    ),
    click.option(
        "--before", type=TIMESTAMP, help="Only jobs that ended (or, if queued, were pushed) before this time."
    ),
)


def takes_filters[F: Callable[..., Any]](command: F) -> F:
    """
    Add the options that `filter_of` reads. The command adds its own `--state` and search.
    """
    for option in reversed(OPTIONS):
        command = option(command)
    return command


def filter_of(search: Sequence[str], *, headers: Sequence[str], **options: Any) -> JobFilter:
    return JobFilter(terms=parse_search(" ".join(map(_quoted, search))), headers=parse_headers(headers), **options)


def _quoted(word: str) -> str:
    """
    Restore the quotes that the shell has taken from city="New York".
    """
    key, equals, value = word.rpartition("=")
    if " " not in value or value.startswith(("'", '"')):
        return word
    quote = "'" if '"' in value else '"'
    return f"{key}{equals}{quote}{value}{quote}"
