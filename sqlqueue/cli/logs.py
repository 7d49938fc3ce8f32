"""
The library's log on stderr, as text or JSON.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any

from .output import printable

__all__ = ["log_to_stderr"]


class _Lines(logging.Formatter):
    """
    Escapes what a terminal would take for a command.
    """

    def formatMessage(self, record: logging.LogRecord) -> str:
        return printable(super().formatMessage(record))

    def formatException(self, ei: Any) -> str:
        # Without a traceback there is only the error, which the message names already.
        return printable(super().formatException(ei), keep_newlines=True) if ei[2] else ""


class _JSONLines(logging.Formatter):
    """
    Writes each record as a JSON object in one line.
    """

    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, Any] = {"time": datetime.fromtimestamp(record.created, UTC).isoformat(), "level": record.levelname.lower()}
        line |= {"logger": record.name, "message": record.getMessage()}
        line |= {name: getattr(record, name) for name in ("job_id", "job_name", "queue", "attempt") if hasattr(record, name)}
        if record.exc_info and record.exc_info[1] is not None:
            line |= {"error": type(record.exc_info[1]).__name__, "traceback": self.formatException(record.exc_info)}
        return json.dumps(line, default=str)


@contextmanager
def log_to_stderr(*, verbose: bool, as_json: bool = False) -> Iterator[None]:
    """
    Show what the library logs, unless the application has set up its loggers.
    """
    library, jobs = logging.getLogger("sqlqueue"), logging.getLogger("sqlqueue.jobs")
    # An application's dictConfig disables every logger that it does not name.
    library.disabled = jobs.disabled = False
    if jobs.level == logging.NOTSET or verbose:
        jobs.setLevel(logging.INFO if verbose else logging.WARNING)
    if library.handlers:
        yield
        return
    handler = logging.StreamHandler()
    handler.setFormatter(_JSONLines() if as_json else _Lines("%(asctime)s %(message)s", "%H:%M:%S"))
    level, propagate = library.level, library.propagate
    library.addHandler(handler)
    library.propagate = False
    if level == logging.NOTSET:
        library.setLevel(logging.INFO)
    try:
        yield
    finally:
        library.removeHandler(handler)
        library.setLevel(level)
        library.propagate = propagate
