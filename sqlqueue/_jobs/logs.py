"""
Logging that cannot decide what becomes of a job.
"""

from __future__ import annotations

import contextlib
import logging
from typing import Any

from .failure import LOGGED_MESSAGE_LENGTH, LOGGED_TRACEBACK_LENGTH, clean_text

__all__ = ["job_log", "log", "log_ended"]


class QuietLogger:
    """
    A logger whose handlers and filters may raise whatever they like: nothing of it reaches the caller. Huge values are truncated.
    """

    def __init__(self, name: str) -> None:
        self._logger = logging.getLogger(name)

    def speaks(self, level: int) -> bool:
        """
        Whether a line of this level would go anywhere.
        """
        return self._logger.isEnabledFor(level)

    def log(self, level: int, text: str, *values: object, **options: Any) -> None:
        with contextlib.suppress(BaseException):
            self._logger.log(level, text, *map(_truncated, values), stacklevel=2, **options)

    def info(self, text: str, *values: object) -> None:
        self.log(logging.INFO, text, *values)

    def warning(self, text: str, *values: object) -> None:
        self.log(logging.WARNING, text, *values)

    def debug(self, text: str, *values: object) -> None:
        self.log(logging.DEBUG, text, *values)

    def error(self, text: str, *values: object) -> None:
        self.log(logging.ERROR, text, *values)


def _truncated(value: object) -> object:
    if isinstance(value, str | BaseException) and len(text := str(value)) > LOGGED_TRACEBACK_LENGTH:
        return clean_text(text, LOGGED_MESSAGE_LENGTH)
    return value


log = QuietLogger("sqlqueue")
job_log = QuietLogger("sqlqueue.jobs")


def log_ended(
    level: int, status: str, text: str, *, id: int, name: str, queue: str, attempt: int, error: BaseException | None = None
) -> None:
    """
    Log how one attempt at a job has ended.

    The job's name stands in the text before its values are filled in: by that, error trackers put records into groups.

    Args:
        error: its traceback goes with the record.
    """
    name = str(_truncated(str(name)))  # a damaged row can hold anything
    about = {"job_id": id, "job_name": name, "queue": queue, "attempt": attempt}
    literally = name.replace("%", "%%")
    job_log.log(level, f"{status} %d {literally}%s", id, text, extra=about, exc_info=error)
