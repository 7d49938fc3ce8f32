"""
Startup warnings and errors for Celery configuration that sqlqueue does not honour.
"""

import weakref
from collections.abc import Container, Iterator
from typing import Any, NoReturn

from celery.app.defaults import DEFAULTS
from celery.utils.imports import symbol_by_name
from celery.worker import strategy

import celery
from celery import Celery, Task, signals
from sqlqueue._model.jobs.tasks import Process
from sqlqueue._model.logs import log
from sqlqueue._tasks.versions import warn_if_untested
from sqlqueue.errors import NotConfigured

from ._backends import is_in_database
from ._broker_options import check_queue, order_strategy
from ._events import NO_EVENTS

__all__ = [
    "IN_THREADS",
    "OWN_STEP",
    "check_any_worker",
    "check_consumer_steps",
    "check_own_worker",
    "consumer_extensions",
    "is_batched",
    "refuse_batched",
]

OWN_STEP = "sqlqueue.celery.HandOver"
IN_THREADS = ("thread", "gevent", "eventlet")
MIN_BACKEND_RETRIES = 20
"""With Celery's default pauses, so many last about a minute."""
USE_CELERY = "run «celery worker» instead"
NO_BATCHES = (
    "the task {} uses celery-batches, which needs Celery's consumer: "
    "replace it with a @queue.chunked job, which gets its pushes in lists"
)
NEVER_SENT = {
    "task_unknown": "such a task ends in the failed table",
    "task_rejected": "a message that cannot be read ends in the failed table",
}
SETTINGS_OF_THE_COMMAND = (
    "worker_autoscale",
    "worker_log_color",
    "worker_log_datefmt",
    "worker_log_format",
    "worker_max_memory_per_child",
    "worker_max_tasks_per_child",
    "worker_redirect_stdouts_level",
    "worker_soft_shutdown_timeout",
    "worker_task_log_datefmt",
    "worker_task_log_format",
)
SIGNALS_OF_THE_COMMAND = ("heartbeat_sent", "worker_before_create_process")


def check_consumer_steps(app: Celery, *, keeps_broker: bool) -> None:
    steps = ", ".join(sorted(map(str, app.steps["consumer"])))
    if steps and keeps_broker:
        log.warning("the consumer bootsteps run only in the workers of the broker's queues: %s", steps)
    elif steps:
        raise NotConfigured(
            f"there is no broker, so the consumer bootsteps cannot run ({steps}): "
            'add them to app.steps["worker"], or consume other messages in a separate process'
        )


def check_any_worker(app: Celery, moved: Container[str] | None, *, has_schedules: bool, wants_events: bool) -> None:
    """
    Refuse or report configuration that needs a broker or Celery's consumer, or that a database outage would break.
    """
    order_strategy(app)
    for name, queue in app.amqp.queues.consume_from.items():
        if moved is None or name in moved:
            check_queue(app, queue)
    warn_if_untested("Celery", celery.__version__)
    _check_backend(app.backend)
    if wants_events:
        log.warning("worker_send_task_events and -E have no effect: %s", NO_EVENTS)
    if app.conf.beat_enable_remote_control:
        log.warning("beat_enable_remote_control has no effect: only workers answer «celery inspect»")
    for name, instead in NEVER_SENT.items():
        if getattr(signals, name).receivers:
            log.warning("Celery's signal %s is never sent: %s", name, instead)
    if has_schedules and app.conf.beat_cron_starting_deadline is not None:
        log.warning(
            "with beat_cron_starting_deadline, a crontab that is more than five minutes late is skipped, "
            "whatever the setting's value"
        )


def _check_backend(backend: Any) -> None:
    if is_in_database(backend) and not (backend.always_retry and backend.max_retries >= MIN_BACKEND_RETRIES):
        log.warning(
            "the result backend gives up during a short outage of its database, which can strand a chord: "
            "remove the settings result_backend_always_retry and result_backend_max_retries"
        )


def consumer_extensions(app: Celery) -> Iterator[str]:
    """
    Describe the application's code that only Celery's consumer would call.
    """
    for setting in ("worker_consumer", "worker_agent"):
        if app.conf.get(setting) != DEFAULTS[setting]:
            yield f"{setting}: sqlqueue takes the place of Celery's consumer, so remove this setting"
    for task in list(app.tasks.values()):
        if is_batched(task):
            yield NO_BATCHES.format(task.name)
        elif symbol_by_name(task.Strategy) is not strategy.default:
            yield f"the Strategy of the task {task.name} needs Celery's consumer: move its work into a Request class"


def is_batched(task: Task) -> bool:
    return any(base.__module__.startswith("celery_batches") for base in task.__class__.__mro__)


def refuse_batched(task: Task, stored: object) -> NoReturn:
    raise NotConfigured(NO_BATCHES.format(task.name))


def check_own_worker(app: Celery, process: Process, *, pool: str, forks: bool) -> None:
    """
    Refuse or report what `celery worker` honours, and `sqlqueue work` or a `Worker` does not.
    """
    if any(str(step) != OWN_STEP for step in app.steps["worker"]):
        raise NotConfigured(f"this worker runs no bootsteps: {USE_CELERY}")
    for difference in _differences(app, process, pool, forks):
        log.warning("%s. For Celery's behaviour, %s", difference, USE_CELERY)


def _differences(app: Celery, process: Process, pool: str, forks: bool) -> Iterator[str]:
    conf = app.conf
    if conf.worker_concurrency and str(conf.worker_concurrency) != str(process.concurrency):
        yield f"Celery's setting worker_concurrency has no effect here: --concurrency is {process.concurrency}"
    if pool == "solo":
        yield f"the pool solo runs tasks in child processes here, {process.concurrency} at a time"
    elif pool not in ("prefork", *IN_THREADS):
        log.warning("the pool %s is not used: tasks run in child processes, as with prefork", conf.worker_pool)
    for setting in SETTINGS_OF_THE_COMMAND:
        if conf.get(setting) not in (None, DEFAULTS.get(setting)):
            yield f"Celery's setting {setting} has no effect here"
    for name in SIGNALS_OF_THE_COMMAND:
        if getattr(signals, name).receivers:
            yield f"Celery's signal {name} is not sent here"
    if not forks and pool not in IN_THREADS and _has_init_receivers():
        yield "without --fork, tasks run in new processes, which inherit nothing from worker_init and celeryd_init"
    if order_strategy(app) != "round_robin":
        yield "queue_order_strategy has no effect here: --queue gives the order of the queues"
    elif not process.has_weights and (len(process.queues) > 1 or (not process.queues and _has_several_queues(app))):
        yield "queues without weights are not served round-robin here, so a backlog in one delays the others"


def _has_init_receivers() -> bool:
    """
    Whether `worker_init` or `celeryd_init` has receivers besides ours and the Django fix-up, which every child gets.
    """
    references = [entry[1] for signal in (signals.worker_init, signals.celeryd_init) for entry in signal.receivers]
    receivers = [reference() if isinstance(reference, weakref.ref) else reference for reference in references]
    modules = [str(getattr(receiver, "__module__", "")) for receiver in receivers if receiver is not None]
    return not all(module.startswith(("celery.fixups.", "sqlqueue.")) for module in modules)


def _has_several_queues(app: Celery) -> bool:
    named = {getattr(task, "queue", None) for task in app.tasks.values()} - {None, app.conf.task_default_queue}
    return bool(named or app.conf.task_routes or len(app.amqp.queues) > 1)
