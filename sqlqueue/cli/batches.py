"""
`sqlqueue batches list`, `show` and `cancel`.
"""

import time
from dataclasses import asdict

import click

from sqlqueue._admin.batch_queries import MAX_FAILED_IDS, BatchInfo
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import Queue

from .app import Failure, open_queue, takes_database
from .job_options import JOB_ID, reports_json, takes_json, takes_limit
from .output import add_to_total, format_time, print_fields, print_json, print_report, print_table, say_if_cut

__all__ = ["batches"]

BAR_WIDTH = 30
MAX_SHOWN_IDS = 10
WATCH_PAUSE = 0.5


@click.group()
def batches() -> None:
    """
    List, show and cancel batches.
    """


@batches.command("list")
@click.option("--unfinished", is_flag=True, help="Only batches with members that have not ended.")
@takes_limit
@takes_json
@takes_database
def list_batches(unfinished: bool, limit: int, as_json: bool) -> None:
    """
    List batches, the newest first.
    """
    found = open_queue().batches.list(unfinished=unfinished, limit=limit + 1)
    is_cut = len(found) > limit
    found = found[:limit]
    if as_json:
        print_json(list(map(_as_json, found)))
        say_if_cut(is_cut)
        return
    add_to_total("listed", len(found))
    rows = [
        (info.id, info.name or "-", _state(info), f"{info.progress} %", info.total, info.failed, info.skipped)
        for info in found
    ]
    head = ("id", "name", "state", "ended", "members", "failed", "skipped")
    print_table(head, rows, "no batches", numbers=(0, 3, 4, 5, 6))
    say_if_cut(is_cut)


@batches.command()
@click.argument("id", type=JOB_ID)
@click.option("--watch", is_flag=True, help="Show a progress bar until the batch has finished.")
@takes_json
@takes_database
def show(id: int, watch: bool, as_json: bool) -> None:
    """
    Show one batch.
    """
    queue = open_queue()
    batch = _find(queue, id)
    if watch and not batch.finished:
        with click.progressbar(length=max(batch.total, 1), label=f"batch {id}", width=BAR_WIDTH, show_pos=True) as bar:
            while not batch.finished:
                bar.length = max(batch.total, 1)  # members may be added
                bar.update(batch.total - batch.pending - bar.pos)
                time.sleep(WATCH_PAUSE)
                batch = _find(queue, id)
            bar.update(batch.total - batch.pending - bar.pos)
    if as_json:
        print_json(_as_json(batch))
        return
    _say_if_ids_are_cut(batch, len(batch.failed_ids) > MAX_SHOWN_IDS)
    print_fields(
        {
            "id": batch.id,
            "name": batch.name or None,
            "state": _state(batch),
            "progress": f"{batch.total - batch.pending} of {plural(batch.total, 'member')} ended ({batch.progress} %)",
            "failed": _describe_failures(batch),
            "skipped": batch.skipped,
            "pushed at": format_time(batch.created_at),
            "finished at": format_time(batch.finished_at),
            "members": f"sqlqueue jobs list --batch {batch.id}",
        }
    )


@batches.command()
@click.argument("id", type=JOB_ID)
@reports_json
@takes_database
def cancel(id: int) -> None:
    """
    Start no more members of a batch.

    Members that are running or have stored steps go on.
    """
    queue = open_queue()
    if not queue.batches.cancel(id):
        print_report(cancelled=False)
        raise Failure(f"batch {id} is already {_state(_find(queue, id))}")
    print_report(f"batch {id} is cancelled: members that have not started are skipped", cancelled=True)


def _find(queue: Queue, id: int) -> BatchInfo:
    batch = queue.batches.get(id)
    if batch is None:
        raise Failure(f"there is no batch {id}")
    return batch


def _say_if_ids_are_cut(batch: BatchInfo, is_cut: bool) -> None:
    say_if_cut(is_cut, f"sqlqueue jobs list --batch {batch.id} --state failed")


def _as_json(batch: BatchInfo) -> dict[str, object]:
    _say_if_ids_are_cut(batch, batch.failed > len(batch.failed_ids) == MAX_FAILED_IDS)
    return asdict(batch) | {"progress": batch.progress}


def _describe_failures(batch: BatchInfo) -> str:
    if not batch.failed_ids:
        return str(batch.failed)
    ids = ", ".join(map(str, batch.failed_ids[:MAX_SHOWN_IDS]))
    more = ", …" if len(batch.failed_ids) > MAX_SHOWN_IDS else ""
    return f"{batch.failed}: {ids}{more} (sqlqueue failed show {batch.failed_ids[0]})"


def _state(batch: BatchInfo) -> str:
    if batch.succeeded:
        return "succeeded"
    if batch.cancelled:
        return "cancelled"
    if batch.pending:
        return "running"
    return "finished with failures" if batch.failed else "finished"
