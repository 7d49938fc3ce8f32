"""
`sqlqueue failed retry` with `--set`, `--unset` or `--from-step`: checks the changes, asks if steps may repeat, and
retries the job.
"""

from collections.abc import Sequence

import click

from sqlqueue._admin.failed.changed_retries import RetryChanges
from sqlqueue._admin.failed.step_advice import describe_rewind
from sqlqueue._admin.failed.typed_arguments import TypedText
from sqlqueue._model.text import shell
from sqlqueue._queue import Queue, parts_of

from .app import warn
from .errors import Failure, WrongUsage
from .output import confirm, print_lines, print_report

__all__ = ["read_assignments", "retry_changed"]


def read_assignments(assignments: Sequence[str]) -> dict[str, TypedText]:
    """
    Parse the `--set` options. A bare name prompts for its value, which keeps secrets out of the shell's history.
    """
    values = {}
    for assignment in assignments:
        name, equals, text = assignment.partition("=")
        name = name.strip()
        if not name.removeprefix("*").replace("-", "_").isidentifier() and not (equals and name):
            raise WrongUsage("--set takes NAME=VALUE, as in --set parts=2, or a NAME whose value it asks for")
        if name in values:
            raise WrongUsage("--set names an argument twice")
        if not equals:
            text = click.prompt(f"Value of {name}", hide_input=True, err=True)
        values[name] = TypedText(text, shell.quote)
    return values


def retry_changed(queue: Queue, id: int, changes: RetryChanges, *, yes: bool, dry_run: bool) -> None:
    retries = parts_of(queue).admin.changed_retries
    if (plan := retries.check(id, changes)) is None:
        print_report(missing_ids=[id])
        raise Failure(f"there is no failed job {id}")
    if plan.rewind is not None:
        print_lines([f"job {id} continues from «{changes.from_step}»:", *describe_rewind(plan.rewind)])
    if not dry_run:
        if plan.rewind is not None and not yes:
            confirm("Forget these steps and retry the job?")
        if (retried := retries.retry(id, changes, plan.failed_at)) is None:
            raise Failure(f"job {id} was retried or deleted meanwhile, so this command has changed nothing")
        _, report = retried
        warn(*report.warnings())
        print_report(*report.describe_children(), children=len(report.children))
    if plan.warning is not None:
        warn(plan.warning)
    how = f" {changes.describe()}" if changes.changes_arguments else ""
    print_report(f"1 job {'would be ' if dry_run else ''}put back{how}", changed=1)
    if plan.has_steps and plan.rewind is None:
        click.echo("its finished steps keep their results: only --from-step runs them with the new arguments")
