"""
Options and helpers shared by the job commands.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import click

from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import LockTimeout

from ._types import QUEUE
from .app import Decorator, Failure, open_queue, open_whole_queue, user_code
from .output import print_report, start_json
from .shards import FIRST_ANSWER, HasShards

__all__ = [
    "JOB_ID",
    "JOB_IDS",
    "LIMIT",
    "change_each",
    "joined_ids",
    "no_such_job",
    "open_with_cutoff",
    "open_with_jobs",
    "print_changed",
    "reports_json",
    "takes_arguments",
    "takes_json",
    "takes_limit",
    "takes_queue",
]


class _Id(click.IntRange):
    """
    An id, also as the dashboard prints it: #4711.
    """

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if isinstance(value, str):
            value = value.strip().removeprefix("#")
        return super().convert(value, param, ctx)


class _Ids(_Id):
    """
    A click type for ids separated by commas or whitespace.
    """

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        words = str(value).replace(",", " ").split() or [value]  # an empty value gets the error of a wrong id
        return [_Id.convert(self, word, param, ctx) for word in words]


def joined_ids(context: click.Context, parameter: click.Parameter, lists: Sequence[list[int]]) -> tuple[int, ...]:
    """
    A click callback that flattens repeated lists of ids.
    """
    return tuple(id for ids in lists for id in ids)


JOB_ID = _Id(1, 2**63 - 1)
JOB_IDS = _Ids(1, 2**63 - 1)
LIMIT = click.IntRange(1, 10**9)
_json_option = partial(click.option, "--json", "as_json", is_flag=True, callback=start_json, help="Print JSON.")
takes_json: Decorator = _json_option()
reports_json: Decorator = _json_option(expose_value=False)  # for commands that only use `print_report`
takes_limit: Decorator = click.option(
    "--limit", type=LIMIT, default=50, show_default=True, help="Show at most this many."
)
takes_queue: Decorator = click.option("--queue", type=QUEUE, metavar="QUEUE", help="Only jobs of this queue.")
takes_arguments: Decorator = click.option(
    "--arguments", "with_arguments", is_flag=True, help="Print the arguments, except sensitive ones. Needs --app."
)


def change_each(
    ids: Sequence[int], change: Callable[[int], int], done: str, problem: str | Callable[[int], str]
) -> None:
    """
    Change jobs one by one, and report those that are unchanged or locked.

    Args:
        problem: the words before the ids of the unchanged jobs, or a function that explains each of them.
    """
    count = 0
    missing: list[int] = []
    locked: dict[int, str] = {}
    try:
        for id in dict.fromkeys(ids):
            try:
                if change(id):
                    count += 1
                else:
                    missing.append(id)
            except LockTimeout as error:
                locked[id] = str(error)
    finally:
        print_changed(count, done, unchanged_ids=missing, locked_ids=list(locked))
    if missing or locked:
        if callable(problem):
            reasons = list(map(problem, missing))
        else:
            reasons = [f"{problem} {', '.join(map(str, missing))}"] if missing else []
        raise Failure("; ".join([*reasons, *locked.values()]))


def print_changed(count: int, done: str, **fields: object) -> None:
    """
    Report how many of the jobs whose ids were given have changed. If none has, the text is left to the error.
    """
    print_report(*[f"{plural(count, 'job')} {done}"] if count else [], changed=count, **fields)


def no_such_job(id: int) -> Failure:
    return Failure(
        f"there is no job {id}: it finished without keep=…, its record has expired, or its push was not committed"
    )


def open_with_jobs(*, needs_app: bool = False) -> Queue:
    queue = open_queue(needs_app=needs_app)
    with user_code("imports"):
        parts_of(queue).registry.import_all()
    return queue


def open_with_cutoff[T](read_cutoff: Callable[[QueueDatabase], T], *, needs_app: bool = False) -> tuple[Queue, T]:
    """
    Open the queue, and read an id or time that excludes later jobs. It is read on all shards before any is changed.
    """
    queue = open_whole_queue(needs_app=needs_app)
    if queue.shards:
        raise HasShards(queue, one_is_enough=False, ask_first=read_cutoff)
    cutoff: T | None = click.get_current_context().meta.get(FIRST_ANSWER)
    return queue, read_cutoff(parts_of(queue).database) if cutoff is None else cutoff
