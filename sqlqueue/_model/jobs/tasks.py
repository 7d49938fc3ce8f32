"""
Jobs that another library defines and calls: Celery's tasks and Dramatiq's actors. Both are called tasks here.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from inspect import Parameter
from typing import Annotated, Any, Literal, NamedTuple, Optional, Protocol

from sqlqueue._model.arguments.json_codecs import JSON
from sqlqueue._model.arguments.serialization import REST, Sensitive, Serializer
from sqlqueue._model.arguments.signature import VARIADIC, Signature
from sqlqueue._model.arguments.task_payloads import StoredTask, read_task
from sqlqueue.errors import RegistrationError

from .job import Job, PushTarget
from .options import HandlerOptions, PushOptions

__all__ = [
    "ADAPTER_JOBS",
    "Interrupted",
    "Library",
    "Process",
    "Task",
    "TaskHooks",
    "TaskSignature",
    "entering",
    "may_shift_arguments",
]

ADAPTER_JOBS = ("sqlqueue.celery.", "sqlqueue.dramatiq.")
"""How the names of the adapters' own jobs begin."""


class Interrupted(BaseException):
    """
    Ends a task at once. Unlike JobTimeout it passes through `except Exception`, in the task and in its library.
    """


class Process(NamedTuple):
    """
    Describes to a library the worker, child process or test that will run its tasks.
    """

    kind: Literal["worker", "child", "test"]
    worker: str
    concurrency: int = 1
    queues: tuple[str, ...] = ()
    has_weights: bool = False
    """The queues are served round-robin."""
    child_index: int = 0
    """The lowest number that no other child of the worker had when this child started."""
    setup: object = None
    """Settings from the library's worker command, for its child processes."""


class Library(Protocol):
    """
    The hooks through which a library gets the lifecycle events that its own worker would send.
    """

    name: str

    def load(self) -> None:
        """
        Import the library's modules, and register its tasks.
        """

    def default_concurrency(self) -> int | None:
        """
        The default concurrency of `sqlqueue work`, if the library's settings require a special one.
        """

    def moved_queues(self) -> frozenset[str] | None:
        """
        The queues that have moved to sqlqueue, if the library's others are still on a broker.
        """

    def describe(self) -> Mapping[str, Any] | None:
        """
        What the library's tools may ask about the worker of this process, as JSON values.
        """

    def before_fork(self, process: Process, /) -> AbstractContextManager[object]:
        """
        A context manager that sets up what forked children inherit. It encloses the worker's `serving`.
        """

    def serving(self, process: Process, /) -> AbstractContextManager[object]:
        """
        A context manager around all runs of a worker, a child process or a drain.
        """

    def claiming(self) -> AbstractContextManager[object]:
        """
        A context manager that is open from a worker's first contact with its database until shutdown begins.
        """

    def slot(self) -> AbstractContextManager[object]:
        """
        A context manager around all runs of one slot's thread.
        """


class TaskHooks(Protocol):
    """
    Library-specific operations on a task, for operators' tools.
    """

    def locate_result(self, task_id: str | None, /) -> str:
        """
        A phrase that says where the task's result is stored, or why it is not.
        """

    def encode(self, value: object, /) -> JSON:
        """
        Encode an argument as the library's JSON. The library's errors propagate.
        """

    def after_change(self, message: dict[str, Any], /) -> dict[str, Any]:
        """
        Update the library's message after an operator has changed the task's arguments.
        """


@contextmanager
def entering(managers: Iterable[AbstractContextManager[object]]) -> Iterator[None]:
    with ExitStack() as stack:
        for manager in managers:
            stack.enter_context(manager)
        yield


class TaskSignature(Signature):
    """
    A task's parameters. The library converts the arguments, so annotations are only searched for ``Sensitive``.
    """

    run: Callable[[StoredTask], object]
    knows_types = False

    def decode(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        self.resolve()
        return {"task": read_task(payload)}

    def bind(self, function: Callable[..., Any], arguments: dict[str, Any], *first: Any) -> Callable[..., Any]:
        return partial(self.run, arguments["task"])

    def complete(self, arguments: Mapping[str, Any]) -> dict[str, Any]:
        task: StoredTask = arguments["task"]
        named = dict(zip(self.positional, task.args, strict=False))
        values = {**named, REST: task.args[len(self.positional) :], **task.kwargs}
        return super().complete(self._gathered(values))

    def may_show(self, name: str) -> bool:
        # A sender without the code stores all positional arguments under one name.
        return not self.sensitive if name == REST else super().may_show(name)

    def declared_serializer(self, name: str) -> Serializer:
        """
        A serializer for the type that a parameter is annotated with. It takes any value if that type cannot be used.
        """
        place = f"{self._name}(): {name}"
        with suppress(Exception):  # the library does not need the annotation, so it may be anything
            (parameter,) = (one for one in self._read_parameters() if one.name == name and one.kind not in VARIADIC)
            annotation = self._evaluate(parameter)
            if parameter.default is None:
                annotation = Optional[annotation]  # noqa: UP045  # not every annotation supports |
            serializer = Serializer(place, annotation)
            serializer.is_sensitive = not self.may_show(name)
            return serializer
        return Serializer(place, Any)

    def _check_function(self) -> None:
        self.is_async = False  # the library awaits it

    def _warn_of_self(self) -> None:
        return

    def _class_of(self, parameter: Parameter) -> tuple[Any, bool]:
        return None, True

    def _arguments(self, parameters: list[Parameter]) -> list[Parameter]:
        declared = self._inspect().return_annotation
        if self._has_mark(Parameter("result", Parameter.KEYWORD_ONLY, annotation=declared)):
            raise RegistrationError(
                f"{self._name}: its return annotation has Sensitive, but its library stores and logs a result as plain "
                "text: return an id instead, or a type without the mark"
            )
        return super()._arguments(parameters)

    def _annotation_of(self, parameter: Parameter) -> Any:
        return Annotated[Any, Sensitive] if self._has_mark(parameter) else Any


class Task(Job[..., Any]):
    """
    A Celery task or a Dramatiq actor, registered as a job.

    Args:
        function: the task's function. It is never called from here.
        run: lets the library run a message.
    """

    _signature_type = TaskSignature
    signature: TaskSignature
    library: str = ""
    hooks: TaskHooks | None = None
    """None for the adapters' own jobs."""
    is_wrapped: bool = False
    """Application code runs between the message and the function."""
    is_repeated_after_crash: bool = True
    """False if the death of its child process alone is final, although that of its worker repeats it."""

    def __init__(
        self,
        pusher: PushTarget,
        function: Callable[..., Any],
        name: str,
        row: PushOptions,
        code: HandlerOptions,
        *,
        run: Callable[[StoredTask], object],
    ) -> None:
        super().__init__(pusher, function, name, row, code)
        self.signature.run = run


def may_shift_arguments(job: Job[..., Any]) -> bool:
    """
    Whether a wrapper may add or remove arguments before they reach the job's function.
    """
    return hasattr(job.function, "__wrapped__") or (isinstance(job, Task) and job.is_wrapped)
