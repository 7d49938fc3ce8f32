"""
A worker process of the command `dramatiq`: how to recognize it, and how to end it.
"""

import importlib
import inspect
import signal
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from types import FrameType

import dramatiq
from sqlqueue._queue import Queue
from sqlqueue._worker.process.signals import SigtermCopies

__all__ = ["Command", "find_command"]


@dataclass(eq=False)
class Command:
    """
    A worker process of the `dramatiq` command. It ends itself with SIGTERM, so Dramatiq shuts down as usual.
    """

    processes: int
    is_first_process: bool
    load_queue: Callable[[], Queue]
    """Sets the application up as the command has, in the child process of an isolated job."""
    _signals: int = 0
    _has_signalled: bool = False
    _copies: SigtermCopies = field(default_factory=SigtermCopies)

    def wrap_signal_handlers(self) -> None:
        for number in (signal.SIGTERM, getattr(signal, "SIGHUP", None)):
            if number is not None and callable(handler := signal.getsignal(number)):
                signal.signal(number, partial(self._handle, handler))

    def end_process(self) -> None:
        if not (self._has_signalled or self._signals):
            self._has_signalled = True
            signal.raise_signal(signal.SIGTERM)

    def _handle(self, handler: Callable[..., object], number: int, frame: FrameType | None) -> None:
        self._signals += 1
        # A second signal kills running actors. Ours must not count, as the main process sends one when a sibling ends.
        if not (self._copies.is_copy(number) or (self._has_signalled and self._signals == 2)):
            handler(number, frame)


def find_command(worker: dramatiq.Worker) -> Command | None:
    """
    Find the `dramatiq` command in the call stack, as no hook reveals it. None if another program starts the worker.
    """
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        if frame.f_globals.get("__name__") == "dramatiq.cli" and frame.f_locals.get("worker") is worker:
            flags = frame.f_locals["args"]
            load = partial(_load_queue, flags.broker, flags.modules)
            return Command(flags.processes, is_first_process=frame.f_locals["worker_id"] == 0, load_queue=load)
    return None


def _load_queue(broker_path: str, modules: Sequence[str]) -> Queue:
    from dramatiq import cli

    _, broker = cli.import_broker(broker_path)  # type: ignore[no-untyped-call]
    broker.emit_after("process_boot")
    for module in modules:
        importlib.import_module(module)
    queue: Queue = broker._bridge.queue  # noqa: SLF001  # hidden from users, not from this package
    return queue
