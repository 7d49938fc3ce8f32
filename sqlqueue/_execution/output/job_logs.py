"""
Copies the log records of jobs with `keep_log` into their output.
"""

import logging
import threading
from contextlib import suppress

from sqlqueue._model.runs.context import current_run
from sqlqueue._model.runs.handler_run import HandlerRun

__all__ = ["job_logs"]

MAX_MESSAGE_LENGTH = 16_000


class JobLogs(logging.Handler):
    """
    A handler of the root logger, while such a job runs. It is the last one, so it sees what filters have redacted.
    """

    def __init__(self) -> None:
        super().__init__()
        self._runs: set[HandlerRun] = set()
        self._changing = threading.Lock()

    def add(self, run: HandlerRun) -> None:
        with self._changing:
            self._runs.add(run)
            logging.root.addHandler(self)  # each time, as a new configuration removes it

    def discard(self, run: HandlerRun) -> None:
        with self._changing:
            self._runs.discard(run)
            if not self._runs:
                logging.root.removeHandler(self)

    def handle(self, record: logging.LogRecord) -> bool:
        run = current_run()
        if run in self._runs and (output := run.output) is not None and not run.is_sensitive:
            with suppress(Exception):  # the other handlers report a record that cannot be formatted
                message = self.format(record)
                if len(message) > MAX_MESSAGE_LENGTH:  # keep the end of a traceback
                    message = f"{message[: MAX_MESSAGE_LENGTH // 2]} … {message[-MAX_MESSAGE_LENGTH // 2 :]}"
                output.log({"level": record.levelname, "logger": record.name, "message": message}, run.step_name())
        # Python does this only if there is no handler at all.
        if (fallback := logging.lastResort) and record.levelno >= fallback.level and self._is_only_handler(record):
            fallback.handle(record)
        return True

    def _is_only_handler(self, record: logging.LogRecord) -> bool:
        logger: logging.Logger | None = logging.getLogger(record.name)
        while logger is not None and logger.handlers in ([], [self]):
            logger = logger.parent
        return logger is None


job_logs = JobLogs()
