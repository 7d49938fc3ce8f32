"""
Carries exceptions from a child process to the worker's log.

They are not pickled: many cannot be, and unpickling would run the application's code in the worker. The copy has the
class name, message, frames and causes of the original, which is what log formatters and error trackers read.
"""

import contextlib
import traceback
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from types import FunctionType, TracebackType

from sqlqueue._model.text.failure import words_of
from sqlqueue._worker.process.stacks import Frame

__all__ = ["PackedError", "pack", "traceback_of"]

MAX_DEPTH = 6
MAX_MEMBERS = 15


@dataclass(slots=True)
class PackedError:
    kind: str
    message: str
    frames: list[Frame] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    members: list[PackedError] = field(default_factory=list)
    cause: PackedError | None = None
    context: PackedError | None = None

    def unpack(self) -> BaseException:
        module, _, name = self.kind.rpartition(".")
        kind = type(name, (ExceptionGroup if self.members else Exception,), {"__module__": module or "builtins"})
        members = [member.unpack() for member in self.members]
        error: BaseException = kind(self.message, members) if members else kind(self.message)
        for note in self.notes:
            error.add_note(note)
        if self.cause is not None:
            error.__cause__ = self.cause.unpack()
        if self.context is not None:
            error.__context__ = self.context.unpack()
        return error.with_traceback(traceback_of(self.frames))


def pack(error: BaseException, depth: int = MAX_DEPTH) -> PackedError:
    kind, _, message = words_of(error).partition(": ")
    packed = PackedError(kind, message)
    with contextlib.suppress(BaseException):  # the attributes of an application's exception may raise
        packed.kind = f"{type(error).__module__}.{type(error).__qualname__}"  # the stored name may be a former one
        packed.frames = [
            Frame(frame.f_code.co_filename, line or 0, frame.f_code.co_name, str(frame.f_globals.get("__name__")))
            for frame, line in traceback.walk_tb(error.__traceback__)
        ][::-1]
        packed.notes = [note for note in getattr(error, "__notes__", ()) if type(note) is str]
        if depth and isinstance(error, BaseExceptionGroup):
            members = [pack(member, depth - 1) for member in error.exceptions[:MAX_MEMBERS]]
            packed.message = str(error.message)
            packed.members = members
        if depth and error.__cause__ is not None:
            packed.cause = pack(error.__cause__, depth - 1)
        elif depth and error.__context__ is not None and not error.__suppress_context__:
            packed.context = pack(error.__context__, depth - 1)
    return packed


def traceback_of(frames: Iterable[Frame]) -> TracebackType | None:
    """
    Build a traceback from frames of another process, the innermost first.
    """
    trace = None
    for file, line, function, module in frames:
        code = _frame_holder.__code__.replace(
            co_filename=file, co_name=function, co_qualname=function, co_firstlineno=max(line, 0)
        )
        trace = TracebackType(trace, FunctionType(code, {"__name__": module})().gi_frame, -1, line)
    return trace


def _frame_holder() -> Iterator[None]:
    yield  # frames cannot be constructed, but a generator has one before it runs
