"""
Suspends a job whose waits have not ended.
"""

from collections.abc import Sequence
from dataclasses import asdict
from typing import NoReturn

from sqlqueue._model.arguments.serialization import to_json
from sqlqueue._model.deliveries.outcomes import Suspended, Suspension
from sqlqueue._model.runs.halting import halt
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.steps import Kind

__all__ = ["StillWaiting", "suspend"]


class StillWaiting(BaseException):
    """
    A wait or a backoff has not ended. It can be checked again. The handler never sees this.
    """

    def __init__(self, wait: Suspension) -> None:
        self.wait = wait


def suspend(run: HandlerRun, waits: Sequence[Suspension]) -> NoReturn:
    """
    Halt the handler until the first of these waits ends.
    """
    first = min(waits, key=lambda wait: wait.ends)
    keys = tuple(key for wait in waits for key in wait.keys)
    batches = tuple(batch for wait in waits for batch in wait.batches)
    # The mark in the job's row says who may wake it.
    mark = first.kind
    if keys:
        mark = Kind.SIGNAL
    elif batches:
        mark = Kind.JOIN
    # A parked job wakes for nothing else. Beside other waits it asks again when its permits are due.
    throttle = first.throttle if all(wait.throttle for wait in waits) else None
    progress = None if run.held.progress is None else to_json(asdict(run.held.progress))
    run.held.note(wait_reason=mark, progress=progress)
    halt(
        run, Suspended(first._replace(keys=keys, batches=batches, throttle=throttle), first.ends - run.delivery.clock())
    )
