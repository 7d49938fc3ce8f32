"""
The filters that `jobs list` shares with the commands that change what it lists.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import click

from sqlqueue._admin.jobs.headers import parse_headers
from sqlqueue._admin.jobs.job_filter import JobFilter
from sqlqueue._admin.jobs.search_terms import parse_search

from ._types import TIMESTAMP
from .app import Decorator, WrongUsage
from .job_options import JOB_ID, JOB_IDS, takes_queue

__all__ = ["filter_of", "selection_of", "takes_filters", "takes_selection"]

ARGUMENTS = "sqlqueue.searched_arguments"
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


def takes_selection[F: Callable[..., Any]](command: F) -> F:
    """
    Add the ids and filters that `selection_of` reads. The command adds its own `--state`.
    """
    options: tuple[Decorator, ...] = (
        click.argument("ids", nargs=-1, callback=_ids_and_arguments, metavar="[ID… | NAME=VALUE…]"),
        click.option("--search", multiple=True, metavar="WORD", help="Only jobs that «jobs list WORD» finds."),
        takes_filters,
        click.option("--after-id", type=JOB_ID, metavar="ID", help="Only higher ids."),
        click.option("--before-id", type=JOB_ID, metavar="ID", help="Only lower ids."),
    )
    for option in reversed(options):
        command = option(command)
    return command


def _ids_and_arguments(context: click.Context, parameter: click.Parameter, words: Sequence[str]) -> list[int]:
    """
    A click callback that returns the ids, and keeps the arguments for the search.

    Any other word is refused. As a search, a mistyped id could change other jobs.
    """
    context.meta[ARGUMENTS] = [word for word in words if "=" in word]
    others = [word for word in words if "=" not in word]
    if names := [word for word in others if word[:1].isalpha()]:
        raise WrongUsage(f"{names[0]!r:.50} is no id: select jobs with --name, --search or NAME=VALUE")
    return [id for word in others for id in JOB_IDS.convert(word, parameter, context)]


def selection_of(
    *, ids: Sequence[int], search: Sequence[str], state: str | None, default_state: str, **options: Any
) -> tuple[Sequence[int], JobFilter]:
    """
    The ids, or else the filter, of a command that changes jobs. A blank value, as of an unset variable, is refused.
    """
    search = [*click.get_current_context().meta[ARGUMENTS], *search]
    values = [word.split("=", 1)[-1] for word in (*search, *options["headers"])]
    if any(value is not None and not value.strip() for value in (*values, options["key"], options["fair_by"])):
        raise WrongUsage("a filter is empty: give it a value, or leave it out")
    wanted = filter_of(search, state=state or default_state, **options)
    has_filters = state is not None or replace(wanted, headers=wanted.headers or None) != JobFilter(state=wanted.state)
    if bool(ids) == has_filters:
        raise WrongUsage("give either ids, or filters such as --name, --queue and order_id=4711")
    return ids, wanted


def _quoted(word: str) -> str:
    """
    Restore the quotes that the shell has taken from city="New York".
    """
    key, equals, value = word.rpartition("=")
    if " " not in value or value.startswith(("'", '"')):
        return word
    quote = "'" if '"' in value else '"'
    return f"{key}{equals}{quote}{value}{quote}"
