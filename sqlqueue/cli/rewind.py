"""
`sqlqueue failed retry --from-step`: lists what may repeat, asks, and retries the job.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import partial

import click

from .._database.queue_database import QueueDatabase
from .._jobs.steps import Kind
from .._lifecycle.rewinding import Rewind, plan_rewind, rewind_failed
from .._steps.forgetting import StepRow
from .errors import Failure
from .output import plural, print_lines

__all__ = ["retry_from_step"]


def retry_from_step(database: QueueDatabase, id: int, name: str, *, yes: bool, dry_run: bool) -> None:
    plan = database.read(partial(plan_rewind, tables=database.tables, id=id, name=name))
    if plan is None:
        raise Failure(f"there is no failed job {id}")
    print_lines([f"job {id} continues from «{name}»:", *_describe(plan)])
    if dry_run:
        click.echo("1 job would be put back")
        return
    if not yes:
        click.confirm("Forget these steps and retry the job? (--yes does not ask)", abort=True, err=True)
    if database.write(partial(rewind_failed, tables=database.tables, id=id, name=name, confirmed=plan)) is None:
        raise Failure(f"job {id} was retried or deleted meanwhile, so this command has changed nothing")
    click.echo("1 job put back")


def _describe(plan: Rewind) -> Iterator[str]:
    children: defaultdict[int | None, Counter[tuple[str, str]]] = defaultdict(Counter)
    for row in plan.rows:
        if row.kind == Kind.CHILD:
            children[row.batch][row.name, row.state] += 1
    for row in plan.rows:
        if row.kind != Kind.CHILD:
            yield f"  {row.kind} «{row.name}» ({row.state.replace('_', ' ')}): {_consequence(row)}"
            for (name, state), count in children[row.batch].items():
                yield f"    {plural(count, 'job')} named {name} ({state}): may repeat"
    if plan.has_checkpoint:
        yield "its checkpoint is forgotten too, so its work outside steps repeats"
    yield "no compensation is undone: an earlier step still counts as done, even if one of these has reversed it"


def _consequence(row: StepRow) -> str:
    if row.is_final:
        return "stays timed out"
    if row.has_taken_value:
        return "its value returns to the job"
    if row.kind == Kind.BACKOFF:
        return "the step gets its attempts back"
    return "may repeat" if row.kind in (Kind.STEP, Kind.JOIN) else "waits again"
