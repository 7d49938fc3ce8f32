"""
The types of a function that becomes a job, for type checkers.

`Queue.job` and `JobDecorator` have the same overloads, and the first match wins. A leading context and session are not
arguments of a push. The session is an argument of a direct call.

A subclass of Session counts as a session, so an overload has a type variable there. That variable also matches Any and
object, and in the checker ty every type, as a class could inherit from both that type and Session. So earlier overloads
match common first arguments, such as str. For the rest, ty accepts any arguments at the push.
"""

from collections.abc import Callable
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar, final, overload
from uuid import UUID

from sqlalchemy import Connection
from sqlalchemy.orm import Session

from sqlqueue._model.runs.context import JobContext
from sqlqueue._model.session_types import AsyncConnection, AsyncSession

from .job import JobFunction

__all__ = [
    "ChunkedDecorator",
    "JobDecorator",
    "Plain",
    "S",
    "SubscriberDecorator",
    "TakesContextAndValue",
    "TakesValue",
    "Unclear",
    "V_contra",
]

# Not type parameters, whose constraints each overload would have to repeat.
P = ParamSpec("P")
E = TypeVar("E")
R = TypeVar("R")
S = TypeVar("S", bound=Session | Connection | AsyncSession | AsyncConnection)
Plain = TypeVar("Plain", Session, Connection, AsyncSession, AsyncConnection)
R_co = TypeVar("R_co", covariant=True)
V_contra = TypeVar(
    "V_contra",
    bool,
    str,
    list[Any],
    dict[str, Any],
    UUID,
    datetime,
    date,
    timedelta,
    Decimal,
    None,
    object,
    contravariant=True,
)


@final
class Uninhabited:
    """
    A type variable's bound that has no instances and no subclasses.
    """


Unclear = TypeVar("Unclear", bound=Uninhabited)
"""
Only the type checker ty matches a first argument with this.
"""


class TakesValue(Protocol[V_contra, P, R_co]):
    """
    A handler whose first argument is Any, object or a common type such as str, and so no session.
    """

    @overload
    def __call__(self, first: V_contra, /, *args: Any, **kwargs: Any) -> Any: ...
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R_co: ...


class TakesContextAndValue(Protocol[V_contra, P, R_co]):
    """
    A handler that takes a context, and then Any, object or a common type such as str.
    """

    @overload
    def __call__(self, context: JobContext, first: V_contra, /, *args: Any, **kwargs: Any) -> Any: ...
    @overload
    def __call__(self, context: JobContext, /, *args: P.args, **kwargs: P.kwargs) -> R_co: ...


class JobDecorator(Protocol):
    """
    The type of the decorator that `@queue.job(…)` returns.
    """

    @overload
    def __call__(  # type: ignore[overload-overlap]
        self, function: TakesValue[V_contra, P, R_co], /
    ) -> JobFunction[P, R_co, P]: ...
    @overload
    def __call__(self, function: TakesContextAndValue[V_contra, P, R_co], /) -> JobFunction[P, R_co, P]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[JobContext, Plain, P], R_co], /
    ) -> JobFunction[P, R_co, Concatenate[Plain, P]]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[Plain, P], R_co], /
    ) -> JobFunction[P, R_co, Concatenate[Plain, P]]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[Unclear, ...], R_co], /) -> JobFunction[..., R_co, ...]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[JobContext, S, P], R_co], /
    ) -> JobFunction[P, R_co, Concatenate[S, P]]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[S, P], R_co], /) -> JobFunction[P, R_co, Concatenate[S, P]]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[JobContext, P], R_co], /) -> JobFunction[P, R_co, P]: ...
    @overload
    def __call__(self, function: Callable[P, R_co], /) -> JobFunction[P, R_co, P]: ...


class ChunkedDecorator(Protocol):
    """
    The type of `@queue.chunked(…)`: a push takes one item of the handler's list.
    """

    @overload
    def __call__(self, function: Callable[[list[E]], R], /) -> JobFunction[[E], R, [list[E]]]: ...
    @overload
    def __call__(self, function: Callable[[JobContext, list[E]], R], /) -> JobFunction[[E], R, [list[E]]]: ...
    @overload
    def __call__(self, function: Callable[[S, list[E]], R], /) -> JobFunction[[E], R, [S, list[E]]]: ...
    @overload
    def __call__(self, function: Callable[[JobContext, S, list[E]], R], /) -> JobFunction[[E], R, [S, list[E]]]: ...


class SubscriberDecorator(Protocol[E]):
    """
    The type of `@queue.subscribe(…)`: the handler's first argument after context and session is the event.
    """

    @overload
    def __call__(
        self, function: Callable[Concatenate[JobContext, S, E, P], R], /
    ) -> JobFunction[Concatenate[E, P], R, Concatenate[S, E, P]]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[S, E, P], R], /
    ) -> JobFunction[Concatenate[E, P], R, Concatenate[S, E, P]]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[JobContext, E, P], R], /
    ) -> JobFunction[Concatenate[E, P], R, Concatenate[E, P]]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[E, P], R], /
    ) -> JobFunction[Concatenate[E, P], R, Concatenate[E, P]]: ...
