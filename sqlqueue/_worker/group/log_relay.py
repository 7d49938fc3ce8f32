"""
Takes the supervising process's log records to the application's handlers, which exist only in its workers.
"""

import logging
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial

from sqlqueue._model.logs import log
from sqlqueue._model.stalled_logs import log_impatiently

from .member import Member
from .messages import LogLine

__all__ = ["LogRelay", "emit_lines"]

HOLD_SECONDS = 15.0  # how long a record waits for a worker that replaces another
CONFIRM_SECONDS = 2.0
MAX_LINES = 20  # in one message, so that sending it to a frozen worker does not fill the socket and block
ORIGIN = ("created", "msecs", "relativeCreated", "process", "processName", "thread", "threadName", "funcName")

_logger = logging.getLogger("sqlqueue")


class LogRelay:
    """
    In its `with` block, holds sqlqueue's log records back for a worker to log. Prints those that none takes in time.
    """

    def __init__(self) -> None:
        self._held: list[tuple[float, logging.LogRecord]] = []
        """The records that no worker has confirmed, each with the time at which it was logged."""
        self._writer: Member | None = None
        self._sent = 0
        """How many of the held records the writer has got."""
        self._sent_at = 0.0
        self._has_handlers: bool | None = None
        """Whether the application has log handlers. None until a worker has loaded it."""

    def __enter__(self) -> None:
        _logger.addFilter(self._hold)

    def __exit__(self, *error: object) -> None:
        _logger.removeFilter(self._hold)
        self._check_writer([])
        self._print(len(self._held))

    def deliver(self, members: Sequence[Member], starts: Iterable[float]) -> None:
        """
        Pass the buffered log records to a worker, or print them if none is likely to take them.

        Args:
            starts: when the missing workers will be started.
        """
        self._check_writer(members)
        ready = [member for member in members if member.can_log]
        if self._writer is None and self._held:
            if ready:
                self._send(ready[0])
            elif not self._is_worth_waiting(members, starts):
                self._print(len(self._held))
        for member in ready:
            self._has_handlers = member.has_log_handlers
            if member.awaits_lines:
                member.send_lines([])

    def _hold(self, record: logging.LogRecord) -> bool:
        self._held.append((time.monotonic(), record))
        return False

    def _send(self, member: Member) -> None:
        lines = [_line_of(record) for _, record in self._held[:MAX_LINES]]
        self._writer = member
        self._sent = len(lines)
        self._sent_at = time.monotonic()
        member.send_lines(lines)

    def _check_writer(self, members: Sequence[Member]) -> None:
        if self._writer is None:
            return
        if not self._writer.owes_confirmation:
            del self._held[: self._sent]
        elif self._writer in members:  # if it has exited, another one gets the records
            if time.monotonic() < self._sent_at + CONFIRM_SECONDS:
                return
            self._print(self._sent)
        self._writer = None

    def _is_worth_waiting(self, members: Sequence[Member], starts: Iterable[float]) -> bool:
        if self._has_handlers is None:  # the import may take long, but trouble before its end must be seen at once
            return all(record.levelno < logging.WARNING for _, record in self._held)
        until = self._held[0][0] + HOLD_SECONDS
        expects_worker = bool(members) or any(start < until for start in starts)
        return self._has_handlers and expects_worker and time.monotonic() < until

    def _print(self, count: int) -> None:
        for _, record in self._held[:count]:
            log_impatiently(partial(_logger.callHandlers, record))
        del self._held[:count]


def _line_of(record: logging.LogRecord) -> LogLine:
    values = [value if type(value) in (int, float) else str(value) for value in record.args or ()]
    origin = {name: getattr(record, name) for name in ORIGIN}
    return LogLine(record.levelno, (record.pathname, record.lineno), str(record.msg), tuple(values), origin)


def emit_lines(lines: Iterable[LogLine]) -> None:
    """
    In a worker: log the supervising process's lines as the application has configured it.
    """
    for line in lines:
        if log.speaks(line.level):
            with suppress(BaseException):  # as for the worker's own lines
                record = _logger.makeRecord(_logger.name, line.level, *line.place, line.text, line.values, None)
                vars(record).update(line.origin)
                _logger.handle(record)
