"""
`sqlqueue`, and `python -m sqlqueue`.
"""

import gc
import os
import signal
import sys
import time
from collections.abc import Callable
from types import FrameType

__all__ = ["main"]

SIGNALS = (signal.SIGTERM, signal.SIGINT)


def main() -> None:
    """
    Import the CLI and run it.
    """
    # Install handlers before the slow imports: the kernel drops signals to a container's PID 1 while it has none. They
    # stay until the worker installs its own, because the application is imported before that.
    defaults = [signal.signal(number, _stop) for number in SIGNALS]
    program = _load()

    if _is_worker():
        from ._worker.process.forced_exit import exiting_in_time

        with exiting_in_time():
            program(obj={"owns_process": True})
    else:
        for number, default in zip(SIGNALS, defaults, strict=True):
            signal.signal(number, default)
        program()


def _load() -> Callable[..., object]:
    """
    Import the CLI with garbage collection off.

    Collecting during the imports and at exit would free nothing, and take a third of a short command's time.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    from .cli import main as program

    program.commands.get(_command_name())  # imports the command
    if not _is_worker():  # a worker freezes later, with the application, unless something is frozen already
        gc.freeze()
    if was_enabled:
        gc.enable()
    return program


def _command_name() -> str:
    """
    The subcommand in `sys.argv`, skipping a leading `--app`.
    """
    arguments = iter(sys.argv[1:])
    for argument in arguments:
        if argument in ("-A", "--app"):
            next(arguments, None)
        elif not argument.startswith(("-A", "--app=")):
            return argument
    return ""


def _is_worker() -> bool:
    return _command_name() == "work"


def _stop(number: int, frame: FrameType | None) -> None:
    # Exit without raising: a module that is being imported could catch the exception.
    if _is_worker():
        line = f"stopped ({signal.Signals(number).name})"
        # The options may not have been parsed yet.
        if "--log-format json" in " ".join(sys.argv).lower().replace("=", " "):
            now = time.strftime("%Y-%m-%dT%H:%M:%S+00:00", time.gmtime())
            line = f'{{"time": "{now}", "level": "info", "logger": "sqlqueue", "message": "{line}"}}'
        os.write(2, f"{line}\n".encode())
    os._exit(0 if _is_worker() else 128 + number)


if __name__ == "__main__":
    main()
