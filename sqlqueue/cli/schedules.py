"""
`sqlqueue schedules list`, `pause`, `resume`, `run` and `forget`.
"""

from collections.abc import Iterator
from dataclasses import asdict

import click

from sqlqueue._queue import parts_of
from sqlqueue._schedules.rules import format_in_zone
from sqlqueue._schedules.schedules import run_and_describe
from sqlqueue._schedules.values import ScheduleInfo

from .app import NotHere, WrongUsage, open_queue, setting, takes_database
from .job_options import reports_json, takes_json
from .output import add_to_total, print_json, print_lines, print_report, say_if_cut, table

__all__ = ["schedules"]

DEFAULT_LIMIT = 200
WRITTEN_BY = "schedules declared in code appear once a worker has started"


@click.group()
def schedules() -> None:
    """
    List, pause, resume, run and forget schedules.
    """


@schedules.command("list")
@click.option("--search", default="", metavar="TEXT", help="Only schedules with this text in their name.")
@click.option("--failing", is_flag=True, help="Only schedules that cannot push their job.")
@click.option(
    "--limit", type=click.IntRange(min=1), help=f"Show at most this many.  [default: {DEFAULT_LIMIT}; all with --json]"
)
@takes_json
@takes_database
def list_schedules(search: str, failing: bool, limit: int | None, as_json: bool) -> None:
    """
    List schedules, with their last and next times in their own zones, and what they have skipped.
    """
    limit = limit or (None if as_json else DEFAULT_LIMIT)
    found = open_queue().schedules.list(search=search, failing=failing, limit=limit and limit + 1)
    is_cut = found != found[:limit]
    if as_json:
        print_json([asdict(info) for info in found[:limit]])
        say_if_cut(is_cut)
        return
    add_to_total("listed", len(found[:limit]))
    if not found:
        click.echo("no schedule matches" if search or failing else f"no schedules: {WRITTEN_BY}")
        return
    rows = [_cells(info) for info in found[:limit]]
    head, *lines = table(("name", "due", "state", "last", "job", "next", "in words"), rows)
    print_lines([head])
    for line, info in zip(lines, found, strict=False):
        print_lines([line, *_remarks(info)])
    say_if_cut(is_cut, "raise --limit, or use --search")


@schedules.command()
@click.argument("name")
@reports_json
@takes_database
def pause(name: str) -> None:
    """
    Pause a schedule until it is resumed.
    """
    if not open_queue().schedules.pause(name):
        raise NotHere(f"there is no schedule {name}: {WRITTEN_BY}")
    print_report(f"{name} is paused: sqlqueue schedules resume {name}", paused=[name])


@schedules.command()
@click.argument("name")
@reports_json
@takes_database
def resume(name: str) -> None:
    """
    Resume a schedule that is paused, or that a wrong clock has postponed.
    """
    if not open_queue().schedules.resume(name):
        raise NotHere(f"there is no schedule {name}: {WRITTEN_BY}")
    print_report(f"{name} resumed", resumed=[name])


@schedules.command()
@click.argument("name")
@reports_json
@takes_database
def run(name: str) -> None:
    """
    Push the job of a schedule now. Its next time does not change.

    A schedule that your code declares needs the application: --app.
    """
    queue = open_queue()
    if setting("app") is None:
        found = queue.schedules.get(name)
        if found is None or not found.stored:
            raise WrongUsage(
                f"no application, and no stored schedule {name}: name your Queue, as in --app shop.jobs:queue"
            )
    parts = parts_of(queue)
    parts.registry.import_all()
    if parts.database.shard is not None and name not in parts.schedules.by_name and queue.schedules.get(name) is None:
        raise NotHere(f"there is no schedule {name}")
    pushed, message = run_and_describe(queue.schedules, name)
    print_report(message, pushed=[pushed] if pushed else [])


@schedules.command()
@click.argument("name")
@reports_json
@takes_database
def forget(name: str) -> None:
    """
    Delete a schedule that was made at run time, or that is no longer in your code.
    """
    if not open_queue().schedules.forget(name):
        raise NotHere(f"there is no schedule {name}")
    print_report(f"{name} is deleted", deleted=[name])


def _cells(info: ScheduleInfo) -> tuple[object, ...]:
    next_at = format_in_zone(info.next_at, info.rule) if info.active and not info.paused else "-"
    last_at = "-" if info.last_at is None else format_in_zone(info.last_at, info.rule)
    pushed = f"batch {info.last_job_id}" if info.last_is_batch else info.last_job_id or "-"
    return info.name, info.rule, info.state, last_at, pushed, next_at, info.description


def _remarks(schedule: ScheduleInfo) -> Iterator[str]:
    if schedule.error:
        yield f"    cannot push: {schedule.error}"
    if schedule.skipped_at:
        yield f"    skipped {format_in_zone(schedule.skipped_at, schedule.rule)}: {schedule.skip_reason}"
