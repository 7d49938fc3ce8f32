"""
The command `work`: a worker as a process.
"""

from __future__ import annotations

import json
import logging
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any

import click

from .._jobs.logs import log
from .._queue import Queue, parts_of
from .._worker import Worker
from .app import WrongUsage, main, open_queue, takes_app, user_code
from .output import printable

__all__ = ["work"]


@main.command()
@click.option(
    "--queue", "queues", multiple=True, metavar="QUEUE,…", help="Take jobs only from these queues, in this order.  [default: all]"
)
@click.option("--concurrency", type=int, default=10, show_default=True, help="How many jobs run at once, each in a thread.")
@click.option("--async-concurrency", type=int, metavar="N", help="How many async jobs run at once.  [default: 100, or --concurrency]")
@click.option("--lease", type=float, metavar="SECONDS", help="If this worker dies, its jobs run again after this time.  [default: 60]")
@click.option("--once", is_flag=True, help="Run at most one job.")
@click.option("--stop-when-empty", is_flag=True, help="Stop when no job is due.")
@click.option("--max-jobs", type=int, metavar="N", help="Stop after this many jobs.")
@click.option("--max-time", type=float, metavar="SECONDS", help="Stop after this time, when the running jobs have finished.")
@click.option("--max-memory", type=int, metavar="MIB", help="Stop when the process uses more memory than this.")
@click.option("--import", "imports", multiple=True, metavar="MODULE", help="Import a module that has jobs. Repeatable.")
@click.option(
    "--wait-for-database", type=float, default=60, show_default=True, metavar="SECONDS", help="How long to wait for it at the start."
)
@click.option("--shutdown-timeout", type=float, metavar="SECONDS", help="How long running jobs may take to finish after a signal.")
@click.option("--poll-max", type=float, metavar="SECONDS", help="The longest pause between two looks at empty queues.")
@click.option("--notify/--no-notify", default=True, help="Let pushes wake the worker, or only poll.  [default: notify]")
@click.option("--exit-on-stuck", is_flag=True, help="Stop and exit 1 when a job ignores its timeout.")
@click.option("--verbose", "-v", is_flag=True, help="Log a line for each job.")
@click.option("--log-format", type=click.Choice(["text", "json"]), default="text", show_default=True, help="How to write the log.")
@click.option("--metrics-port", type=click.IntRange(0, 65535), metavar="PORT", help="Serve metrics for Prometheus on this port.")
@takes_app
def work(
    *, queues: Sequence[str], once: bool, imports: Sequence[str], verbose: bool, log_format: str, metrics_port: int | None, **limits: Any
) -> None:
    """
    Run jobs until a signal comes.

    After SIGTERM or SIGINT (Ctrl-C) the worker takes no more jobs, lets the running ones finish and exits 0. A second signal, or the
    end of --shutdown-timeout, returns the running jobs to their queues. Then the worker exits 1.
    """
    if once:
        if limits["max_jobs"] is not None:
            raise WrongUsage("--once and --max-jobs contradict each other")
        limits |= {"concurrency": 1, "async_concurrency": 1, "max_jobs": 1, "stop_when_empty": True}
    queue = open_queue(needs_app=True, may_create=True)  # the application may create it later
    with user_code("imports"):
        parts_of(queue).registry.load(imports)
    names = [name.strip() for part in queues for name in part.split(",")]
    worker = Worker(queue, names or None, **limits)
    with log_to_stderr(verbose=verbose, as_json=log_format == "json"), _serving_metrics(queue, metrics_port):
        exit_code = worker.run()
    if exit_code:
        # Handlers that were cut short still run in their threads. A normal exit would wait for them.
        logging.shutdown()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(exit_code)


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
def _serving_metrics(queue: Queue, port: int | None) -> Iterator[None]:
    if port is None:
        yield
        return
    try:
        from prometheus_client import start_http_server

        from ..prometheus import Metrics
    except ImportError:
        raise WrongUsage("--metrics-port needs the extra: pip install 'sqlqueue-outbox[prometheus]'") from None
    try:
        server, thread = start_http_server(port, registry=Metrics(queue).registry)
    except OSError as error:
        raise WrongUsage(f"--metrics-port {port}: {error.strerror}") from None
    log.info("metrics are served on port %d", server.server_port)
    try:
        yield
    finally:
        server.shutdown()
        thread.join()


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
