"""
`sqlqueue batches list`, `show` and `cancel`.
"""

import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict

import click

from sqlqueue._admin.batch_queries import MAX_FAILED_IDS, BatchInfo
from sqlqueue._admin.failed.failed_queries import cancelled_among
from sqlqueue._admin.jobs.failed_counts import count_cancelled_members
from sqlqueue._database.connections.reporting import reporting
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import Queue, parts_of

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
    queue = open_queue()
    found = queue.batches.list(unfinished=unfinished, limit=limit + 1)
    is_cut = len(found) > limit
    found = found[:limit]
    cancelled = _count_cancelled(queue, found)
    if as_json:
        print_json([_as_json(info, cancelled[info.id]) for info in found])
        say_if_cut(is_cut)
        return
    add_to_total("listed", len(found))
    rows = []
    for info in found:
        counts = (info.total, info.failed - cancelled[info.id], cancelled[info.id], info.skipped)
        rows.append((info.id, info.name or "-", _state(info, cancelled[info.id]), f"{info.progress} %", *counts))
    head = ("id", "name", "state", "ended", "members", "failed", "cancelled", "skipped")
    print_table(head, rows, "no batches", numbers=(0, 3, 4, 5, 6, 7))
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
    cancelled = _count_cancelled(queue, [batch])[id]
    if as_json:
        print_json(_as_json(batch, cancelled))
        return
    print_fields(
        {
            "id": batch.id,
            "name": batch.name or None,
            "state": _state(batch, cancelled),
            "progress": f"{batch.total - batch.pending} of {plural(batch.total, 'member')} ended ({batch.progress} %)",
            "failed": _describe_failures(queue, batch, batch.failed - cancelled),
            "cancelled": cancelled,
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
        batch = _find(queue, id)
        raise Failure(f"batch {id} is already {_state(batch, _count_cancelled(queue, [batch])[id])}")
    print_report(f"batch {id} is cancelled: members that have not started are skipped", cancelled=True)


def _find(queue: Queue, id: int) -> BatchInfo:
    batch = queue.batches.get(id)
    if batch is None:
        raise Failure(f"there is no batch {id}")
    return batch


def _count_cancelled(queue: Queue, found: Sequence[BatchInfo]) -> Counter[int]:
    database = parts_of(queue).database
    return reporting(database.read)(lambda connection: count_cancelled_members(connection, database.tables, found))


def _say_if_ids_are_cut(batch: BatchInfo, is_cut: bool) -> None:
    say_if_cut(is_cut, f"sqlqueue jobs list --batch {batch.id} --state failed")


def _as_json(batch: BatchInfo, cancelled: int) -> dict[str, object]:
    _say_if_ids_are_cut(batch, batch.failed > len(batch.failed_ids) == MAX_FAILED_IDS)
    return asdict(batch) | {"progress": batch.progress, "cancelled_members": cancelled}


def _describe_failures(queue: Queue, batch: BatchInfo, count: int) -> str:
    cancelled = parts_of(queue).database.query(cancelled_among, batch.failed_ids)
    ids = [id for id in batch.failed_ids if id not in cancelled]
    is_cut = len(ids) > MAX_SHOWN_IDS or (len(batch.failed_ids) == MAX_FAILED_IDS and count > len(ids))
    _say_if_ids_are_cut(batch, is_cut)
    if not ids:
        return str(count)
    shown = ", ".join(map(str, ids[:MAX_SHOWN_IDS]))
    return f"{count}: {shown}{', …' if is_cut else ''} (sqlqueue failed show {ids[0]})"


def _state(batch: BatchInfo, cancelled: int) -> str:
    if batch.succeeded:
        return "succeeded"
    if batch.cancelled:
        return "cancelled"
    if batch.pending:
        return "running"
    return "finished with failures" if batch.failed > cancelled else "finished"
