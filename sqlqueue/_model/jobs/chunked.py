"""
Jobs whose handler takes many items in one call. Each item is pushed as a job of its own.
"""

from collections.abc import Callable, Mapping, Sequence
from inspect import Parameter
from typing import Annotated, Any, Self, Unpack, get_args, get_origin

from sqlqueue._model.arguments.annotations import UnsupportedAnnotation, unwrap
from sqlqueue._model.arguments.serialization import Sensitive, Serializer
from sqlqueue._model.arguments.signature import Signature
from sqlqueue._model.deliveries.outcomes import Outcome
from sqlqueue._model.deliveries.own_headers import FINDINGS
from sqlqueue.errors import OptionError, RegistrationError

from .job import JobFunction, PushTarget
from .options import HandlerOptions, PushOptions, PushOptionValues, check_integer

__all__ = ["ITEM", "ChunkedJob", "ItemOutcomes", "significant_headers"]

ITEM = "item"
"""The name of a chunked job's only argument, whatever its handler calls the list."""
MAX_SIZE = 1000
TRACING_HEADERS = ("traceparent", "tracestate", "baggage", "sentry-trace")
REFUSED = {
    "limit": "it counts single jobs",
    "limit_key": "it counts single jobs",
    "middleware": "it would see only the first job of each chunk",
    "keep_log": "a log record belongs to no single job of a chunk",
    "isolated": "chunks run in the worker's process",
}


class ItemOutcomes(dict[int, Outcome]):
    """
    Outcomes by item index, which a chunked handler without a session may return. Other items are done.
    """


class ChunkSignature(Signature):
    """
    A chunked handler's signature: for `views: list[View]`, a push takes one `item: View`.
    """

    list_parameter: str

    def _arguments(self, parameters: list[Parameter]) -> list[Parameter]:
        if len(parameters) != 1 or parameters[0].kind is not Parameter.POSITIONAL_OR_KEYWORD:
            raise RegistrationError(
                f"{self._name}: after the context and the session, a chunked handler takes one list of items"
            )
        self.list_parameter = parameters[0].name
        return [parameters[0].replace(name=ITEM, default=Parameter.empty)]

    def _is_marked(self, parameter: Parameter) -> bool:
        return self.list_parameter in self._marked

    def _annotation_of(self, parameter: Parameter) -> Any:
        whole = self._evaluate(parameter)
        if whole is Parameter.empty:
            return whole
        plain = unwrap(whole)
        if (get_origin(plain) or plain) not in (list, Sequence):
            raise UnsupportedAnnotation("a chunked handler takes a list of items, as in list[View]")
        item: Any = next(iter(get_args(plain)), Any)
        # `Sensitive` may annotate the whole list.
        return Annotated[item, Sensitive] if Serializer(ITEM, whole).is_sensitive else item


class ChunkedJob(JobFunction[..., Any, ...]):
    """
    A job whose handler takes a list of items.

    Args:
        size: the most items in one call.
    """

    _signature_type = ChunkSignature
    signature: ChunkSignature
    uses_middleware: bool = True
    """False if not even the queue's middleware runs around it."""

    def __init__(
        self,
        pusher: PushTarget,
        function: Callable[..., Any],
        name: str,
        row: PushOptions,
        code: HandlerOptions,
        *,
        size: int,
    ) -> None:
        super().__init__(pusher, function, name, row, code)
        self.size: int = check_integer(size, "size", most=MAX_SIZE)

    def options(self, **options: Unpack[PushOptionValues]) -> Self:
        if options.get("timeout") is not None:
            raise OptionError(
                f"timeout: many jobs of {self.name} share one call, so a push cannot have a timeout of its own"
            )
        return super().options(**options)

    def check_options(self, options: HandlerOptions) -> None:
        for name, why in REFUSED.items():
            if getattr(options, name, None):
                raise OptionError(f"{name}: the chunked handler {self.name} cannot have this option, because {why}")

    def decode_items(self, payloads: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
        """
        Decode the payloads of a chunk into the arguments of one call.
        """
        return {self.signature.list_parameter: [self.signature.decode(payload)[ITEM] for payload in payloads]}


def significant_headers(headers: Mapping[str, object]) -> list[tuple[str, str]]:
    """
    The headers that must be equal for items to share a call.
    """
    ignored = (*TRACING_HEADERS, FINDINGS.name)
    return sorted((name, str(value)) for name, value in headers.items() if name not in ignored)
