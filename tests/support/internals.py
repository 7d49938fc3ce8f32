"""
The private names of the package that tests import, and helpers that read or change its private state.

Tests use the public interface where they can. A rename has to be followed here, and also in the tests that patch a name by its dotted path,
read a private attribute, or hold the code of a subprocess.
"""

from __future__ import annotations

import math
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, closing
from datetime import UTC, datetime
from typing import Any

import pytest

from sqlqueue import Delivery, JobContext, Queue, Worker
from sqlqueue._admin import report_cache
from sqlqueue._admin.failed import failed_queries as failed_jobs
from sqlqueue._admin.jobs.display import format_age
from sqlqueue._admin.storage.pruning import prune_keys
from sqlqueue._admin.storage.reencryption import reencrypt
from sqlqueue._admin.storage.step_sweeps import StepSweeps
from sqlqueue._admin.workers.worker_rows import Idle, register_worker, report_stopping
from sqlqueue._consumer import job_source, lanes, outcome_writer
from sqlqueue._consumer.consumer import Consumer
from sqlqueue._consumer.crash_recovery import Quarantine, quarantine_of
from sqlqueue._consumer.finding import fairness, finder, search
from sqlqueue._consumer.finding.fairness import FairLane
from sqlqueue._consumer.finding.round_robin import Contender, QueueShares, share_out
from sqlqueue._consumer.held_leases import renew_leases
from sqlqueue._consumer.job_source import JobSource
from sqlqueue._consumer.lanes import Lane
from sqlqueue._consumer.outcome_writer import OutcomeWriter
from sqlqueue._consumer.repairs import Repairs
from sqlqueue._consumer.requests import ClaimRequest
from sqlqueue._consumer.row_checks import judge
from sqlqueue._consumer.search_budget import Budget
from sqlqueue._consumer.settlements import Results, Settlement
from sqlqueue._database import MAX_IDS_PER_STATEMENT as GROUP
from sqlqueue._database import (
    OFFLINE_URLS,
    READS,
    ErrorKind,
    Listener,
    Subscriber,
    after,
    before,
    consumer_engine,
    consumer_url,
    cursors,
    database_label,
    database_of,
    is_failover,
    kind_of,
    now,
    sockets,
)
from sqlqueue._database import Database as ServerKind
from sqlqueue._database.connections import engines, forks, quota, silent_network, transactions, watching
from sqlqueue._database.connections import engines as database_engines
from sqlqueue._database.connections.transactions import TRIES
from sqlqueue._database.dialects import mysql, postgresql, server_sessions, sqlite
from sqlqueue._database.dialects.base import LOCK_WAIT
from sqlqueue._database.patches import connection_reuse, pools
from sqlqueue._database.queue_database import KeyStore, QueueDatabase
from sqlqueue._database.queue_sessions import QueueSessions
from sqlqueue._database.schema import INNODB, Instant, Tables, build_tables
from sqlqueue._database.versions import table_version
from sqlqueue._driver import insert as store_jobs
from sqlqueue._driver.claim import ClaimedRow, Lease
from sqlqueue._driver.own_row import lock_delivery
from sqlqueue._driver.states import ABANDONED, PARKED
from sqlqueue._execution.async_handlers.blocking_calls import MAX_THREADS, BlockingCalls
from sqlqueue._execution.async_handlers.event_loop import HandlerLoop
from sqlqueue._execution.checkpoints import save_checkpoint
from sqlqueue._execution.limit_keys import find_limits
from sqlqueue._execution.run_writes import update_own_row
from sqlqueue._execution.steps import recorder as step_recorder
from sqlqueue._execution.steps.history import MAX_CLOCK_ERROR
from sqlqueue._execution.steps.suspending import suspend
from sqlqueue._execution.time_limits import timeouts
from sqlqueue._execution.time_limits.timeouts import ThreadWatch, Timeouts
from sqlqueue._execution.time_limits.timeouts import Watch as TimeoutWatch
from sqlqueue._features.steps.records import end_waits_now
from sqlqueue._features.unique import freeing as unique_keys
from sqlqueue._features.unique.freeing import LONGEST_AGO, start
from sqlqueue._features.unique.taking import UNTIL_STARTED
from sqlqueue._features.waiting import journal, old_snapshots
from sqlqueue._features.waiting.gates import GATES, open_gate
from sqlqueue._features.waiting.limits.limits import Limits
from sqlqueue._features.waiting.throttles import ticks, wake_policy
from sqlqueue._features.waiting.throttles.breakers import note_exception, read_pause
from sqlqueue._features.waiting.throttles.permits import Permit, take_permits
from sqlqueue._features.waiting.throttles.throttle_rows import ListInfo
from sqlqueue._features.workflows import nesting
from sqlqueue._lifecycle.in_handler import complete_in_handler
from sqlqueue._lifecycle.revoking import revocation_key, revoke
from sqlqueue._lifecycle.start_marks import mark_all
from sqlqueue._model import retry_or_fail
from sqlqueue._model.arguments import serialization as _serialization
from sqlqueue._model.arguments.encryption import Keyring
from sqlqueue._model.arguments.json_codecs import JSON
from sqlqueue._model.arguments.serialization import encode_untyped, from_json, to_json
from sqlqueue._model.arguments.signature import Signature
from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._model.deliveries.backoff import Backoff, delay_after, seconds
from sqlqueue._model.deliveries.delivery import Limit
from sqlqueue._model.deliveries.news import News
from sqlqueue._model.deliveries.outcomes import DONE, RETURNED, Outcome, Status, Suspended
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.health_thresholds import LONGEST_OUTAGE
from sqlqueue._model.jobs.options import DEFAULT_ATTEMPTS, PushOptions
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.jobs.stored_keys import former_once_key
from sqlqueue._model.jobs.tasks import Process, entering
from sqlqueue._model.key_kinds import KeyKind, list_of, shared_key
from sqlqueue._model.runs.context import context_of, run_of
from sqlqueue._model.runs.handler_run import HandlerRun, Host
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.telemetry.event_bus import Listeners
from sqlqueue._model.text import parsing, tracebacks
from sqlqueue._model.text.failure import LAST_ERROR_LENGTH, MESSAGE_LENGTH, TRACEBACK_LENGTH, Failure, clean_text, one_line
from sqlqueue._model.text.shell import quote as quote_for_shell
from sqlqueue._producer import after_commit
from sqlqueue._queue import parts_of
from sqlqueue._schedules.rules import cron_rule
from sqlqueue._schedules.scheduler import Scheduler
from sqlqueue._tasks.bridge import Bridge
from sqlqueue._tasks.handing_back import HandBack
from sqlqueue._tasks.moving import Report as MoveReport
from sqlqueue._tasks.runs import TaskRun
from sqlqueue._worker import Summary, outages, wakeups
from sqlqueue._worker.group import group as process_group
from sqlqueue._worker.group import log_relay
from sqlqueue._worker.group import member as group_member
from sqlqueue._worker.group import messages as group_messages
from sqlqueue._worker.group.reporter import Reporter
from sqlqueue._worker.idle import change_listener
from sqlqueue._worker.isolation.loading import QueueLoader
from sqlqueue._worker.pipeline import in_flight
from sqlqueue._worker.pipeline import lease_renewer as renewing
from sqlqueue._worker.pipeline.async_jobs import AsyncJobs
from sqlqueue._worker.pipeline.claimer import Claimer
from sqlqueue._worker.pipeline.ended_jobs import EndedJobs
from sqlqueue._worker.pipeline.host import WorkerHost
from sqlqueue._worker.pipeline.lease_renewer import LeaseRenewer
from sqlqueue._worker.pipeline.settler import Settler
from sqlqueue._worker.pipeline.slots import Slots
from sqlqueue._worker.policy import claiming as claim_policy
from sqlqueue._worker.policy import fleet as fleet_policy
from sqlqueue._worker.policy import leases as lease_policy
from sqlqueue._worker.policy import polling as poll_policy
from sqlqueue._worker.policy import settling as settle_policy
from sqlqueue._worker.policy import shutdown as shutdown_policy
from sqlqueue._worker.process.child_process import ChildProcess
from sqlqueue._worker.process.memory import memory_in_use
from sqlqueue._worker.services import Services
from sqlqueue._worker.settings import Environment
from sqlqueue._worker.supervisor import Supervisor
from sqlqueue._worker.upkeep import control_requests, maintenance
from sqlqueue._worker.upkeep.periodic import Periodic, Task
from sqlqueue._worker.wakeups import SocketWakeup, Wakeup
from sqlqueue._worker.worker import check_jobs, request_stop, settings_of
from sqlqueue.cli.logs import log_to_stderr
from sqlqueue.middleware import _asking as asking
from sqlqueue.middleware.rate_limit import RateOfEachWorker
from sqlqueue.migrations import _locking as migration_locking
from sqlqueue.migrations._create_all import POSTGRESQL_STORAGE
from sqlqueue.relay import _backpressure as relay_backpressure
from sqlqueue.relay import _sender as relay_sender
from sqlqueue.relay._bisecting import send_bisecting

