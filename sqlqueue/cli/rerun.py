"""
`sqlqueue jobs rerun`: pushes kept jobs again.
"""

import sys
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import click

from sqlqueue._admin.cutoffs import finish_cutoff
from sqlqueue._admin.jobs.job_filter import JobFilter
from sqlqueue._admin.jobs.states import FINISHED
from sqlqueue._admin.reruns import RerunReport, select_origins
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import parts_of

from ._types import choice
from .app import takes_database, user_code
from .job_filters import selection_of, takes_selection
from .job_options import open_with_cutoff, reports_json
from .output import add_to_total, confirm, print_report, printable

__all__ = ["rerun_jobs"]

MAX_LISTED = 20


@click.command("rerun")
@click.option("--state", type=choice(FINISHED), help="Only jobs in this state. Filters take done jobs by default.")
@takes_selection
@click.option("--yes", is_flag=True, help="Do not ask for confirmation, as a filter does on a terminal.")
@click.option("--dry-run", is_flag=True, help="Only count the jobs, and name those that would be left out.")
@reports_json
@takes_database
def rerun_jobs(*, yes: bool, dry_run: bool, **selection: Any) -> None:
    """
    Push finished jobs again, as new jobs.

    Give the ids of kept jobs, or filters and arguments such as order_id=4711. A filter takes only the jobs that match
    when the command begins. Tasks, and jobs whose sensitive arguments were not kept, are named and left out, and the
    exit code is 1 then. With --app, so are jobs whose arguments no longer fit the code.
    """
    ids, wanted = selection_of(default_state="done", **selection)
    queue, cutoff = open_with_cutoff(finish_cutoff)
    with user_code("imports"):
        parts_of(queue).registry.import_all()
    admin = parts_of(queue).admin
    print_report(changed=0, dry_run=dry_run, pushed=[], left_out=[], repeats=0)
    report = RerunReport()
    selected = sorted(set(ids))
    if not ids:
        wanted = replace(wanted, before=min(wanted.before or cutoff, cutoff))
        selected, report.repeats = select_origins(admin.reports.search(), wanted)
        if selected and not (yes or dry_run) and sys.stdin.isatty():
            confirm(f"Run {plural(len(selected), 'job')} again?")
    if dry_run:
        report.left_out = admin.reruns.problems(selected)
        _print_rerun(report, len(selected) - len(report.left_out), "would be pushed again", "would be left out")
    else:
        try:
            admin.reruns.push(selected, report)
        finally:
            _print_rerun(report, len(report.pushed), "pushed again", "is left out")
            _advise_on_rest(selected, len(report.pushed) + len(report.left_out), wanted)
    if report.left_out:
        click.get_current_context().exit(1)


def _print_rerun(report: RerunReport, count: int, done: str, left: str) -> None:
    add_to_total(done, count)
    lines = [f"{plural(count, 'job')} {done}"]
    if count <= MAX_LISTED:
        lines += [f"job {origin} as job {id}" for origin, id in report.pushed.items()]
    if report.repeats:
        lines.append(f"{plural(len(report.repeats), 'earlier rerun')} of the same jobs passed over")
    pushed = [{"id": id, "rerun_of": origin} for origin, id in report.pushed.items()]
    left_out = [{"id": id, "reason": reason} for id, reason in report.left_out.items()]
    print_report(*lines, changed=count, pushed=pushed, left_out=left_out, repeats=len(report.repeats))
    for id, reason in report.left_out.items():
        click.echo(f"job {id} {left}: {printable(reason)}", err=True)


def _advise_on_rest(selected: Sequence[int], seen: int, wanted: JobFilter) -> None:
    """
    After an interruption, say how to go on. The same command would push the first jobs twice.

    Its times are made absolute, as "2h" would mean other jobs later.
    """
    if 0 < seen < len(selected):
        last = selected[seen - 1]
        times = {"--since": wanted.since, "--before": wanted.before}
        options = " ".join(f"{name} {moment.isoformat()}" for name, moment in times.items() if moment)
        advice = f"add --after-id {last} {options}" if options else "give the higher ids"
        click.echo(f"stopped after job {last}: to go on, {advice}", err=True)
