"""
Our worker inside `celery worker` or `dramatiq`, which keep the main thread and the OS signals.

The command's flags choose queues and concurrency. Our other options come from the variable `SQLQUEUE_WORKER_OPTIONS`.
"""

import logging
import os
import re
import shlex
import threading
from collections.abc import Collection
from functools import partial
from typing import Any

import click
from click.core import ParameterSource

from sqlqueue._consumer.deliveries import check_queues
from sqlqueue._model.jobs.tasks import ADAPTER_JOBS
from sqlqueue._queue import Queue, parts_of
from sqlqueue._worker.settings import Hosting
from sqlqueue._worker.worker import Worker, health_of, request_stop, set_hosting, wait_for_tables
from sqlqueue.errors import OptionError

from .addresses import Address
from .work import metrics_served, probes_served, work

__all__ = ["HostedWorker", "native_queues", "set_up_loggers"]

VARIABLE = "SQLQUEUE_WORKER_OPTIONS"
OPTIONS = (
    "async_concurrency",
    "exit_on_stuck",
    "force_listen",
    "health_port",
    "lease",
    "max_jobs",
    "max_memory",
    "max_time",
    "metrics_port",
    "notify",
    "poll_max",
    "shutdown_timeout",
    "stop_when_empty",
    "wait_for_database",
)
"""The options of `sqlqueue work` that the variable takes, besides `--shard`."""
MAX_NODE_NAME = 40


class HostedWorker:
    """
    Runs a `Worker` in a thread. It serves its queues round-robin, and by default waits for its database forever.

    Args:
        node: the library's name for this worker, which becomes the end of ours.
        in_order: prefer the earlier queues, instead of serving them round-robin.
        defaults: options of the `Worker`, unless `SQLQUEUE_WORKER_OPTIONS` has them.

    Raises:
        OptionError: that variable is not valid.
    """

    def __init__(
        self, queue: Queue, queues: Collection[str], *, node: str | None = None, in_order: bool = False, **defaults: Any
    ) -> None:
        options = defaults | _read_options()
        self.metrics_port: Address | None = options.pop("metrics_port", None)
        self.health_port: Address | None = options.pop("health_port", None)
        self._is_patient = "wait_for_database" not in options and not options.get("stop_when_empty")
        shard = options.pop("shard", None)
        if queue.shards and shard is None:
            names = ", ".join(queue.shards)
            raise OptionError(f'this command serves one shard of {names}: set {VARIABLE}="--shard NAME"')
        if not queues:
            raise OptionError("this worker has no queue to take jobs from")
        for name in queues:
            try:
                check_queues([name])
            except OptionError as error:
                raise OptionError(f"the worker cannot take the queue {name!r}: {error}") from None
        chosen = dict.fromkeys(queues, 1) if len(queues) > 1 and not in_order else list(queues)
        self.worker: Worker = Worker(queue.shard(shard), chosen, **options)
        if options.get("wait_for_database"):
            wait_for_tables(self.worker)
        if node is not None:
            self.worker.name += ":" + re.sub(r"[^A-Za-z0-9_.@-]", "-", node)[:MAX_NODE_NAME]
        self.exit_code: int = 1
        """Once it has ended: 0, or 1 after an error or if running jobs were cut short."""
        self.error: BaseException | None = None
        self.ended: threading.Event = threading.Event()
        self._stopped: set[bool] = set()

    def start(self, hosting: Hosting) -> None:
        set_hosting(self.worker, hosting._replace(is_patient=self._is_patient))
        threading.Thread(target=self._run, name="sqlqueue-worker", daemon=True).start()

    def stop(self, reason: str, *, abort: bool = False) -> None:
        """
        Take no more jobs, and with `abort` return the running ones. It takes locks, but does not wait for jobs.
        """
        if abort in self._stopped:
            return
        while not request_stop(self.worker, reason, abort=abort):
            if self.ended.wait(0.01):  # otherwise its thread has not got that far
                break
        self._stopped.add(abort)

    def _run(self) -> None:
        try:
            with (
                metrics_served(self.worker.queue, self.metrics_port, has_children=False),
                probes_served(self.health_port, partial(health_of, self.worker)),
            ):
                self.exit_code = self.worker.run()
        except BaseException as error:
            self.error = error
        finally:
            self.ended.set()


def set_up_loggers() -> None:
    """
    Re-enable our loggers after `dictConfig`, and hide per-job info lines by default.
    """
    jobs = logging.getLogger("sqlqueue.jobs")
    for logger in (logging.getLogger("sqlqueue"), jobs):
        logger.disabled = False  # by default, `dictConfig` disables the loggers that it does not name
    if not jobs.level:
        jobs.setLevel(max(jobs.getEffectiveLevel(), logging.WARNING))  # the library has its own lines for each task


def native_queues(queue: Queue) -> list[str]:
    """
    The queues that the library does not know of: those of native jobs, and those that `queue.route` gives to tasks.
    """
    registry = parts_of(queue).registry

    def is_native(name: str, queue_name: str) -> bool:
        is_routed = registry.find(name).decorated.queue != queue_name
        return not name.startswith(ADAPTER_JOBS) and (is_routed or not registry.is_task(name))

    return [name for name, jobs in registry.queues().items() if any(is_native(job, name) for job in jobs)]


def _read_options() -> dict[str, Any]:
    parameters = [parameter for parameter in work.params if parameter.name in OPTIONS]
    parameters.append(click.Option(["--shard"]))
    command = click.Command(VARIABLE, params=parameters, add_help_option=False)
    try:
        context = command.make_context(VARIABLE, shlex.split(os.environ.get(VARIABLE, "")))
    except click.NoSuchOption as error:
        known = ", ".join(sorted(parameter.opts[0] for parameter in parameters))
        raise OptionError(f"{VARIABLE} cannot have {error.option_name}. It takes {known}") from None
    except click.ClickException as error:
        raise OptionError(f"{VARIABLE}: {error.format_message()}") from None
    except ValueError as error:
        raise OptionError(f"{VARIABLE}: {error}") from None
    given = (name for name in context.params if context.get_parameter_source(name) is ParameterSource.COMMANDLINE)
    return {name: context.params[name] for name in given}