__all__ = [
    "ABANDONED",
    "DEFAULT_ATTEMPTS",
    "DONE",
    "GATES",
    "GROUP",
    "INNODB",
    "JSON",
    "LAST_ERROR_LENGTH",
    "LOCK_WAIT",
    "LONGEST_AGO",
    "MAX_CLOCK_ERROR",
    "MAX_THREADS",
    "MESSAGE_LENGTH",
    "OFFLINE_URLS",
    "PARKED",
    "POSTGRESQL_STORAGE",
    "READS",
    "RETURNED",
    "TRACEBACK_LENGTH",
    "TRIES",
    "UNTIL_STARTED",
    "AsyncJobs",
    "Backoff",
    "BlockingCalls",
    "Bridge",
    "Budget",
    "ChildProcess",
    "ClaimRequest",
    "ClaimedRow",
    "Claimer",
    "Consumer",
    "Contender",
    "EndedJobs",
    "Environment",
    "ErrorKind",
    "Failure",
    "FairLane",
    "HandBack",
    "HandlerLoop",
    "HandlerRun",
    "HeldJob",
    "Host",
    "Idle",
    "Instant",
    "JobSource",
    "KeyStore",
    "Keyring",
    "Lane",
    "Lease",
    "LeaseRenewer",
    "Limit",
    "ListInfo",
    "Listener",
    "Listeners",
    "MoveReport",
    "News",
    "Outcome",
    "OutcomeWriter",
    "Periodic",
    "Permit",
    "PushOptions",
    "Quarantine",
    "QueueDatabase",
    "QueueSessions",
    "QueueShares",
    "RateOfEachWorker",
    "Registry",
    "Repairs",
    "Reporter",
    "Results",
    "ServerKind",
    "Services",
    "Settlement",
    "Settler",
    "Signature",
    "Slots",
    "SocketWakeup",
    "Status",
    "StoredTask",
    "Summary",
    "Supervisor",
    "Suspended",
    "Tables",
    "Task",
    "TaskRun",
    "ThreadWatch",
    "Throttle",
    "TimeoutWatch",
    "Timeouts",
    "Wakeup",
    "WorkerHost",
    "_serialization",
    "acquire_slot",
    "after",
    "after_commit",
    "again_in",
    "asking",
    "backoff_of",
    "before",
    "build_tables",
    "change_listener",
    "claim_as_worker",
    "claim_policy",
    "clean_text",
    "complete_in_handler",
    "connection_reuse",
    "consumer_engine",
    "consumer_of",
    "consumer_url",
    "context_with",
    "control_requests",
    "cron_rule",
    "cursors",
    "database_engines",
    "database_label",
    "database_of",
    "delay_after",
    "demo_shop",
    "encode_untyped",
    "end_waits_now",
    "engines",
    "failed_jobs",
    "failing",
    "fairness",
    "find_limits",
    "finder",
    "fleet_policy",
    "forks",
    "format_age",
    "former_once_key",
    "from_json",
    "group_member",
    "group_messages",
    "has_claimed",
    "held",
    "in_flight",
    "is_failover",
    "is_lost",
    "job_source",
    "journal",
    "judge",
    "kind_of",
    "lanes",
    "lease_policy",
    "list_of",
    "listen",
    "listeners_of",
    "lock_delivery",
    "log_relay",
    "log_to_stderr",
    "maintenance",
    "mark_all",
    "memory_in_use",
    "migration_locking",
    "nesting",
    "note_exception",
    "now",
    "old_snapshots",
    "on_pool_wait",
    "one_line",
    "outage_clock",
    "outages",
    "outcome_writer",
    "own_database",
    "parsing",
    "parts_of",
    "poll_policy",
    "pools",
    "process_group",
    "quarantine_of",
    "quota",
    "quote_for_shell",
    "read_pause",
    "register_worker",
    "registry_of",
    "relay_backpressure",
    "relay_sender",
    "renew_leases",
    "renewing",
    "report_cache",
    "report_stopping",
    "request_stop",
    "retry_or_fail",
    "revocation_key",
    "revoke",
    "run_of",
    "run_one",
    "scheduler_of",
    "search",
    "seconds",
    "send_bisecting",
    "server_sessions",
    "services_for",
    "set_clock",
    "settings_of",
    "settle_policy",
    "share_out",
    "shorten_lock_waits",
    "shutdown_policy",
    "silent_network",
    "sockets",
    "start",
    "store_jobs",
    "supervisor_for",
    "supervisor_of",
    "suspend",
    "sweep_keys",
    "table_version",
    "tables_of",
    "take_permits",
    "ticks",
    "timeouts",
    "to_json",
    "tracebacks",
    "transactions",
    "unique_keys",
    "update_own_row",
    "wake_policy",
    "wakeups",
    "watch_quickly",
    "watching",
]


