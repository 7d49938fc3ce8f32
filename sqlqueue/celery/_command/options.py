"""
Translates the flags and settings of `celery worker` into our worker's options.
"""

import math
from typing import Any

import billiard
from celery.utils.text import str_to_list

from sqlqueue._execution.time_limits.gevent_timeouts import threads_are_greenlets
from sqlqueue._model.logs import log
from sqlqueue._queue import Queue
from sqlqueue._worker.isolation.template import CAN_FORK
from sqlqueue.celery._broker_options import order_strategy
from sqlqueue.celery._processes import FLAGS, CommandSetup
from sqlqueue.cli.hosted import HostedWorker, native_queues
from sqlqueue.errors import NotConfigured

from .spawning import queue_factory

__all__ = ["check_flags", "make_worker", "read_setup"]

POOLS = ("prefork", "solo", "thread", "gevent")
MAX_CONCURRENCY = 1000


def check_flags(controller: Any, *, has_schedules: bool, keeps_broker: bool) -> None:
    if controller.options.get("beat") and has_schedules:
        raise NotConfigured("with schedules=True the workers fire beat_schedule, so -B would send each task twice")
    if controller.app.conf.worker_direct and not keeps_broker:
        raise NotConfigured(
            "worker_direct makes queue names with @, which are not valid: give each worker a queue with -Q"
        )
    if controller.options.get("autoscale"):
        log.warning("--autoscale starts children as they are needed, up to its maximum, but does not end idle ones")


def read_setup(controller: Any) -> CommandSetup:
    pool = controller.pool_cls.__module__.removeprefix("celery.concurrency.")
    if pool not in POOLS:
        raise NotConfigured(f"sqlqueue cannot run tasks in the pool {pool}: use prefork, threads, solo or gevent")
    if pool == "gevent" and not threads_are_greenlets():
        raise NotConfigured("the pool gevent needs the flag -P gevent, by which Celery patches Python early enough")
    methods = {controller.pool_start_method, billiard.get_start_method()}
    forks = pool == "prefork" and methods == {"fork"} and CAN_FORK and not threads_are_greenlets()
    return CommandSetup(controller.hostname, pool, controller.time_limit, controller.soft_time_limit, forks)


def make_worker(controller: Any, queue: Queue, setup: CommandSetup, moved: frozenset[str] | None) -> HostedWorker:
    options: dict[str, Any] = {"concurrency": 1 if setup.pool == "solo" else _concurrency(controller)}
    if kibibytes := controller.max_memory_per_child:
        options["max_child_memory"] = math.ceil(int(kibibytes) / 1024)
    if not _retries_at_start(controller.app.conf):
        options["wait_for_database"] = 0
    if not setup.forks:
        options["queue_factory"] = queue_factory(controller.app)
    names = _queues(controller, queue) if moved is None else _moved_queues(controller, moved)
    strategy = order_strategy(controller.app)
    names = sorted(names) if strategy == "sorted" else names
    hosted = HostedWorker(queue, names, node=setup.hostname, in_order=strategy != "round_robin", **options)
    if setup.pool == "solo" and (hosted.worker.shutdown_timeout is not None or hosted.worker.exit_on_stuck):
        raise NotConfigured(
            "--shutdown-timeout and --exit-on-stuck cannot end a task of the pool solo: use -c 1 instead"
        )
    return hosted


def _concurrency(controller: Any) -> int:
    wanted = int(controller.max_concurrency or controller.concurrency)
    if wanted > MAX_CONCURRENCY:
        log.warning("one worker runs at most %d tasks at once, not %d: start more workers", MAX_CONCURRENCY, wanted)
    return min(wanted, MAX_CONCURRENCY)


def _retries_at_start(conf: Any) -> bool:
    retries = conf.broker_connection_retry_on_startup
    return bool(conf.broker_connection_retry if retries is None else retries)


def _queues(controller: Any, queue: Queue) -> list[str]:
    """
    The queues that Celery would consume. Without `-Q`, also those of native jobs.
    """
    names = list(controller.app.amqp.queues.consume_from)
    flags = getattr(controller, FLAGS, {})
    if not flags.get("queues"):
        left_out = {*names, *str_to_list(flags.get("exclude_queues") or [])}
        names += [name for name in native_queues(queue) if name not in left_out]
    return names


def _moved_queues(controller: Any, moved: frozenset[str]) -> list[str]:
    """
    The queues of `-Q` that are in the database. A Celery signal or `worker_direct` may have added others.
    """
    selected = controller.app.amqp.queues.consume_from
    names = [name for name in selected if name in moved]
    if not names:  # which would stand for all
        raise NotConfigured("this worker has no queue left that is in the database: check -Q and -X")
    if others := sorted(set(selected) - moved):
        log.warning("a worker serves one side, so this one leaves out the broker's queues %s", ", ".join(others))
    return names
