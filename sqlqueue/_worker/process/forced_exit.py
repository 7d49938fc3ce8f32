"""
Ends a worker's process although Python would wait for threads that jobs have left, or for a stalled log.
"""

import contextlib
import logging
import os
import sys
import threading
import time
from collections.abc import Iterator
from typing import NoReturn

from sqlqueue._model.logs import log
from sqlqueue._model.stalled_logs import is_log_stalled
from sqlqueue._model.telemetry.tracing import flush_before_exit
from sqlqueue._model.threads import start_thread
from sqlqueue._worker.policy.shutdown import STAGE_TIMEOUT

__all__ = ["exit_now", "exiting_in_time"]

FLUSH_SECONDS = 2.0  # how long a forced exit waits for the log


@contextlib.contextmanager
def exiting_in_time() -> Iterator[None]:
    """
    Wrap a process's main function. Exits by force `STAGE_TIMEOUT` seconds after it, if threads or the log hang.
    """
    code = 1
    try:
        yield
        code = 0
    except SystemExit as exit:
        code = exit.code if isinstance(exit.code, int) else int(exit.code is not None)
        raise
    finally:
        # In a thread, so that Python can shut down as usual: only then do the idle threads of an executor end.
        if _lingering() or is_log_stalled():
            start_thread("sqlqueue-exit", _exit_later, code)


def _lingering() -> list[str]:
    main = threading.main_thread()
    return [thread.name for thread in threading.enumerate() if not thread.daemon and thread is not main]


def _exit_later(code: int) -> None:
    time.sleep(STAGE_TIMEOUT)
    if is_log_stalled():
        os._exit(code)
    if names := _lingering():
        try:
            log.warning("exiting without waiting for these threads: %s", ", ".join(names))
            flush_before_exit()
        finally:
            exit_now(code)


def exit_now(code: int) -> NoReturn:
    """
    End the process without waiting for other threads, and without waiting long for the log.
    """
    try:
        start_thread("sqlqueue-flush", _flush).join(FLUSH_SECONDS)
    except RuntimeError:  # no thread can be started, and a flush in this one could block
        pass
    finally:
        os._exit(code)


def _flush() -> None:
    with contextlib.suppress(OSError, ValueError):
        sys.stdout.flush()
    logging.shutdown()
    with contextlib.suppress(OSError, ValueError):
        sys.stderr.flush()