def keys_remembered_by(lane: FairLane) -> int:
    return len(lane._keys)


def remembered_lanes(consumer):
    """By the queues that claims have named."""
    return consumer.finder._known


def acquire_slot(connection, tables, delivery, limit):
    return open_gate(Limits.kind, connection, tables).acquire(delivery, limit)


def consumer_of(queue: Queue) -> Consumer:
    """What serves `queue.claim()`. Each worker has its own."""
    return parts_of(queue).admin.deliveries.consumer


def set_clock(queue: Queue, clock: Callable[[], float]) -> None:
    """Give `queue.claim()` and its kin another monotonic clock."""
    parts_of(queue).admin.deliveries.reset(clock)


def own_database(queue: Queue) -> QueueDatabase:
    """The queue's own connections."""
    return queue._database


def sweep_keys(queue: Queue, since: datetime = LONGEST_AGO) -> datetime:
    """Delete expired keys, as a worker does in steps."""
    has_more = True
    while has_more:
        has_more, since = prune_keys(queue._database, since)
    return since


def step_sweep(queue: Queue) -> Callable[[], bool]:
    """What a worker calls once a minute. Each call goes on where the last has ended."""
    return StepSweeps(queue._database).run


def tables_of(queue: Queue) -> Tables:
    return queue._database.tables


