"""
The common parts of built-in middleware: keys as users give them, and state in the table of keys.
"""

import random
from abc import abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from sqlqueue._database import DATABASE_ERRORS, kind_of
from sqlqueue._features.unique.freeing import LOCKED_KEY_PAUSE, start
from sqlqueue._model.deliveries.outcomes import Release
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.jobs.options import AnyKey, Key, check_key
from sqlqueue._model.key_kinds import shared_key
from sqlqueue._model.logs import log
from sqlqueue._model.retry_or_fail import RETRY_DELAY
from sqlqueue._model.runs.context import JobContext, run_of
from sqlqueue._model.runs.handler_run import HandlerRun, Store
from sqlqueue._model.runs.middleware import Around
from sqlqueue._model.text.wording import type_name

__all__ = [
    "MAX_COUNT",
    "SharedState",
    "Throttling",
    "free_key_at_start",
    "jittered",
    "key_of",
    "released_in_trouble",
]

MAX_COUNT = 1_000_000


class SharedState(Around):
    """
    A middleware whose state all workers share, in the table of keys. Without a database it lets every job pass.
    """

    blocks = True

    def around(self, context: JobContext) -> AbstractContextManager[float | None]:
        run = run_of(context)
        if run is None or run.host.store is None or run.host.ignores_limits:
            return nullcontext()
        return self.guard(context, run, run.host.store)

    @abstractmethod
    def guard(self, context: JobContext, job: HandlerRun, store: Store) -> AbstractContextManager[float | None]:
        """
        Return a context manager to run the handler in.
        """


class Throttling(SharedState):
    """
    A rate limit or a circuit breaker.

    Args:
        settings: a template, whose `key` holds only the `KeyKind`.
    """

    def __init__(self, settings: Throttle, key: AnyKey | None) -> None:
        self._settings = settings
        self._key: AnyKey | None = None if key is None else check_key(key, "key")

    def key_for(self, context: JobContext) -> str:
        return key_of(self._settings.key, self._key, context)

    def throttle_of(self, context: JobContext) -> Throttle:
        return self._settings._replace(key=self.key_for(context))

    def declared_for(self, name: str) -> list[Throttle]:
        """
        The throttles that jobs of this name may use. If a function computes the key, only the key's kind is set.
        """
        key = self._key
        if callable(key):
            return [self._settings]
        owner = name if key is None else ""
        text = key.text if isinstance(key, Key) else key or ""
        return [self._settings._replace(key=shared_key(self._settings.key, owner, text))]


def key_of(kind: str, key: AnyKey | None, context: JobContext, *, of_job: bool = False, spare: int = 0) -> str:
    """
    The stored form of a key, which names its row in the keys table.

    Args:
        of_job: scope a string key to the job's name.

    Raises:
        TypeError: the function for the key has returned neither a string nor a number.
    """
    if key is None:
        return shared_key(kind, context.name, "", spare=spare)
    found = key if isinstance(key, str | Key) else key(context)
    if isinstance(found, Key):
        return shared_key(kind, "", found.text, spare=spare)
    if isinstance(found, bool) or not isinstance(found, str | int):
        raise TypeError(f"the {kind} key function must return a string or an integer, got {type_name(found)}")
    text = str(found).encode("utf-8", "replace").decode()
    return shared_key(kind, context.name if of_job else "", text, spare=spare)


def jittered(delay: float) -> float:
    """
    Vary a delay randomly by ± 25 %, so that jobs that were released together do not come back together.
    """
    return delay * (0.75 + 0.5 * random.random())


@contextmanager
def released_in_trouble(what: str, context: JobContext) -> Iterator[None]:
    """
    Release the job after a transient database error. Its handler has not started yet.
    """
    try:
        yield
    except DATABASE_ERRORS as error:
        if not kind_of(error).is_transient:
            raise
        log.warning("job %d (%s) waits %g s: %s: %s", context.id, context.name, RETRY_DELAY, what, type(error).__name__)
        raise Release(jittered(RETRY_DELAY)) from None


def _free_key(context: JobContext) -> Iterator[None]:
    """
    Free the unique key, as the innermost middleware.

    At this point nothing can delay the job any more, and the handler has read nothing yet. So a push for any change
    that the handler may miss creates another job.
    """
    run = run_of(context)
    if run is not None and run.host.store is not None:
        store = run.host.store
        starting = [job for job in run.members or [run.held] if job.delivery.until_started]
        with released_in_trouble("its unique key cannot be freed", context):
            is_free = store.write(
                lambda connection, tables: all(start(connection, tables, *job.lease) for job in starting)
            )
        if not is_free:  # a duplicate is being pushed right now
            raise Release(LOCKED_KEY_PAUSE)
        for job in starting:
            job.note(freed_key=True)
    yield


free_key_at_start: Around = Around(_free_key, blocks=True)
