"""
`sqlqueue take-over` and `hand-back`: move tasks between a broker and the database.
"""

import signal
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import cast

import click

from sqlqueue._admin.cutoffs import last_queued_id
from sqlqueue._database import missing_file
from sqlqueue._model.jobs.options import check_queue_name
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import Queue, parts_of
from sqlqueue._tasks.handing_back import HandBack
from sqlqueue._tasks.moving import MovingLibrary, Report

from ._types import choice
from .app import Decorator, load_jobs, open_whole_queue, read_url, setting, split_list, takes_app, with_options
from .errors import Failure, WrongUsage, in_one_line
from .job_options import reports_json
from .output import print_report
from .task_apps import NO_LIBRARY, import_task_app

__all__ = ["hand_back", "take_over"]

PROGRESS_SECONDS = 2.0

takes_move: Decorator = with_options(
    click.argument("broker_url"),
    click.argument("queues", nargs=-1, metavar="[QUEUE]..."),
    click.option("--dry-run", is_flag=True, help="Only report what would be moved and left."),
    click.option(
        "--import", "imports", multiple=True, metavar="MODULE", help="Import a module that has tasks. Repeatable."
    ),
    click.option("--library", type=choice(["celery", "dramatiq"]), help="Whose tasks to move, if you use both."),
    reports_json,
    takes_app,
)


@click.command("take-over")
@click.option(
    "--held", is_flag=True, help="Also move the tasks that workers hold on Redis. A live worker would run them too."
)
@takes_move
def take_over(
    *, broker_url: str, queues: Sequence[str], held: bool, dry_run: bool, imports: Sequence[str], library: str | None
) -> None:
    """
    Move the waiting tasks of Celery or Dramatiq from a broker to the database.

    Switch the senders and stop the broker's workers of these queues first. The default is the application's queues.
    Tasks keep their ids, due times and priorities. Exits 1 while it can see anything that is left.

    You can interrupt and repeat it. A crash may double a task, and loses none. env:NAME reads BROKER_URL from an
    environment variable. --app may also be what you give to `celery -A`, or a module that sets up Dramatiq's
    SqlQueueBroker. With shards, each task goes where a send of it would go.
    """
    if click.get_current_context().obj["shard"]:
        raise WrongUsage("--shard cannot be used here: a task goes to the shard of its route, or to the default_shard")
    names = _queue_names(queues)
    queue, chosen = _open_application(imports, library)
    url = read_url(broker_url, "BROKER_URL")
    _check_databases(queue)
    with chosen.open_broker(url) as broker, _reporting(dry_run=dry_run) as report:
        broker.take_over(names, report, held=held, dry_run=dry_run)
    _exit(report)


@click.command("hand-back")
@takes_move
def hand_back(
    *, broker_url: str, queues: Sequence[str], dry_run: bool, imports: Sequence[str], library: str | None
) -> None:
    """
    Move the waiting tasks of Celery or Dramatiq from the database to a broker.

    Switch the senders first, but run this with the settings that attach the application to the database. Workers can
    keep running, except on another node of Galera. The default is all queues, but while Celery's `queues` lists any,
    you have to name them. Tasks keep their ids, due times, priorities and deadlines. Revoked and expired tasks end
    here, as they would in a worker.

    It leaves running tasks, notices, native jobs and tasks with a unique key or an order key, and exits 1 while
    anything is left. Failed tasks are only mentioned. You can interrupt and repeat it. A crash may double up to 50
    tasks, and loses none. BROKER_URL and --app are as for take-over.
    """
    names = [check_queue_name(name) for name in _queue_names(queues)]
    queue, chosen = _open_application(imports, library)
    staying = chosen.moved_queues() or frozenset()
    if staying and not names:  # their workers serve the database, so tasks on the broker would be stranded
        raise WrongUsage(
            f"name the queues to hand back: these settings keep {', '.join(sorted(staying))} in the database"
        )
    url = read_url(broker_url, "BROKER_URL")
    _check_databases(queue)
    with chosen.open_broker(url) as broker, _reporting(dry_run=dry_run) as report:
        for name in sorted(staying.intersection(names)):
            report.add_note(f"These settings keep {name} in the database. Change that for its senders and workers.")
        for shard in _shards(queue):
            HandBack(shard, chosen.name, broker, report).run(names, dry_run=dry_run)
        report.add_note("This cannot see tasks whose transactions are still open.")
    _exit(report)


