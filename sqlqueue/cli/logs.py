"""
The log of a worker on stderr, as text or JSON, beside whatever the application has configured.
"""

import copy
import logging
import logging.handlers
import sys
import threading
import warnings
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from sqlqueue._model.text.public_names import with_public_names
from sqlqueue._model.text.tracebacks import format_error
from sqlqueue.logs import JobFilter, JSONFormatter

from .output import printable
from .repeated_tracebacks import BriefHandler

__all__ = ["has_log_handlers", "log_to_stderr", "print_json", "use_json"]

NEVER_PRINT = (
    logging.NullHandler,
    logging.handlers.SocketHandler,
    logging.handlers.SysLogHandler,
    logging.handlers.SMTPHandler,
)


class _TextFormatter(logging.Formatter):
    """
    Adds the logger and the job to the application's lines, and escapes terminal control characters.
    """

    def formatMessage(self, record: logging.LogRecord) -> str:
        time = self.formatTime(record, "%H:%M:%S")
        if record.name.partition(".")[0] == "sqlqueue":
            return printable(f"{time} {record.message}")
        named = copy.copy(record)
        JobFilter().filter(named)
        job = "" if vars(named)["job_id"] is None else " [{job_id} {job_name}]".format_map(vars(named))
        return printable(f"{time} {record.levelname} {record.name}{job} {record.message}", keep_newlines=True)

    def formatException(self, ei: Any) -> str:
        _, error, trace = ei
        # Without a traceback there is only the error, which the message names already.
        if not trace:
            return ""
        return printable(with_public_names(format_error(error, trace)).removesuffix("\n"), keep_newlines=True)


def _prints(handler: logging.Handler) -> bool:
    """
    Whether the handler writes to the console. Unknown handlers are assumed to, since those of rich and loguru do.
    """
    if isinstance(handler, logging.FileHandler):
        return handler.baseFilename in ("/dev/stdout", "/dev/stderr")
    if isinstance(handler, logging.StreamHandler):
        return handler.stream in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)
    return not isinstance(handler, NEVER_PRINT)


def _is_console_stream(handler: logging.Handler) -> bool:
    return isinstance(handler, logging.StreamHandler) and _prints(handler)


def has_log_handlers() -> bool:
    """
    Whether the application has log handlers for sqlqueue's records. Call it before `log_to_stderr` adds ours.
    """
    return logging.getLogger("sqlqueue").hasHandlers()


def print_json(level: int, message: str, error: BaseException | None = None) -> None:
    """
    Write a line to stderr without a logger, so that no configuration hides it and no error tracker reports it again.
    """
    exc_info = None if error is None else (type(error), error, error.__traceback__)
    record = logging.LogRecord("sqlqueue", level, "", 0, message, None, exc_info)
    sys.stderr.write(JSONFormatter().format(record) + "\n")
    sys.stderr.flush()


def use_json() -> ExitStack:
    """
    Format all console logging, warnings and uncaught exceptions as JSON, until the returned stack is closed.
    """
    undo = ExitStack()
    formatter = JSONFormatter()
    make_record = logging.getLogRecordFactory()

    def format_console(name: str | None, *arguments: Any, **options: Any) -> logging.LogRecord:
        """
        A record factory that sets console handlers to JSON. They may be added late, as Flask's `app.logger` does.
        """
        logger: Any = logging.root.manager.loggerDict.get(name or "", logging.root)
        while isinstance(logger, logging.Logger):
            for handler in logger.handlers:
                if handler.formatter is not formatter and _is_console_stream(handler):
                    undo.callback(handler.setFormatter, handler.formatter)
                    handler.setFormatter(formatter)
            logger = logger.parent
        return make_record(name, *arguments, **options)

    def show_warning(
        message: Any, category: type[Warning], filename: str, lineno: int, *rest: Any, **named: Any
    ) -> None:
        logging.getLogger("py.warnings").warning("%s", warnings.formatwarning(message, category, filename, lineno))

    def show_error(message: str, error: BaseException | None) -> None:
        if not isinstance(error, SystemExit):
            print_json(logging.ERROR, message, error)

    def show_thread_error(about: threading.ExceptHookArgs) -> None:
        show_error(f"exception in thread {threading.current_thread().name}", about.exc_value)

    fallback = logging.StreamHandler()
    fallback.setFormatter(formatter)
    for owner, name, value in (
        (logging, "lastResort", fallback),
        (warnings, "showwarning", show_warning),
        (sys, "excepthook", lambda kind, error, trace: show_error("uncaught exception", error)),
        (sys, "unraisablehook", lambda about: show_error(about.err_msg or "exception ignored", about.exc_value)),
        (threading, "excepthook", show_thread_error),
    ):
        undo.callback(setattr, owner, name, getattr(owner, name))
        setattr(owner, name, value)
    logging.setLogRecordFactory(format_console)
    undo.callback(logging.setLogRecordFactory, make_record)
    return undo


