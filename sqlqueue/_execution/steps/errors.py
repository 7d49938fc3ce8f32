"""
The errors that a run's steps and waits have raised to its handler.

An error is stored only if the handler goes on to new work, which may compensate for it. Any other error is retried.
"""

import shlex
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from sqlqueue._model.deliveries.outcomes import Discard, Fail, Release, Retry
from sqlqueue._model.runs.halting import halt
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.text.failure import chain
from sqlqueue.errors import StepError

from .drift import warn

__all__ = ["StepErrors"]

MAX_CAUSES = 20
ADVICE_WITHOUT_NAME = "the error of a step or wait is stored: see context.retrying() and «failed retry --from-step»"
RETRY_CHILDREN = (
    "another attempt would get the same results: retry this job, which also retries its failed children,"
    " but a child that was cancelled alone needs a retry of its own first"
)


class _Lasting(NamedTuple):
    error: BaseException
    advice: str
    has_name: bool
    join: str | None


class StepErrors:
    """
    Stores the step errors that the handler has caught, and knows those that another attempt would only repeat.
    """

    def __init__(self, run: HandlerRun) -> None:
        self.unstorable: Exception | None = None
        """
        Ends a handler that goes on after an error that is never stored.

        It might compensate for a step that succeeds later.
        """
        self._run = run
        self._unraised: dict[str, Callable[[], object]] = {}
        self._raised: list[tuple[str, Callable[[], object]]] = []
        self._stored: set[str] = set()
        """The steps whose caught errors this run has stored."""
        self._lasting: list[_Lasting] = []
        self._from_steps: list[BaseException] = []
        self._clean_up: tuple[BaseException, str] | None = None
        """The last error that did not come from a step, and a new step that began while it was being handled."""

    @property
    def has_caught(self) -> bool:
        return bool(self._raised)

    def store_if_caught(self, name: str, store: Callable[[], object]) -> None:
        self._unraised[name] = store

    def note_raised(self, name: str, error: BaseException) -> None:
        """
        Note that the handler gets the error of this step now. It may have waited for other running steps.
        """
        self._from_steps.append(error)
        if (store := self._unraised.pop(name, None)) is not None:
            self._raised.append((name, store))

    def note_new_step(self, name: str, handled: BaseException) -> None:
        """
        Note that a step begins in the `except` or `finally` block of this error.
        """
        if not any(link is known for link in chain(handled) for known in reversed(self._from_steps)):
            self._clean_up = (handled, name)

    def advice_after_clean_up(self, error: BaseException) -> str | None:
        """
        What to do if a step has cleaned up after an error that no step raised, and that has ended the handler.

        That error is not stored, so another attempt could succeed as if nothing had been undone.
        """
        if self._clean_up is None or issubclass(type(error), Fail | Discard):
            return None
        handled, name = self._clean_up
        if not any(link is handled for link in chain(error)):
            return None
        step = "a step" if self._run.is_sensitive else f"the step {name!r}"
        advice = (
            f"has run {step} because of a {type(handled).__name__} that no step has raised. Its next "
            "run may go on as if that clean-up had not happened: move the code that raises into a step"
        )
        # A step in an `except` block may be a fallback, and one that fails has to be retried.
        is_from_step = any(link is known for link in chain(error, with_contexts=False) for known in self._from_steps)
        is_asked_for = issubclass(type(error), Release | Retry)
        if is_from_step or is_asked_for or not issubclass(type(error), Exception):
            warn(self._run, advice)
            return None
        return f"the handler {advice}"

    def note_interruption(self, name: str) -> None:
        self.unstorable = StepError(
            f"the step {name!r} was interrupted, and the handler continued: put a timeout or a race inside one step"
        )

    def halt_if_unstorable(self) -> None:
        if self.unstorable is not None:
            halt(self._run, self.unstorable)

    def store_caught(self) -> None:
        """
        Store the step errors that the handler has caught. Call it before any step that is not stored yet.
        """
        while self._raised:
            name, store = self._raised[0]
            store()
            self._stored.add(name)
            del self._raised[0]

    def lasting(
        self, error: BaseException, advice: str, *, has_name: bool = True, join: str | None = None
    ) -> BaseException:
        """
        Note an error that each further attempt would raise again, and return it.

        Args:
            has_name: the advice may quote the name of a step, which may hold an argument.
            join: the join that has just failed with this error. The advice applies once that is stored.
        """
        self._lasting.append(_Lasting(error, advice, has_name, join))
        return error

    def rewind_command(self, name: str) -> str:
        shard = "" if self._run.host.shard is None else f" --shard {shlex.quote(self._run.host.shard)}"
        return f"«sqlqueue failed retry{shard} --id {self._run.delivery.id} --from-step {shlex.quote(name)}»"

    def advice_for(self, error: BaseException) -> str | None:
        """
        What to do about an error that has escaped the handler. None if another attempt may help.
        """
        if self._lasting:
            with suppress(Exception):  # an application's exception may override any attribute
                advice = self._advice_for(error, MAX_CAUSES)
                # The handler may have retried the children itself.
                return None if advice == RETRY_CHILDREN and issubclass(type(error), Retry | Release) else advice
        return None

    def clear(self) -> None:
        self._lasting.clear()  # their tracebacks hold the handler's variables
        self._from_steps.clear()
        self._clean_up = None

    def _advice_for(self, error: BaseException, depth: int) -> str | None:
        for known, advice, has_name, join in self._lasting:
            is_unstored_join = join is not None and join not in self._stored
            if known is error and is_unstored_join:
                return RETRY_CHILDREN
            if known is error:
                return ADVICE_WITHOUT_NAME if has_name and self._run.is_sensitive else advice
            if isinstance(error, AttributeError) and error.obj is known and join is None:
                return (
                    "a stored error has only its message and its plain attributes: "
                    "look at the original inside the step, and raise an error of your own"
                )
        if depth and isinstance(error, BaseExceptionGroup):
            found = [self._advice_for(member, depth - 1) for member in error.exceptions]
            return found[0] if all(found) else None
        # Not `__context__`: a compensation that fails inside the `except` block has to be retried.
        return self._advice_for(error.__cause__, depth - 1) if depth and error.__cause__ is not None else None
