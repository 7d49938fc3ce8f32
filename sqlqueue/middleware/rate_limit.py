"""
How often jobs may start: `RateLimited`.
"""

import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import timedelta
from itertools import dropwhile, takewhile
from operator import attrgetter

from sqlqueue._model.deliveries.backoff import MAX_DELAY, MAX_DURATION, seconds
from sqlqueue._model.deliveries.outcomes import Release, Throttled
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.jobs.options import MIN_DURATION, Key, check_integer
from sqlqueue._model.key_kinds import KeyKind, shared_key, split_key
from sqlqueue._model.runs.context import JobContext
from sqlqueue._model.runs.handler_run import HandlerRun, Store
from sqlqueue.errors import OptionError

from ._asking import PermitDesk
from .keys import MAX_COUNT, Throttling, jittered, released_in_trouble

__all__ = ["RateLimited", "RateOfEachWorker"]

PERMIT_SECONDS = 0.25  # seconds after which a permit that was not used is given up
ASK_AGAIN_AFTER = 0.1


class RateLimited(Throttling):
    """
    Limit jobs of the same key to a rate of `limit` starts in a period, across all workers.

    Starts are spaced evenly, one every `per / limit`. After a pause up to `burst` jobs may start at once. So in any `t`
    seconds, by the database's clock, at most `burst + t * limit / per` jobs get a permit. No handler starts before its
    permit. A job that its worker holds up for 0.25 s after it has got a permit is released.

    A job waits in its slot for a permit that comes in a moment. Other jobs are parked, and each permit goes to the one
    that would be next anyway: by queue and priority, then round-robin by fair key, then in the order of their pushes.

    Rate limits that stand next to each other in the middleware give a job all their permits at once, or none.

    Args:
        limit: the number of starts in a period, 1 to 1,000,000.
        per: the period, in seconds or as a timedelta, at most 30 days.
        key: a string, or a function of the context. Jobs that share a key should have the same rate. By default each
            job name has its own.
        burst: how many may start at once, 1 to 1,000,000.

    Example:
        `@queue.job(middleware=[RateLimited(100, per=60, key="mail-service", burst=10)])`
    """

    def __init__(
        self,
        limit: int,
        per: float | timedelta,
        key: str | Callable[[JobContext], str | int | Key] | Key | None = None,
        *,
        burst: int = 1,
    ) -> None:
        for name, value in (("limit", limit), ("burst", burst)):
            check_integer(value, name, most=MAX_COUNT)
        length = seconds(per, "per", minimum=MIN_DURATION, maximum=MAX_DELAY)
        # Rounded up, so that the limit is never exceeded.
        interval = timedelta(microseconds=math.ceil(length * 1_000_000 / limit))
        if burst * interval.total_seconds() > MAX_DURATION:
            raise OptionError("burst must be smaller: at this rate it would take more than 100 years to reach it")
        super().__init__(Throttle(KeyKind.RATE, interval, burst), key)
        self._desk = PermitDesk()

    def declared_for(self, name: str) -> list[Throttle]:
        (throttle,) = super().declared_for(name)
        return [throttle] if callable(self._key) else [throttle, _with_own_key(throttle)]

    @contextmanager
    def guard(self, context: JobContext, job: HandlerRun, store: Store) -> Iterator[float]:
        """
        Request a permit, and yield the seconds until the job may start.

        Raises:
            Release: no permit comes soon.
        """
        inner = list(dropwhile(lambda layer: layer is not self, job.layers))
        is_layer = bool(inner)  # other middleware or the handler may also call it, and needs a permit each time
        passed = (job.permits or {}) if is_layer else {}
        if is_layer:
            job.layers = inner[1:]
        throttles = {} if self in passed else self._throttles(context, inner[1:], passed)
        if set(throttles.values()) <= set(passed.values()):  # an outer rate limit has asked for this one too
            yield 0.0
            return
        with released_in_trouble("its rate limit could not be checked", context):
            wanted = frozenset(throttles.values()).difference(passed.values())
            answer = self._desk.ask(store, job.host, wanted, job.delivery)
        if answer is None:
            raise Release(jittered(ASK_AGAIN_AFTER))
        left = answer.at - time.monotonic()
        if answer.refused_by is not None:
            job.held.note(wait_reason=answer.refused_by.label)
            raise Throttled(answer.refused_by, left)
        if left < -PERMIT_SECONDS:
            raise Release(jittered(ASK_AGAIN_AFTER))
        if is_layer:
            job.permits = {**passed, **throttles}
        yield max(left, 0.0)

    def _throttles(
        self, context: JobContext, inner: Sequence[object], passed: Mapping[object, Throttle]
    ) -> dict[object, Throttle]:
        """
        Map this rate limit, and those directly after it in the middleware, to their throttles.

        They are requested together, or the first's permit would be lost whenever the second refuses.
        """
        adjacent = takewhile(lambda layer: type(layer) is RateLimited, inner)  # a subclass may do anything
        limiters = [self, *(layer for layer in adjacent if isinstance(layer, RateLimited))]
        by_key = {throttle.key: throttle for throttle in passed.values()}
        found: dict[object, Throttle] = {}
        # The slowest limit of a key is stored under the key itself, and the others get keys of their own.
        for limiter in sorted(dict.fromkeys(limiters), key=attrgetter("_settings.interval"), reverse=True):
            throttle = limiter.throttle_of(context)
            is_second = by_key.setdefault(throttle.key, throttle) != throttle
            found[limiter] = _with_own_key(throttle) if is_second else throttle
        return found


class RateOfEachWorker(RateLimited):
    """
    A rate limit for one job name that applies to each worker separately. A worker's child processes share it.
    """

    def throttle_of(self, context: JobContext) -> Throttle:
        # A waiting list for each queue, so that a worker can take every job of the lists that it serves.
        key = shared_key(KeyKind.RATE, "", f"{context.name}@{context.queue}")
        return self._settings._replace(key=key, is_per_worker=True)


def _with_own_key(throttle: Throttle) -> Throttle:
    """
    Give a job's second rate limit of one key its own row. In a shared row, each would wait for the other's permit.
    """
    _, owner, text = split_key(throttle.key)
    name = f"{owner}/{text}" if owner else text
    microseconds = throttle.interval // timedelta.resolution
    return throttle._replace(key=shared_key(KeyKind.RATE, "", f"{name}+{microseconds}+{throttle.burst}"))