@contextmanager
def log_to_stderr(*, verbose: bool, as_json: bool = False, level: str | None = None) -> Iterator[None]:
    """
    Print sqlqueue's log unless the application does, and the application's log unless it has a handler for that.

    The root logger gets no handler, which would turn a later `logging.basicConfig()` into a no-op.

    Args:
        level: replaces the levels of the root logger and of sqlqueue's.
    """
    root = logging.root
    library = logging.getLogger("sqlqueue")
    jobs = logging.getLogger("sqlqueue.jobs")
    formatter = JSONFormatter() if as_json else _TextFormatter()
    configured = list(root.handlers)
    # An application's dictConfig disables every logger that it does not name.
    library.disabled = False
    jobs.disabled = False
    if jobs.level == logging.NOTSET or verbose:
        jobs.setLevel(logging.INFO if verbose else logging.WARNING)

    def format_console(record: object = None) -> bool:
        """
        Set our formatter on the root's console handlers, including one that `logging.info()` adds implicitly.
        """
        for other in root.handlers:
            is_plain = _is_console_stream(other) and not isinstance(other.formatter, type(formatter))
            if is_plain and (as_json or (other not in configured and _has_default_format(other))):
                undo.callback(other.setFormatter, other.formatter)
                other.setFormatter(formatter)
        return True

    def is_unprinted(record: logging.LogRecord) -> bool:
        others = [*jobs.handlers] if record.name == jobs.name else []
        others += root.handlers if library.propagate else ()
        return format_console() and not any(map(_prints, others))

    fallback = logging.StreamHandler()
    own = BriefHandler()
    fallback.formatter = formatter
    own.formatter = formatter
    own.addFilter(is_unprinted)
    with ExitStack() as undo:
        format_console()
        root.addFilter(format_console)
        undo.callback(root.removeFilter, format_console)
        undo.callback(setattr, logging, "lastResort", logging.lastResort)
        logging.lastResort = fallback
        if not configured and root.level == logging.WARNING:
            undo.callback(root.setLevel, root.level)
            root.setLevel(logging.INFO)
        if level is not None:
            _set_levels(logging.getLevelNamesMapping()[level.upper()], undo, verbose=verbose)
        loggers = [library]
        if as_json:
            warnings_logger = logging.getLogger("py.warnings")
            warnings_logger.disabled = False
            loggers.append(warnings_logger)
            logging.captureWarnings(True)
            undo.callback(logging.captureWarnings, False)
        for logger in loggers:
            if not logger.handlers:
                logger.addHandler(own)
                undo.callback(logger.removeHandler, own)
        if own in library.handlers and library.level == logging.NOTSET:
            undo.callback(library.setLevel, logging.NOTSET)
            library.setLevel(logging.INFO)
        yield


def _set_levels(level: int, undo: ExitStack, *, verbose: bool) -> None:
    of_jobs = logging.INFO if verbose else max(level, logging.WARNING)
    for name, own_level in {None: level, "sqlqueue": level, "sqlqueue.jobs": of_jobs}.items():
        logger = logging.getLogger(name)
        undo.callback(logger.setLevel, logger.level)
        logger.setLevel(own_level)


def _has_default_format(handler: logging.Handler) -> bool:
    probe = logging.makeLogRecord({"name": "name", "msg": "message"})
    try:
        return handler.format(probe) == logging.Formatter(logging.BASIC_FORMAT).format(probe)
    except Exception:  # it needs fields that a filter adds
        return False