def registry_of(queue: Queue) -> Registry:
    return queue._registry


def listeners_of(queue: Queue) -> Listeners:
    return queue._listeners


def backoff_of(queue: Queue, name: str, attempt: int) -> float:
    """Seconds until the next attempt of a job whose attempt number `attempt` failed."""
    return delay_after(queue._registry.backoff(name), attempt)


def again_in(delay: float, error: str | None = None) -> Outcome:
    """The job comes back: with an error it was an attempt."""
    failure = None if error is None else Failure.from_text(error)
    return Outcome(Status.RELEASED if failure is None else Status.RETRYING, delay, failure)


def failing(failure: Failure) -> Outcome:
    return Outcome(Status.FAILED, failure=failure)


class PlainHost(Host):
    save_checkpoint = staticmethod(save_checkpoint)

    def __init__(self, **given: Any) -> None:
        vars(self).update(given)


def run_one(queue: Queue, delivery: Delivery, **of_host: Any) -> Outcome:
    """Run a delivery as a slot of a worker does. Parts of its host can be given, as `renew` or `store`."""
    run = HandlerRun(held(delivery), PlainHost(**{"store": queue._database.store} | of_host))
    with closing(WorkerHost(settings_of(Worker(queue)), parts_of(queue), run.host.renew)) as host:
        return host.call(run)


