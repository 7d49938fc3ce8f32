"""
How often jobs may start: `RateLimited`.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import timedelta
from functools import lru_cache, partial
from itertools import dropwhile, takewhile
from typing import Any
from weakref import WeakSet

from sqlqueue._features.steps.records import awaited_rates
from sqlqueue._model.deliveries.backoff import MAX_DELAY, MAX_DURATION, seconds
from sqlqueue._model.deliveries.outcomes import Release, Throttled
from sqlqueue._model.deliveries.throttles import MAX_PERMITS, Throttle, check_permits
from sqlqueue._model.jobs.options import MIN_DURATION, Key, check_integer, check_number
from sqlqueue._model.key_kinds import KeyKind, shared_key, split_key
from sqlqueue._model.runs.context import CallNext, JobContext, run_of
from sqlqueue._model.runs.handler_run import HandlerRun, Store
from sqlqueue.errors import OptionError

from ._asking import Answer, PermitDesk
from .keys import Throttling, jittered, released_in_trouble

__all__ = ["RateLimited", "RateOfEachWorker", "changing_rates"]

PERMIT_SECONDS = 0.25  # seconds after which a permit that was not used is given up
ASK_AGAIN_AFTER = 0.1
SHARED_KEY = (
    "two different rate limits of this job have the same key, so they would count each other's permits: "
    "give each its own, as in key=lambda context: f'tokens:{tenant(context)}'"
)

changing_rates: WeakSet[RateLimited] = WeakSet()
"""All of this process whose `limit` or `burst` is a function. One that only `acquire` uses is in no job's options."""


