"""
`sqlqueue jobs rerun`: pushes kept jobs again.
"""

from collections.abc import Sequence
from typing import Any

import click

from sqlqueue._admin.jobs.states import FINISHED
from sqlqueue._admin.reruns import RerunReport, check_selection, without_repeats
from sqlqueue._model.text.wording import plural
from sqlqueue._queue import parts_of

from ._types import choice
from .app import WrongUsage, takes_database
from .job_filters import filter_of, takes_filters
from .job_options import JOB_ID, JOB_IDS, joined_ids, open_with_jobs, takes_json
from .output import add_to_total, print_json, printable

__all__ = ["rerun_jobs"]

MAX_LISTED = 20


@click.command("rerun")
@click.argument("ids", type=JOB_IDS, callback=joined_ids, nargs=-1, metavar="[ID]…")
@click.option("--search", multiple=True, metavar="WORD", help="Only jobs that match, as in order_id=4711. Repeatable.")
@click.option("--state", type=choice(FINISHED), help="Only jobs in this state. Filters take done jobs by default.")
@takes_filters
@click.option("--after-id", type=JOB_ID, metavar="ID", help="Only higher ids.")
@click.option("--before-id", type=JOB_ID, metavar="ID", help="Only lower ids.")
@click.option("--dry-run", is_flag=True, help="Only count the jobs, and name those that would be left out.")
@takes_json
@takes_database
def rerun_jobs(
    ids: Sequence[int], search: Sequence[str], state: str | None, *, dry_run: bool, as_json: bool, **filters: Any
) -> None:
    """
    Push finished jobs again, as new jobs.

    Give the ids of kept jobs, or filters. Jobs that cannot run again, as their sensitive arguments were not kept, are
    named and left out, and the exit code is 1. With --app, so are those whose arguments no longer fit the code.
    """
    if not all(map(str.strip, search)):  # as from an unset shell variable
        raise WrongUsage("--search is empty: give a word, or leave it out")
    wanted = check_selection(filter_of(search, state=state or "finished", **filters), has_ids=bool(ids))
    admin = parts_of(open_with_jobs()).admin
    finder = admin.reports.search()
    report = RerunReport()
    selected = sorted(set(ids))
    if not ids:
        selected, report.repeats = without_repeats(finder, finder.ids(finder.tables.finished, wanted))
    if dry_run:
        report.left_out = admin.reruns.problems(selected)
        _print_report(report, len(selected) - len(report.left_out), "would be", as_json=as_json)
    else:
        try:
            admin.reruns.push(selected, report)
        finally:
            _print_report(report, len(report.pushed), "", as_json=as_json)
            _advise_on_rest(selected, len(report.pushed) + len(report.left_out), has_ids=bool(ids))
    if report.left_out:
        click.get_current_context().exit(1)


def _print_report(report: RerunReport, count: int, tense: str, *, as_json: bool) -> None:
    if as_json:
        pushed = [{"id": id, "rerun_of": origin} for origin, id in report.pushed.items()]
        left_out = [{"id": id, "reason": reason} for id, reason in report.left_out.items()]
        print_json({"count": count, "pushed": pushed, "left_out": left_out, "repeats": len(report.repeats)})
        return
    done = f"{tense} pushed again".lstrip()
    add_to_total(done, count)
    click.echo(f"{plural(count, 'job')} {done}")
    if count <= MAX_LISTED:
        for origin, id in report.pushed.items():
            click.echo(f"job {origin} as job {id}")
    if report.repeats:
        click.echo(f"{plural(len(report.repeats), 'earlier rerun')} of the same jobs passed over")
    for id, reason in report.left_out.items():
        click.echo(f"job {id} {tense or 'is'} left out: {printable(reason)}", err=True)


def _advise_on_rest(selected: Sequence[int], seen: int, *, has_ids: bool) -> None:
    """
    After an interruption, say how to go on. The same command would push the first jobs twice.
    """
    if 0 < seen < len(selected):
        last = selected[seen - 1]
        advice = "give the higher ids" if has_ids else f"add --after-id {last} --before-id {selected[-1] + 1}"
        click.echo(f"stopped after job {last}: to go on, {advice}", err=True)
