"""
Unwinds a handler that must not go on.
"""

from typing import NoReturn

from .handler_run import HandlerRun

__all__ = ["Halted", "fail_job", "halt", "note_mistake"]


class Halted(BaseException):
    """
    Unwinds a handler that has to end at a checkpoint or a step.

    Not an Exception, as handlers often catch those and go on.
    """


def halt(run: HandlerRun, cause: Exception) -> NoReturn:
    if not run.is_halt_final:
        run.halted_by = cause
    raise Halted from None


def fail_job(run: HandlerRun, cause: Exception) -> NoReturn:
    """
    Halt the handler for a mistake that no retry can cure. The job fails, whatever catches the halt.
    """
    note_mistake(run, cause)
    raise Halted from None


def note_mistake(run: HandlerRun, cause: Exception) -> None:
    """
    Record an error that fails the job permanently. The handler is halted only at its next step.
    """
    if not run.is_halt_final:
        run.halted_by = cause
        run.is_halt_final = True
