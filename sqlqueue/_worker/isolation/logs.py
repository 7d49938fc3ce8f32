"""
Logging in child processes.

Handlers that importing the application sets up work there as they are. A record that finds none goes to the worker,
whose logging may have been configured later.
"""

import logging
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from typing import Any, NamedTuple

from sqlqueue._model.runs.context import current_run
from sqlqueue._model.telemetry import tracing
from sqlqueue.logs import JobFilter

from .exceptions import PackedError, pack

__all__ = ["Logged", "forward_unhandled", "logger_levels"]


class Logged(NamedTuple):
    attributes: dict[str, Any]
    error: PackedError | None
    is_sensitive: bool = False
    """It was logged in a sensitive run."""

    def emit(self) -> None:
        record = logging.makeLogRecord(self.attributes)
        if self.error is not None:
            error = self.error.unpack()
            record.exc_info = type(error), error, error.__traceback__
        logger = logging.getLogger(record.name)
        if logger.hasHandlers():
            with tracing.hiding_values() if self.is_sensitive else nullcontext():
                logger.handle(record)
        else:  # not through the logger: an error tracker that hooks into it has seen the record in the child
            _handle(logging.lastResort, record)


def logger_levels() -> dict[str, int]:
    loggers = [logging.root, *logging.root.manager.loggerDict.values()]
    return {logger.name: logger.level for logger in loggers if isinstance(logger, logging.Logger) and logger.level}


def forward_unhandled(levels: Mapping[str, int], send: Callable[[Logged], bool]) -> None:
    """
    Apply the worker's log levels, and send it the records that have no handler in this process.

    Args:
        send: returns False if the worker is not listening.
    """
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)
    logging.lastResort = _Forwarder(send, logging.lastResort)


class _Forwarder(logging.Handler):
    def __init__(self, send: Callable[[Logged], bool], fallback: logging.Handler | None) -> None:
        super().__init__()
        self._send = send
        self._fallback = fallback
        self.addFilter(JobFilter())

    def emit(self, record: logging.LogRecord) -> None:
        try:
            attributes = _plain(vars(record) | {"msg": record.getMessage(), "args": None, "exc_info": None})
        except Exception:
            self.handleError(record)
            return
        # If this process has an error tracker, the worker's must not report the record again.
        attributes["_was_traced"] = tracing.tracer is not None
        error = record.exc_info[1] if record.exc_info else None
        is_sensitive = (run := current_run()) is not None and run.is_sensitive
        if not self._send(Logged(attributes, None if error is None else pack(error), is_sensitive)):
            _handle(self._fallback, record)


def _handle(handler: logging.Handler | None, record: logging.LogRecord) -> None:
    if handler is not None and record.levelno >= handler.level:
        handler.handle(record)


def _plain(value: Any) -> Any:
    """
    Reduce a value to built-in types, because `extra` may hold objects that cannot be pickled.
    """
    if type(value) is dict:
        return {_plain(key): _plain(item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)(map(_plain, value))
    return value if value is None or type(value) in (bool, int, float) else str.__str__(str(value))
