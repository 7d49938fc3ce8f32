"""
Warns when a run differs from the job's stored steps. A deploy can cause that on purpose, so it is no error.
"""

import re
from collections.abc import Collection
from itertools import islice

from sqlqueue._features.steps.records import WAITING, Step
from sqlqueue._model.arguments.serialization import HIDDEN
from sqlqueue._model.logs import log
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.steps import Kind

__all__ = ["warn", "warn_of_drift", "warn_of_leftovers"]

MAX_NAMES = 5
QUOTED_NAMES = re.compile(r"""(?<!\w)['"].*['"](?!\w)""")
ADVICE = (
    "Unless its code has changed, the handler depends on a value or an order that differs between runs: "
    "read that in a step, and name steps after their items"
)


def warn_of_drift(run: HandlerRun, difference: str) -> None:
    warn(run, f"{difference}. {ADVICE}")


def warn(run: HandlerRun, text: str) -> None:
    if run.is_sensitive:  # a name or a key may hold an argument
        text = QUOTED_NAMES.sub(HIDDEN, text)
    log.warning("job %d (%s) %s", *run.held.label, text, job=run.delivery)


def warn_of_leftovers(
    run: HandlerRun, stored: Collection[Step], reached: Collection[tuple[Kind, str]], *, is_over: bool
) -> None:
    """
    Warn of the stored steps that a run has not reached.

    Args:
        is_over: the job is ending. Otherwise it is being suspended.
    """
    missed = [
        step for step in stored if (Kind.STEP if step.kind == Kind.BACKOFF else step.kind, step.name) not in reached
    ]
    if not is_over:  # after a retry from an earlier step, the job is still on its way back to such a wait
        missed = [step for step in missed if not step.has_outlasted_retry]
    verb = "ends" if is_over else "is suspended"
    if is_over and (unawaited := [step for step in stored if step.state == WAITING and step not in missed]):
        advice = "its task was cancelled or not awaited. To get only some of several answers, receive() from a mailbox"
        warn(run, f"ends, and has left open {_listed(unawaited)}: {advice}")
    if waits := [step for step in missed if step.state == WAITING]:
        warn_of_drift(run, f"{verb}, and has left open {_listed(waits)}")
    elif missed and run.cursor is None:  # a job skips the steps before its checkpoint
        warn_of_drift(run, f"{verb} without reaching {_listed(missed)} of an earlier run")


def _listed(steps: Collection[Step]) -> str:
    names = ", ".join(f"the {step.kind} {step.name!r}" for step in islice(steps, MAX_NAMES))
    return names if len(steps) <= MAX_NAMES else f"{names} and {len(steps) - MAX_NAMES:,} more"