def held(delivery: Delivery, **known: Any) -> HeldJob:
    delivery.lease_seconds = delivery.lease_seconds or math.inf
    return HeldJob(delivery, time.monotonic(), **known)


def context_with(store: KeyStore, id: int = 1) -> JobContext:
    """The context of a run whose middleware may use the database."""
    delivery = Delivery(id, "job", "", {}, 1, 1, "token", datetime.now(UTC), {})
    return context_of(HandlerRun(held(delivery), PlainHost(store=store)))


def claim_as_worker(
    queue: Queue,
    queues: Sequence[str],
    limit: int,
    lease: float,
    worker: str = "worker",
    quarantine: Quarantine = Quarantine.NONE,
    **options: Any,
) -> list[Delivery]:
    """Claim jobs with all that a worker can ask for."""
    return consumer_of(queue).source.claim(ClaimRequest(queues, limit, lease, worker, quarantine=quarantine, **options))


def supervisor_for(queue: Queue, queues: Sequence[str] = ("default",), **options: Any) -> Supervisor:
    """The parts of a worker, none of which runs yet."""
    return Supervisor(
        settings_of(Worker(queue, queues, **options)), parts_of(queue), LONGEST_OUTAGE, find_loader=lambda: QueueLoader.of(queue, None)
    )


def supervisor_of(worker: Worker) -> Supervisor:
    """Of a worker that runs."""
    assert worker._current is not None
    return worker._current.supervisor


def wait_for_shards(monkeypatch: Any, seconds: float) -> None:
    """How long reports wait for a shard."""
    monkeypatch.setattr("sqlqueue._admin.shards.PATIENCE", seconds)


def has_claimed(worker: Worker) -> bool:
    return worker._current is not None and bool(remembered_lanes(supervisor_of(worker).services.consumer))


def outage_clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Seconds to append: workers with threads that are made from now on measure their outages by a clock that has skipped them."""
    skipped: list[float] = []
    monitor = outages.OutageMonitor

    def make(most: float, clock: Any, **options: Any) -> outages.OutageMonitor:
        return monitor(most, lambda: clock() + sum(skipped), **options)

    monkeypatch.setattr("sqlqueue._worker.services.OutageMonitor", make)
    return skipped


def watch_quickly(queue: Queue, tick: float = 0.5) -> Queue:
    """Let the queue ask the server about a connection after 3 s of silence, and give up its own after 4."""
    own_database(queue)._configured().silence.tick = tick
    return queue


def local_address(connection: Any) -> Any:
    """That of the socket of a driver's connection."""
    with sockets._duplicate(connection) as own:
        return own.getsockname()


def services_for(worker: Worker, environment: Environment, **options: Any) -> Services:
    """The parts of a worker without threads."""
    check_jobs(worker)
    return Services(settings_of(worker), parts_of(worker.queue), environment, **options)


def serving_libraries(worker: Worker) -> AbstractContextManager[object]:
    """What Celery's and Dramatiq's adapters keep open while a worker runs, such as the thread for soft time limits."""
    return entering(library.serving(Process("test", worker.name)) for library in parts_of(worker.queue).registry.libraries)


def reencrypt_all(queue):
    parts = parts_of(queue)
    return reencrypt(parts.database, parts.registry)


def scheduler_of(queue):
    parts = parts_of(queue)
    return Scheduler(parts.database, parts.pusher, parts.schedules)


