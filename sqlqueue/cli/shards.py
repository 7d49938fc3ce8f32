"""
Commands on a queue with shards. Each command knows one database, and runs once for each shard.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial, wraps
from typing import Any

import click

from sqlqueue._admin.shards import ask_shards
from sqlqueue._database import missing_file
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._queue import Queue, parts_of

from .errors import Failure, NotHere, WrongUsage, in_one_line
from .output import COLLECTED, REPORT, Collected, print_json, print_result

__all__ = ["CURRENT_SHARD", "FIRST_ANSWER", "HasShards", "on_all_shards"]

CURRENT_SHARD = "sqlqueue.shard"
FIRST_ANSWER = "sqlqueue.first_answer"
ID_OPTIONS = ("id", "ids", "more_ids", "batch", "after_id", "before_id")
VERSIONS = ("version", "previous_version")  # the lowest one counts, not their sum

type Question = Callable[[QueueDatabase], object]


class HasShards(Exception):
    """
    Makes `on_all_shards` rerun a command for each shard. Raised before it has done anything.

    Args:
        ask_first: a query that first runs on all shards at once. The command runs where it succeeded.
    """

    def __init__(self, queue: Queue, *, one_is_enough: bool, ask_first: Question = QueueDatabase.now) -> None:
        self.shards: Mapping[str, Queue] = parts_of(queue).shards
        self.one_is_enough: bool = one_is_enough
        self.ask_first: Question = ask_first


def on_all_shards(command: Callable[..., None]) -> Callable[..., None]:
    @wraps(command)
    def run(**options: Any) -> None:
        try:
            command(**options)
            return
        except HasShards as error:
            request = error
        if any(options.get(name) for name in ID_OPTIONS):
            raise WrongUsage(f"each shard has its own ids, so name one with --shard: {', '.join(request.shards)}")
        if as_json := REPORT in click.get_current_context().meta:
            click.get_current_context().meta[REPORT].json = None  # each shard reports it again
        results: dict[str, Collected] = {}
        errors: dict[str, Failure] = {}
        try:
            _run_on_each(request, partial(command, **options), results, errors, has_headings=not as_json)
        finally:  # also after Ctrl-C or a declined question, because earlier shards have changed
            click.get_current_context().meta.pop(COLLECTED, None)
            passed = [result for name, result in results.items() if name not in errors]
            failed = {name: str(error) for name, error in errors.items() if not (passed and isinstance(error, NotHere))}
            if reports := {name: result.json for name, result in results.items() if result.json is not None}:
                print_json(_summary(reports, failed))
        totals: Counter[str] = Counter()
        for result in passed:
            totals.update(result.totals)
        if totals and not as_json:
            without = f" without {', '.join(failed)}" if failed else ""
            click.echo(f"total{without}: {', '.join(f'{what} {count}' for what, count in totals.items())}")
        if not passed and all(isinstance(error, WrongUsage) for error in errors.values()):
            raise next(iter(errors.values()))
        if failed and not (request.one_is_enough and passed):
            raise Failure(f"the command failed on shard {', '.join(failed)}")
        click.get_current_context().exit(max(result.exit_code for result in passed))

    return run


def _run_on_each(
    request: HasShards,
    command: Callable[[], None],
    results: dict[str, Collected],
    errors: dict[str, Failure],
    *,
    has_headings: bool,
) -> None:
    shards = request.shards
    meta = click.get_current_context().meta
    for name, answer in ask_shards(shards, lambda name: _ask(shards[name], request.ask_first)).items():
        result = Collected()
        results[name] = result
        meta[CURRENT_SHARD] = shards[name]
        meta[FIRST_ANSWER] = answer
        meta[COLLECTED] = result
        if has_headings:
            print_result(f"-- shard {name}")  # a comment in the output of `migrate --sql`
        try:
            with in_one_line():
                if isinstance(answer, Exception):
                    raise answer
                command()
        except click.exceptions.Exit as verdict:
            result.exit_code = verdict.exit_code
        except Failure as error:
            errors[name] = error
            click.echo(f"shard {name}: {error.message}", err=True)
        if has_headings:
            print_result()


def _ask(shard: Queue, question: Question) -> object:
    database = parts_of(shard).database
    if missing_file(database.engine) is not None:  # connecting would create a missing SQLite file
        return None
    return question(database)


def _summary(reports: Mapping[str, Any], failed: Mapping[str, str]) -> Any:
    """
    Merge the shards' reports into JSON of the same shape as for one database.
    """
    first = next(iter(reports.values()))
    if not isinstance(first, dict):
        return _merged(reports)
    merged = {}
    for key in dict.fromkeys(key for report in reports.values() for key in report):
        values = {name: report[key] for name, report in reports.items() if key in report}  # one may have failed early
        merged[key] = min(values.values()) if key in VERSIONS else _merged(values)
    return merged | {"shards": reports, "failed_shards": failed}


def _merged(values: Mapping[str, Any]) -> Any:
    """
    Merge the shards' JSON values: add numbers, "or" flags, and join collections, whose items name their shard.
    """
    if None in values.values():  # unknown on one shard
        return None
    first = next(iter(values.values()))
    if isinstance(first, dict):
        return {f"{name}: {key}": item for name, value in values.items() for key, item in value.items()}
    if isinstance(first, list):
        items = [
            item | {"shard": name} if isinstance(item, dict) else item
            for name, value in values.items()
            for item in value
        ]
        return sorted(set(items)) if all(isinstance(item, str) for item in items) else items
    if isinstance(first, bool):
        return any(values.values())
    return sum(values.values()) if isinstance(first, int) else first
