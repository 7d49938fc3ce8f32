"""
Steps as a handler asks for them: their names, their functions, and what a context needs to run them.
"""

from __future__ import annotations

import inspect
import math
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from functools import partial
from typing import Any, NoReturn, Protocol, TypeAlias
from weakref import WeakKeyDictionary

from .._arguments.annotations import parts_of
from .._arguments.serialization import Sensitive
from ..errors import OptionError, RegistrationError
from .backoff import MAX_DURATION
from .signature import Signature, signature_of

__all__ = [
    "Child",
    "Kind",
    "StepFunction",
    "StepRunner",
    "WaitTime",
    "WithoutQueue",
    "check_step_name",
    "check_wait_time",
]

MAX_NAME_LENGTH = 200
TIMESTAMP_RANGE = 2 * 366 * 86_400
"""A number of seconds this close to the current Unix time is meant as a date. As a duration it would be decades."""

WaitTime: TypeAlias = float | timedelta | datetime
"""When a wait ends: after a duration, or at a date."""


class Kind(StrEnum):
    """
    What a row of the steps table stands for.
    """

    STEP = "step"
    SIGNAL = "signal"
    SLEEP = "sleep"
    JOIN = "join"
    CHILD = "child"


class Child(Protocol):
    """
    Stands for `BoundJob`, which cannot be imported here without a cycle.
    """

    @property
    def name(self) -> str: ...
    @property
    def payload(self) -> str: ...


def check_step_name(name: object, option: str = "name") -> str:
    """
    Check the name of a step or the key of a signal.

    Raises:
        OptionError: it is not valid.
    """
    if not isinstance(name, str) or not 0 < len(name) <= MAX_NAME_LENGTH or not name.isprintable():
        raise OptionError(f"{option} must be a string of 1 to {MAX_NAME_LENGTH} printable characters")
    return str.__str__(name)  # a plain str, even for a StrEnum


def check_wait_time(time: object, option: str) -> float | datetime:
    """
    Check when a wait should end. Returns a date unchanged, and a duration in seconds, of which a negative one is 0.

    Raises:
        OptionError: it is not valid.
    """
    if isinstance(time, datetime):
        if time.utcoffset() is None:
            raise OptionError(f"{option} is a datetime, so it must have a time zone: use datetime.now(UTC) or tzinfo=")
        seconds = (time - datetime.now(UTC)).total_seconds()  # the host's clock is good enough for the upper limit
    elif isinstance(time, timedelta):
        seconds = time.total_seconds()
    elif isinstance(time, int | float) and not isinstance(time, bool):
        seconds = time
        if abs(seconds - int(datetime.now(UTC).timestamp())) < TIMESTAMP_RANGE:
            raise OptionError(f"{option} looks like a Unix timestamp: pass datetime.fromtimestamp(…, UTC)")
    else:
        raise OptionError(f"{option} must be a number of seconds, a timedelta or a datetime, got {type(time).__name__}")
    if isinstance(seconds, float) and math.isnan(seconds):
        raise OptionError(f"{option} must not be NaN")
    if seconds > MAX_DURATION:
        raise OptionError(f"{option} must be at most 100 years from now")
    return time if isinstance(time, datetime) else float(max(seconds, 0))


class StepSignature(Signature):
    """
    How the function of a step takes a context and a session, and what it returns.
    """

    has_secrets: bool = False
    """A parameter is marked `Sensitive`."""

    def forget_function(self) -> None:
        """
        Resolve the return annotation and drop the function, so that a cached signature does not keep it alive.

        Raises:
            RegistrationError: its return annotation cannot be used.
        """
        self.result_serializer()
        del self._function

    def _arguments(self, parameters: list[inspect.Parameter]) -> list[inspect.Parameter]:
        for parameter in parameters:
            with suppress(Exception):  # an annotation that only type checkers can resolve
                parts = parts_of(self._evaluate(parameter), [])
                self.has_secrets |= any(Sensitive in (part, type(part)) for part in parts)
        return []  # they are never stored, so they can be of any type


def _read_signature(function: Callable[..., Any], context_type: type) -> StepSignature:
    try:
        signature_of(function)
        is_readable = not isinstance(function, type)
    except ValueError:  # written in C, like time.time
        is_readable = False
    signature = StepSignature(function if is_readable else lambda: None, context_type=context_type)
    signature.resolve()
    return signature


_known: defaultdict[object, WeakKeyDictionary[object, StepSignature]] = defaultdict(WeakKeyDictionary)


def _signature_of_step(function: Callable[..., Any], context_type: type) -> StepSignature:
    """
    Return a step function's signature from a cache. The cache keeps no function or object alive, since a closure may
    hold the data of its run.
    """
    plain = function.__func__ if inspect.ismethod(function) else function
    if not inspect.isfunction(plain):
        return _read_signature(function, context_type)
    known = _known[context_type, plain is function]
    if (signature := known.get(plain)) is None:
        signature = _read_signature(function, context_type)
        with suppress(RegistrationError):  # the runner reports it
            signature.forget_function()
            known[plain] = signature
    return signature


class StepFunction:
    """
    The function of a step with its arguments. Like a handler, it may take a context and a session first.
    """

    def __init__(
        self, context: object, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> None:
        if not callable(function):
            raise TypeError(
                f'a step takes a function and its arguments, as in step("bill", bill, 7), got {type(function).__name__}'
            )
        if isinstance(getattr(function, "signature", None), Signature):  # a job
            function = function.function  # type: ignore[attr-defined]
        self.signature: StepSignature = _signature_of_step(function, type(context))
        self._function = partial(function, context) if self.signature.takes_context else function
        self._args = args
        self._kwargs = kwargs

    def __call__(self, *session: object) -> Any:
        return self._function(*session, *self._args, **self._kwargs)

    async def call_async(self, *session: object) -> Any:
        result = self(*session)
        return await result if inspect.isawaitable(result) else result


class StepRunner(Protocol):
    """
    Runs the steps of one run. `JobContext` documents the methods.
    """

    def step(self, name: str, function: StepFunction, /) -> Any: ...
    async def step_async(self, name: str, function: StepFunction, /) -> Any: ...
    def current_time(self) -> datetime: ...
    def sleep(self, name: str, duration: WaitTime, /) -> None: ...
    def wait_for(self, key: str, timeout: WaitTime | None, /) -> Any: ...
    def join(self, name: str, jobs: Iterable[Any], timeout: WaitTime | None, /) -> list[Any]: ...
    async def off_the_loop(self, call: Callable[[], Any], /) -> Any: ...


class WithoutQueue:
    """
    The steps of a handler that was called directly. Nothing is stored.
    """

    def step(self, name: str, function: StepFunction, /) -> Any:
        return function() if function.signature.session_type is None else self._refuse("a step that takes a session")

    async def step_async(self, name: str, function: StepFunction, /) -> Any:
        return await function.call_async() if function.signature.session_type is None else self.step(name, function)

    def current_time(self) -> datetime:
        return datetime.now(UTC)

    def sleep(self, name: str, duration: WaitTime, /) -> None:
        if isinstance(duration, datetime):
            check_wait_time(duration, "duration")

    def wait_for(self, key: str, timeout: WaitTime | None, /) -> Any:
        self._refuse("wait_for()")

    def join(self, name: str, jobs: Iterable[Any], timeout: WaitTime | None, /) -> list[Any]:
        self._refuse("join()")

    async def off_the_loop(self, call: Callable[[], Any], /) -> Any:
        return call()

    def _refuse(self, what: str) -> NoReturn:
        raise RuntimeError(
            f"{what} needs the queue, and this handler was called directly: push the job and call queue.drain()"
        )
