"""
The commands about schedules: `schedules list`, `pause`, `resume` and `run`.
"""

from __future__ import annotations

from dataclasses import asdict

import click

from .._schedules.statements import ScheduleInfo
from .app import Failure, main, open_queue, takes_database
from .output import cut, format_time, print_json, print_lines, table, terminal_width

__all__ = ["schedules"]

WRITTEN_BY = "a worker writes those of your code when it starts"


@main.group()
def schedules() -> None:
    """
    List, pause, resume and run schedules.
    """


@schedules.command("list")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@takes_database
def list_schedules(as_json: bool) -> None:
    """
    List schedules, with their last and next times in UTC.
    """
    found = open_queue().schedules.list()
    if as_json:
        print_json([asdict(one) for one in found])
        return
    rows = [
        (one.name, one.rule, _state(one), format_time(one.last_at), one.last_job_id or "-", format_time(one.next_at) if _runs(one) else "-")
        for one in found
    ]
    head, width = ("name", "due", "state", "last", "job", "next"), terminal_width()
    print_lines(cut(line, width) for line in (table(head, rows) if rows else [f"no schedules: {WRITTEN_BY}"]))


@schedules.command()
@click.argument("name")
@takes_database
def pause(name: str) -> None:
    """
    Let a schedule push nothing until it is resumed.
    """
    if not open_queue().schedules.pause(name):
        raise Failure(f"there is no schedule {name}: {WRITTEN_BY}")
    click.echo(f"{name} is paused: sqlqueue schedules resume {name}")


@schedules.command()
@click.argument("name")
@takes_database
def resume(name: str) -> None:
    """
    End the pause of a schedule.
    """
    if not open_queue().schedules.resume(name):
        raise Failure(f"there is no schedule {name}: {WRITTEN_BY}")
    click.echo(f"{name} goes on")


@schedules.command()
@click.argument("name")
@takes_database
def run(name: str) -> None:
    """
    Push the job of a schedule now. Its next time does not change.

    This needs the application: --app.
    """
    pushed = open_queue(needs_app=True).schedules.run(name)
    click.echo(f"pushed {name} as job {pushed.id}" if pushed.created else f"nothing pushed: job {pushed.id} has the same key")


def _runs(schedule: ScheduleInfo) -> bool:
    return schedule.active and not schedule.paused


def _state(schedule: ScheduleInfo) -> str:
    return "paused" if schedule.paused else "active" if schedule.active else "no worker has it"
