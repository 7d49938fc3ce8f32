"""
`sqlqueue jobs cancel`: cancels queued jobs by their ids or by a filter.
"""

import sys
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import click

from sqlqueue._admin.cutoffs import last_queued_id
from sqlqueue._admin.failed.failed_queries import cancelled_among
from sqlqueue._admin.jobs.job_filter import JobFilter
from sqlqueue._admin.jobs.states import QUEUED
from sqlqueue._database import in_groups
from sqlqueue._features.steps.descendants import queued_descendants
from sqlqueue._lifecycle.reactions import reactions_among
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import Queue, parts_of

from ._types import choice
from .app import Failure, takes_database, user_code
from .job_filters import selection_of, takes_selection
from .job_options import change_each, open_with_cutoff, open_with_jobs, reports_json
from .output import add_to_total, confirm, print_lines, print_report

__all__ = ["cancel_jobs"]


@click.command("cancel")
@click.option("--state", type=choice(QUEUED), help="Only jobs in this state.")
@takes_selection
@click.option("--children", is_flag=True, help="Also cancel the children of their joins, at any depth.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation, as a filter does on a terminal.")
@click.option("--dry-run", is_flag=True, help="Only count the jobs, without their children.")
@reports_json
@takes_database
def cancel_jobs(*, state: str | None, children: bool, yes: bool, dry_run: bool, **selection: Any) -> None:
    """
    Move queued jobs, even running ones, to the failed table.

    Give their ids, or filters and arguments such as order_id=4711. A filter takes only the jobs that match when the
    command begins, and those of on_cancel and on_failure only with --name. A running handler is notified within two
    seconds.
    """
    ids, wanted = selection_of(state=state, default_state="queued", **selection)
    done = "cancelled with all children" if children else "cancelled"
    print_report(changed=0, dry_run=dry_run, unchanged_ids=[], locked_ids=[], skipped_ids=[])
    if ids and not dry_run:
        _cancel_by_id(open_with_jobs(), ids, done, children=children)
        return
    queue, last = open_with_cutoff(last_queued_id)
    with user_code("imports"):
        parts_of(queue).registry.import_all()
    counted = [id for id in _matching(queue, replace(wanted, among=ids or None)) if id <= last]
    if ids:
        print_report(unchanged_ids=sorted(set(ids).difference(counted)))
    elif wanted.name is None and (reactions := parts_of(queue).database.query(reactions_among, counted)):
        left = f"{plural(len(reactions), 'job')} of on_cancel or on_failure left"
        print_report(f"{left}: to cancel such jobs, give their --name", skipped_ids=sorted(reactions))
        counted = [id for id in counted if id not in reactions]
    if dry_run:
        _print_count(len(counted), f"would be {done}")
        return
    if counted and not yes and sys.stdin.isatty():
        confirm(f"Cancel {plural(len(counted), 'job')}?")
    _cancel_counted(queue, counted, wanted, done, children=children)


def _matching(queue: Queue, wanted: JobFilter) -> list[int]:
    finder = parts_of(queue).admin.reports.search()
    return list(finder.ids(finder.tables.jobs, wanted))


def _cancel_by_id(queue: Queue, ids: Sequence[int], done: str, *, children: bool) -> None:
    database = parts_of(queue).database
    hints: list[str] = []

    def cancel(id: int) -> bool:
        is_cancelled = queue.cancel(id, children=children)
        if not children and (left := database.query(queued_descendants, job_id=id)):
            unfinished = plural(len(left), "unfinished child job")
            hints.append(f"job {id} has {unfinished}: to cancel the whole tree, add --children")
        return is_cancelled

    try:
        change_each(ids, cancel, done, "no queued job has the id")
    finally:
        print_lines(hints)


def _cancel_counted(queue: Queue, counted: Sequence[int], wanted: JobFilter, done: str, *, children: bool) -> None:
    """
    Cancel those of the counted jobs that still match. One that was delayed may be running by now.
    """
    controls = parts_of(queue).admin.controls
    count = 0
    locked: list[int] = []
    try:
        for group in in_groups(counted):
            cancelled = controls.cancel_group(_matching(queue, replace(wanted, among=group)), children=children)
            count += cancelled.jobs
            locked += cancelled.refusals
        if children:  # a counted job may have ended as the child of another
            count = len(parts_of(queue).database.query(cancelled_among, counted))
    finally:
        _print_count(count, done)
        print_report(locked_ids=locked)
    if locked:
        raise Failure(f"other transactions hold {plural(len(locked), 'job')}, such as {locked[0]}: try again later")


def _print_count(count: int, done: str) -> None:
    add_to_total(done, count)
    print_report(f"{plural(count, 'job')} {done}", changed=count)
