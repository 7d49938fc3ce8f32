"""
`sqlqueue pause`, `resume`, `clear` and `restart`: commands for whole queues and all workers.
"""

from __future__ import annotations

from collections.abc import Sequence

import click

from .._consumer.deliveries import check_queues
from .app import WrongUsage, main, open_queue, takes_database
from .output import plural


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
