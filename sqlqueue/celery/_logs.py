"""
Celery's loggers in a worker. sqlqueue sets up the handlers, unless the application has.
"""

import logging
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

from celery.app import trace
from celery.worker import request, strategy

from celery import Celery, signals
from sqlqueue._tasks.runs import Shared

__all__ = ["log_like_celerys_worker", "logging_set_up"]

_users = Shared()


@contextmanager
def logging_set_up(app: Celery, *, is_child: bool) -> Iterator[None]:
    conf = app.conf
    root = logging.getLogger()
    about: dict[str, Any] = {"sender": None, "loglevel": root.level, "logfile": None, "colorize": False}
    if not signals.setup_logging.send(**about, format=conf.worker_log_format):
        signals.after_setup_logger.send(**about, logger=root, format=conf.worker_log_format)
        task_logger = logging.getLogger("celery.task")
        signals.after_setup_task_logger.send(**about, logger=task_logger, format=conf.worker_task_log_format)
    with _users.using(partial(_printing, is_child=is_child)):
        yield


def log_like_celerys_worker() -> None:
    """
    Under `celery worker`, make the application's logging configuration apply as it did with a broker.
    """
    for logger in (strategy.logger, request.logger):
        logger.disabled = False  # we import them before `dictConfig` disables the existing loggers, and Celery after
    ours = logging.getLogger("sqlqueue")
    theirs = logging.getLogger("celery.worker")
    if _has_handler(theirs) and not _has_handler(ours):  # the configuration names only Celery's loggers
        ours.parent = theirs
        ours.setLevel(ours.level)  # clears the cached levels


@contextmanager
def _printing(*, is_child: bool) -> Iterator[None]:
    celery = logging.getLogger("celery")
    with ExitStack() as undo:
        handler = _LastResort()
        celery.addHandler(handler)
        undo.callback(celery.removeHandler, handler)
        # These log two lines per task, which Celery hides by default too. A child inherits its worker's levels.
        noisy = () if is_child else (strategy.logger, trace.logger)
        for logger in noisy:
            if not (logger.level or celery.level or _has_handler(logger)):
                logger.setLevel(logging.WARNING)
                undo.callback(logger.setLevel, logging.NOTSET)
        yield


class _LastResort(logging.Handler):
    """
    Passes records that no real handler takes to `logging.lastResort`.

    Celery prevents that by giving each of its loggers a `NullHandler`, including those of `get_task_logger`.
    """

    def handle(self, record: logging.LogRecord) -> bool:
        fallback = logging.lastResort
        if fallback and record.levelno >= fallback.level and not _has_handler(logging.getLogger(record.name)):
            fallback.handle(record)
        return True


def _has_handler(logger: logging.Logger) -> bool:
    if any(not isinstance(handler, logging.NullHandler | _LastResort) for handler in logger.handlers):
        return True
    return logger.propagate and logger.parent is not None and _has_handler(logger.parent)
