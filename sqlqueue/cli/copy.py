"""
`sqlqueue copy`: copies a queue to another database.
"""

import click

from sqlqueue._admin.storage.copying import copy_queue
from sqlqueue._database import missing_file
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import Queue, parts_of

from .app import Failure, configure, find_queue, takes_database
from .job_options import reports_json
from .output import print_report

__all__ = ["copy"]


@click.command()
@click.argument("source", metavar="FROM_URL")
@click.argument("target", metavar="TO_URL")
@reports_json
@takes_database
def copy(source: str, target: str) -> None:
    """
    Copy a queue to another database: queued, failed and finished jobs, keys, batches, schedules and statistics.

    Stop all workers and producers first. If the copy is interrupted, run the same command again to resume it. env:NAME
    reads a URL from an environment variable. Shards are copied one at a time, by their URLs.
    """
    tables = parts_of(find_queue()).database.tables
    with Queue() as old, Queue() as new, click.progressbar(length=1, label="copying", show_pos=True) as bar:
        configure(old, source, "FROM_URL")
        configure(new, target, "TO_URL")
        if file := missing_file(parts_of(old).database.engine):
            raise Failure(f"FROM_URL: there is no database {file}")
        if file := missing_file(parts_of(new).database.engine):
            raise Failure(f"TO_URL: there is no database {file}; to create it, run: sqlqueue migrate")

        def show_progress(done: int, total: int) -> None:
            bar.length = total
            bar.update(done - bar.pos)

        counts = copy_queue(parts_of(old).database, parts_of(new).database, tables, show_progress)
    jobs = plural(counts[tables.jobs.name], "job")
    failed_jobs = plural(counts[tables.failed.name], "failed or cancelled job")
    print_report(
        f"{jobs} and {failed_jobs} are in the new database",
        "start workers only on the new database: the old one still has its rows",
        rows=counts,
    )
