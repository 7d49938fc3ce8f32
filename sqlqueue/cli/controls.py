"""
`sqlqueue pause`, `resume`, `clear` and `restart`: commands for whole queues and all workers.
"""

import difflib
from collections.abc import Sequence

import click

from sqlqueue._admin.cutoffs import last_queued_id
from sqlqueue._consumer.deliveries import check_queues
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import parts_of

from .app import Decorator, WrongUsage, open_queue, takes_database
from .job_options import open_with_cutoff, reports_json
from .output import add_to_total, print_report, printable

takes_queues: Decorator = click.argument("queues", nargs=-1, required=True, metavar="QUEUE…")


@click.command()
@takes_queues
@click.option("--force", is_flag=True, help="Required, because deleted jobs cannot be restored.")
@reports_json
@takes_database
def clear(queues: Sequence[str], force: bool) -> None:
    """
    Delete the queued jobs of queues.

    Jobs that a worker has claimed, or that have started their steps, are kept.
    """
    names = check_queues(queues)
    if not force:
        raise WrongUsage(f"clear deletes the queued jobs of {', '.join(names)} permanently: add --force to confirm")
    queue, last_id = open_with_cutoff(last_queued_id)
    with_jobs = [row.queue for row in queue.stats(limit=1)]
    total = 0
    for name in names:
        count = parts_of(queue).admin.controls.clear(name, last_id)
        add_to_total("deleted", count)
        total += count
        line = f"{name}: {plural(count, 'job')} deleted"
        print_report(line, changed=total, queues=[{"queue": name, "changed": count}])
        _suggest(name, with_jobs, "has jobs")


@click.command()
@takes_queues
@reports_json
@takes_database
def pause(queues: Sequence[str]) -> None:
    """
    Pause queues, so that no worker claims their jobs.

    Jobs may start for two more seconds, and running ones go on. The pause lasts until `resume`, and also applies to
    workers that start later.
    """
    queue = open_queue()
    with_jobs = [row.queue for row in queue.stats(limit=1)]
    for name in check_queues(queues):
        queue.pause(name)
        print_report(f"{name} is paused: sqlqueue resume {name}", paused=[name])
        _suggest(name, with_jobs, "has jobs")


@click.command()
@takes_queues
@reports_json
@takes_database
def resume(queues: Sequence[str]) -> None:
    """
    Resume paused queues.
    """
    queue = open_queue()
    paused = queue.paused()
    for name in check_queues(queues):
        if queue.resume(name):
            print_report(f"{name} resumed", resumed=[name])
        else:
            print_report(f"{name} is not paused", resumed=[])
        _suggest(name, paused, "is paused")


@click.command()
@reports_json
@takes_database
def restart() -> None:
    """
    Stop all workers gracefully, so that systemd or Docker restarts them.

    Workers embedded in other programs keep running.
    """
    open_queue().restart_workers()
    print_report("all workers will stop when their running jobs have finished", requested=True)


def _suggest(name: str, known: Sequence[str], fact: str) -> None:
    """
    Suggest a similar queue name. Any name is valid, so a typo would look like success.
    """
    spellings = {spelling.lower(): spelling for spelling in known}
    if name not in known and (similar := difflib.get_close_matches(name.lower(), spellings, 1, cutoff=0.75)):
        meant = spellings[similar[0]]
        click.echo(printable(f"did you mean {meant}? {name} is another queue, and only {meant} {fact}"))