def _queue_names(given: Sequence[str]) -> list[str]:
    if any("://" in text for text in given):  # an error about the name would show its password
        raise WrongUsage("give one BROKER_URL first, and then the queues")
    return list(dict.fromkeys(name for text in given for name in split_list(text, "QUEUE", "queue")))


def _open_application(imports: Sequence[str], wanted: str | None) -> tuple[Queue, MovingLibrary]:
    if setting("app") is None:
        raise WrongUsage("no application: give --app what you give to «celery -A» or «dramatiq», or your Queue")
    queue = open_whole_queue(needs_app=True, needs="database", lookup=import_task_app)
    load_jobs(queue, imports)
    libraries = parts_of(queue).registry.libraries
    if not libraries:
        raise WrongUsage(NO_LIBRARY)
    chosen = [library for library in libraries if wanted in (None, library.name)]
    if not chosen:
        raise WrongUsage(f"--library {wanted}: the application uses only {libraries[0].name}")
    if len(chosen) > 1:
        raise WrongUsage("the application uses both libraries: choose with --library celery or --library dramatiq")
    return queue, cast(MovingLibrary, chosen[0])


def _shards(queue: Queue) -> list[Queue]:
    return list(parts_of(queue).shards.values()) or [queue]


def _check_databases(queue: Queue) -> None:
    """
    Fail before anything has moved, and in a dry run too, if a database is missing, or its tables are missing or old.
    """
    for shard in _shards(queue):
        database = parts_of(shard).database
        place = "" if database.shard is None else f"shard {database.shard}: "
        if file := missing_file(database.engine):
            raise Failure(f"{place}there is no database {file}; to create it, run: sqlqueue migrate")
        try:
            with in_one_line():
                database.refuse_old_tables()
                last_queued_id(database)
        except Failure as error:
            raise type(error)(f"{place}{error.message}") from error


class _Progress:
    """
    Prints a move's progress. After SIGINT or SIGTERM it stops between two tasks, so none is duplicated.
    """

    def __init__(self, verb: str) -> None:
        self._verb = verb
        self._shown_at = time.monotonic()
        self._is_stopping = False

    def stop(self, *signal: object) -> None:
        if self._is_stopping:
            raise KeyboardInterrupt
        self._is_stopping = True
        click.echo("Stopping. To stop at once, press Ctrl-C again.", err=True)

    def show(self, total: int) -> None:
        if self._is_stopping:
            raise KeyboardInterrupt
        if time.monotonic() - self._shown_at >= PROGRESS_SECONDS:
            self._shown_at = time.monotonic()
            click.echo(f"{self._verb} {plural(total, 'task')} so far.", err=True)


@contextmanager
def _reporting(*, dry_run: bool) -> Iterator[Report]:
    """
    Yield a move's `Report`, and print it at the end, also after an error.
    """
    verb = "Would move" if dry_run else "Moved"
    progress = _Progress(verb)
    report = Report(progress.show)
    try:
        with ExitStack() as stack:
            if threading.current_thread() is threading.main_thread():
                for number in (signal.SIGINT, signal.SIGTERM):
                    stack.callback(signal.signal, number, signal.signal(number, progress.stop))
            yield report
    except KeyboardInterrupt:
        raise Failure("interrupted: run the same command again to move the rest") from None
    finally:
        moved = [f"{verb} {plural(count, 'task')} of {queue}." for queue, count in report.moved.items() if count]
        print_report(*moved or [f"{verb} no tasks."], moved=+report.moved, dry_run=dry_run, ended=report.ended)
        if report.ended:
            print_report(f"{'Would end' if dry_run else 'Ended'} {plural(report.ended, 'revoked or expired task')}.")
        left = [kind._asdict() | {"count": count} for kind, count in report.left.items()]
        print_report(*report.describe_left(), *report.notes, left=left, notes=report.notes)


def _exit(report: Report) -> None:
    click.get_current_context().exit(1 if report.left else 0)