class RateLimited(Throttling):
    """
    Limit jobs of the same key to a rate of `limit` permits in a period, across all workers. A start takes one.

    Starts are spaced evenly, one every `per / limit`. After a pause up to `burst` jobs may start at once. So in any `t`
    seconds, by the database's clock, at most `burst + t * limit / per` jobs get a permit. No handler starts before its
    permit. A job that its worker holds up for 0.25 s after it has got a permit is released.

    A job waits in its slot for a permit that comes in a moment. Other jobs are parked, and each permit goes to the one
    that would be next anyway: by queue and priority, then round-robin by fair key, then in the order of their pushes.

    Rate limits that stand next to each other in the middleware give a job all their permits at once, or none.

    `limit`, `burst` and `cost` may be functions of the context. The newest answer for a key holds.

    Args:
        limit: the number of permits in a period, 1 to 1,000,000,000.
        per: the period, in seconds or as a timedelta, at most 30 days.
        key: a string, or a function of the context. Jobs that share a key should have the same rate. By default each
            job name has its own.
        burst: how many permits are saved up in a pause, 1 to 1,000,000,000.
        cost: how many permits a start takes, 0 or more. A job that costs more than `burst` starts when that many are
            saved up, and leaves a debt. Nothing starts while there is a debt. Permits are whole, and a function's
            answer is rounded up, so count money in a small unit.

    Example:
        `@queue.job(middleware=[RateLimited(100, per=60, key="mail-service", burst=10)])`
    """

    def __init__(
        self,
        limit: int | Callable[[JobContext], int],
        per: float | timedelta,
        key: str | Callable[[JobContext], str | int | Key] | Key | None = None,
        *,
        burst: int | Callable[[JobContext], int] = 1,
        cost: int | Callable[[JobContext], float] = 1,
    ) -> None:
        self._limit = check_number(limit, "limit", partial(check_integer, most=MAX_PERMITS))
        self._burst = check_number(burst, "burst", partial(check_integer, most=MAX_PERMITS))
        self._cost = check_number(cost, "cost", check_permits)
        if not callable(cost) and cost != self._cost:
            raise OptionError(f"cost must be a whole number, got {cost}: count permits in a smaller unit")
        self._per = seconds(per, "per", minimum=MIN_DURATION, maximum=MAX_DELAY)
        self._may_change = callable(limit) or callable(burst)
        self._is_fixed = not (self._may_change or callable(cost))
        numbers = (1, 1) if self._may_change else (self._limit, self._burst)  # `throttle_of` has the real ones
        super().__init__(_settings(*numbers, self._per), key)
        self._desk = PermitDesk()
        self._calls_nothing = type(self) is RateLimited and self._is_fixed and not callable(self._key)
        if self._may_change:
            changing_rates.add(self)

    def throttle_of(self, context: JobContext) -> Throttle:
        settings = self._settings
        key = self.key_for(context)
        if self._may_change:
            limit, burst = (number(context) if callable(number) else number for number in (self._limit, self._burst))
            settings = _settings(limit, burst, self._per)
        return Throttle(key, settings.interval, settings.burst)

    def declared_for(self, name: str) -> list[Throttle]:
        if self._may_change:
            return []
        (throttle,) = super().declared_for(name)
        return [throttle] if callable(self._key) else [throttle, _with_own_key(throttle)]

    def throttle_in_handler(self, context: JobContext, *, may_reuse: bool) -> Throttle:
        """
        The throttle for `JobContext.acquire` and `JobContext.spend`, which call this.

        Args:
            may_reuse: an earlier answer of this run will do.
        """
        run = run_of(context)
        assert run is not None
        known = {**(run.permits or {}), **(run.rates or {})}
        if self in known and (may_reuse or self._is_fixed):
            return known[self].settings
        throttle = self.throttle_of(context)
        self._refuse_shared_key(throttle, known)
        run.rates = {**(run.rates or {}), self: throttle}
        return throttle

    @contextmanager
    def guard(self, context: JobContext, job: HandlerRun, store: Store) -> Iterator[float]:
        """
        Request a permit, and yield the seconds until the job may start.

        Raises:
            Release: no permit comes soon.
        """
        yield self._admit(context, job, store, may_ask=True) or 0.0

    async def _call_async(
        self, context: JobContext, call_next: CallNext, run: Callable[[Callable[[], Any]], Awaitable[Any]]
    ) -> Any:
        """
        Use a thread only for a query or the application's functions, as it costs more than a short job.
        """
        job = run_of(context)
        if type(self) is not RateLimited or job is None or job.host.store is None or job.host.ignores_limits:
            return await super()._call_async(context, call_next, run)
        admit = partial(self._admit, context, job, job.host.store)
        limiters = (layer for layer in (self, *job.layers) if isinstance(layer, RateLimited))
        pause = admit(may_ask=False) if all(one._calls_nothing for one in limiters) else None  # noqa: SLF001  # ours
        if pause is None:
            pause = await run(partial(admit, may_ask=True))
        if pause:
            await asyncio.sleep(pause)
        return await call_next()

    def _admit(self, context: JobContext, job: HandlerRun, store: Store, *, may_ask: bool) -> float | None:
        """
        The seconds until the job may start. None if that takes a query, and it may not ask.
        """
        inner = list(dropwhile(lambda layer: layer is not self, job.layers))
        is_layer = bool(inner)  # other middleware or the handler may also call it, and needs a permit each time
        passed = (job.permits or {}) if is_layer else {}
        throttles = {} if self in passed else self._throttles(context, inner[1:], passed)
        wanted = frozenset(throttles.values()).difference(passed.values())  # an outer one may have asked for it too
        if (answer := self._desk.take_from_stock(store, job.host, wanted)) is not None:
            left = _seconds_until(answer, job)
        elif not may_ask:
            return None
        else:
            left = self._request(context, job, store, wanted, is_start=is_layer) if wanted else 0.0
        if is_layer:
            job.layers = inner[1:]
            job.permits = {**passed, **throttles}
        return left

    def _request(
        self, context: JobContext, job: HandlerRun, store: Store, wanted: frozenset[Throttle], *, is_start: bool
    ) -> float:
        delivery = job.delivery
        with released_in_trouble("its rate limit could not be checked", context):
            if is_start and delivery.has_steps:
                # It only goes on waiting in `acquire`, for which its start would never leave enough permits.
                awaited = store.read(partial(awaited_rates, job_id=delivery.id), autocommit=True)
                if not (wanted := frozenset(throttle for throttle in wanted if throttle.key not in awaited)):
                    return 0.0
            answer = self._desk.ask(store, job.host, wanted, delivery)
        return _seconds_until(answer, job)

    def _throttles(
        self, context: JobContext, inner: Sequence[object], passed: Mapping[object, Throttle]
    ) -> dict[object, Throttle]:
        """
        Map this rate limit, and those directly after it in the middleware, to their throttles.

        They are requested together, or the first's permit would be lost whenever the second refuses.
        """
        if not (inner or passed):
            return {self: self._for_start(context)}
        adjacent = takewhile(lambda layer: type(layer) is RateLimited, inner)  # a subclass may do anything
        limiters = dict.fromkeys([self, *(layer for layer in adjacent if isinstance(layer, RateLimited))])
        throttles = {limiter: limiter._for_start(context) for limiter in limiters}  # noqa: SLF001  # of this class
        by_key = {throttle.key: throttle for throttle in passed.values()}
        found: dict[object, Throttle] = {}
        # The slowest limit of a key is stored under the key itself, and the others get keys of their own.
        for limiter, throttle in sorted(throttles.items(), key=lambda pair: pair[1].interval, reverse=True):
            limiter._refuse_shared_key(throttle, {**passed, **found}, allows_fixed=True)  # noqa: SLF001  # likewise
            is_second = by_key.setdefault(throttle.key, throttle) != throttle
            found[limiter] = _with_own_key(throttle) if is_second else throttle
        return found

    def _for_start(self, context: JobContext) -> Throttle:
        throttle = self.throttle_of(context)
        cost = self._cost(context) if callable(self._cost) else self._cost
        return throttle if cost == 1 else throttle._replace(cost=cost)

    def _refuse_shared_key(
        self, throttle: Throttle, known: Mapping[object, Throttle], *, allows_fixed: bool = False
    ) -> None:
        """
        Refuse another rate limit with the same key. Only fixed numbers can name a key of its own.
        """
        for other, theirs in known.items():
            if theirs.key == throttle.key and isinstance(other, RateLimited):
                are_fixed = self._is_fixed and other._is_fixed  # noqa: SLF001  # of this class
                if not (allows_fixed and are_fixed) and self._definition != other._definition:  # noqa: SLF001
                    raise OptionError(SHARED_KEY)

    @property
    def _definition(self) -> tuple[object, ...]:
        """
        Equal for two that the same code has made, as a handler may do for each call.
        """
        numbers = (getattr(number, "definition", number) for number in (self._limit, self._burst))
        return self._per, *numbers