def listen(queue: Queue, queues: Iterable[str], wakeup: socket.socket) -> Listener | None:
    """Open what hears of new jobs, as an idle worker does."""
    engine = own_database(queue).engine
    return database_of(engine.dialect).listen(engine, tables_of(queue), Subscriber("listener", tuple(queues)), wakeup)


def on_pool_wait(pool: Any, action: Callable[[float], object], *, then_wait: bool = False) -> None:
    """Call a function with the timeout wherever a checkout would wait for another one's connection."""

    def replace(condition: Any) -> None:
        wait_for = condition.wait_for

        def instead(predicate: Callable[[], object], seconds: float) -> None:
            if not predicate():
                action(seconds)
                wait_for(predicate, seconds if then_wait else 0)

        condition.wait_for = instead

    replace(pool._pool.not_empty)
    if isinstance(pool, pools.SharingPool):
        replace(pool._returned)


def shorten_lock_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let transactions of queues that are made from now on give up early when they wait for a lock."""
    monkeypatch.setitem(postgresql.SETTINGS, "lock_timeout", "200ms")
    monkeypatch.setattr(sqlite, "LOCK_WAIT", 0.2)
    monkeypatch.setattr(mysql, "LOCK_WAIT", 1)


def replace_build_tables(monkeypatch: pytest.MonkeyPatch, build: Callable[..., Tables]) -> None:
    """Let new queues get their tables from this function."""
    monkeypatch.setattr("sqlqueue._queue.build_tables", build)


def waiting_step_records():
    """How many finished steps of this process wait for a shared statement."""
    return sum(len(recorder._waiting) for recorder in step_recorder._recorders.values())


def set_key_mutex_wait(monkeypatch: pytest.MonkeyPatch, seconds: int, *, with_keys: int) -> None:
    """Let a push on InnoDB wait so long for another one that is taking the same unique key."""
    monkeypatch.setattr("sqlqueue._database.dialects.unique_key_mutex.MAX_WAIT", seconds)
    monkeypatch.setattr("sqlqueue._database.dialects.unique_key_mutex.MAX_WAIT_WITH_KEYS", with_keys)


def on_worker_start(monkeypatch: pytest.MonkeyPatch, action: Callable[[Worker], object]) -> None:
    """Call a function with each worker that begins to run, in whichever way."""
    begin = Worker._begin

    def instead(worker: Worker, *arguments: Any, **options: Any) -> Any:
        action(worker)
        return begin(worker, *arguments, **options)

    monkeypatch.setattr(Worker, "_begin", instead)


def stored_limit_key(text: str) -> str:
    """How `limit_key=Key(text)` is spelled in the tables."""
    return shared_key(KeyKind.LIMIT, "", text)


def around_repairs(block: Callable[[list[str]], AbstractContextManager[object]]) -> None:
    """For the rest of this process, run each repair in a block, which gets the stored keys."""
    repair = Repairs.repair

    def instead(repairs: Repairs, stalls: Any = None) -> bool:
        with block([str(key) for _, key in stalls or ()]):
            return repair(repairs, stalls)

    Repairs.repair = instead


def hurry_periodic_work(monkeypatch: pytest.MonkeyPatch) -> dict[str, int]:
    """Let new workers run each periodic task five times a second. Returns how often each has run."""
    runs: dict[str, int] = {}

    def hurried(task: Any) -> Any:
        def run() -> None:
            task.run()
            runs[task.name] += 1

        runs[task.name] = 0
        return task._replace(every=0.2, run=run)

    monkeypatch.setattr("sqlqueue._worker.services.Periodic", lambda environment, tasks: Periodic(environment, list(map(hurried, tasks))))
    return runs


def is_lost(context: JobContext) -> bool:
    """`context.lost` for an onlooker. Reading the property would keep the run from completing its job."""
    return run_of(context).held.lost


def demo_shop() -> Any:
    """Imported on demand, because the import makes a queue and registers its jobs."""
    from sqlqueue.demo import _shop

    return _shop