class RateOfEachWorker(RateLimited):
    """
    A rate limit for one job name that applies to each worker separately. A worker's child processes share it.
    """

    def throttle_of(self, context: JobContext) -> Throttle:
        # A waiting list for each queue, so that a worker can take every job of the lists that it serves.
        key = shared_key(KeyKind.RATE, "", f"{context.name}@{context.queue}")
        return self._settings._replace(key=key, is_per_worker=True)


def _seconds_until(answer: Answer | None, job: HandlerRun) -> float:
    """
    The time until a job may start.

    Raises:
        Release: it has got no permit, or is too late for it.
    """
    if answer is None:
        raise Release(jittered(ASK_AGAIN_AFTER))
    left = answer.at - time.monotonic()
    if answer.refused_by is not None:
        job.held.note(wait_reason=answer.refused_by.label)
        raise Throttled(answer.refused_by, left)
    if left < -PERMIT_SECONDS:
        raise Release(jittered(ASK_AGAIN_AFTER))
    return max(left, 0.0)


@lru_cache(maxsize=256)
def _settings(limit: int, burst: int, per: float) -> Throttle:
    interval = timedelta(microseconds=math.ceil(per * 1_000_000 / limit))  # up, so that the limit is never exceeded
    if burst * interval.total_seconds() > MAX_DURATION:
        raise OptionError("burst must be smaller: at this rate it would take more than 100 years to reach it")
    return Throttle(KeyKind.RATE, interval, burst)


def _with_own_key(throttle: Throttle) -> Throttle:
    """
    Give a job's second rate limit of one key its own row. In a shared row, each would wait for the other's permit.
    """
    _, owner, text = split_key(throttle.key)
    name = f"{owner}/{text}" if owner else text
    microseconds = throttle.interval // timedelta.resolution
    return throttle._replace(key=shared_key(KeyKind.RATE, "", f"{name}+{microseconds}+{throttle.burst}"))
