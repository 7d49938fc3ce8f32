"""
The Kombu producer that writes Celery's messages as jobs.
"""

import math
from collections.abc import Iterable, Mapping
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from typing import Any

import kombu
from celery.app.defaults import DEFAULTS
from celery.backends.base import DisabledBackend
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu import serialization
from kombu.common import Broadcast
from kombu.utils import json as kombu_json

from celery import signals
from sqlqueue._database.dialects.urls import BROKER_SCHEME
from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._model.jobs.options import Key
from sqlqueue._model.logs import warn
from sqlqueue._tasks.bridge import SEND_OPTIONS
from sqlqueue._tasks.groups import is_fifo, order_key
from sqlqueue._tasks.runs import TaskRun, current_task
from sqlqueue._tasks.text import not_json, parse
from sqlqueue.errors import NotConfigured, OptionError

from ._broker_options import check_queue, check_route, delay_of, first_priority_of, job_priority, time_to_live
from ._control import revocation_keys
from ._library import CeleryLibrary
from ._routing import bound_queues
from ._transport import connection

__all__ = ["DEDUPLICATED_FOR", "Producer"]

MAX_COUNTED_RETRIES = 1000
PATIENCE_OF_BROKERS_WORKER = 300.0
"""Seconds that sends in a broker's worker wait for the database. It would ack a task whose link or retry was lost."""
FOR_THE_BROKER = (
    "compression",
    "confirm_timeout",
    "declare",
    "immediate",
    "mandatory",
    "retry",
    "retry_policy",
    "timeout",
)
"""Arguments of `publish` that say how a message travels. They are not stored."""
DEDUPLICATED_FOR = 300.0
"""Seconds for which SQS drops further messages with a `MessageDeduplicationId`."""

_is_beat = ContextVar("sqlqueue_is_beat", default=False)
"""Beat waits for the database. It would only log a failed send, and skip a nightly task because of a restart."""
signals.beat_init.connect(lambda **signal: _is_beat.set(True), weak=False)


class Producer(kombu.Producer):  # type: ignore[misc]  # Kombu has no types
    def __init__(self, library: CeleryLibrary, first_priority: str | None) -> None:
        super().__init__(connection(), auto_declare=False)
        self._app = library.app
        self._library = library
        self._first_priority = first_priority

    def publish(
        self, body: Any, routing_key: str = "", *, exchange: Any = "", serializer: str | None = None, **properties: Any
    ) -> None:
        headers = properties.pop("headers", None) or {}
        if "task" not in headers:
            raise NotConfigured(
                "sqlqueue carries only tasks, in version 2 of Celery's protocol: "
                "publish other messages with queue.relay"
            )
        patience = _patience(properties.get("retry_policy")) if properties.get("retry") else 0.0
        if not patience and self._library.queues is not None and self._is_in_brokers_worker():
            patience = PATIENCE_OF_BROKERS_WORKER
        queues = self._queues(
            getattr(exchange, "name", exchange), routing_key, headers, properties.get("declare") or ()
        )
        properties = {name: value for name, value in properties.items() if name not in FOR_THE_BROKER}
        if serializer == "pickle":
            raise not_json(serializer)
        content_type, encoding, text = serialization.dumps(body, serializer=serializer)
        form = {"content_type": content_type, "encoding": encoding}
        for queue in queues:
            delay = delay_of(self._app, queue, properties)
            message = parse(text, str(serializer))
            job = self.bind(message, form, headers, properties, queue, run=current_task(), delay=delay)
            if job is not None:
                self._library.bridge.send(job, patience)

    def _is_in_brokers_worker(self) -> bool:
        task = self._app.current_worker_task
        return task is not None and not task.request.is_eager and current_task() is None

    def bind(
        self,
        body: Any,
        form: dict[str, str],
        headers: Mapping[str, Any],
        properties: Mapping[str, Any],
        queue: kombu.Queue,
        *,
        run: TaskRun | None,
        delay: float = 0.0,
        deduplicated_for: float = DEDUPLICATED_FOR,
    ) -> BoundJob | None:
        """
        The job for a message, or None for a retry of the running task, which is recorded in `run`.

        Args:
            delay: seconds before which it is not due, whatever its ETA.
        """
        args, kwargs, embed = body
        name = headers["task"]
        bridge = self._library.bridge
        task = self._library.registered(name)
        ignores_result = headers.get("ignore_result")
        if ignores_result is None and task:
            ignores_result = task.ignore_result
        has_links = any((embed or {}).values())
        is_awaited = has_links or not (ignores_result or isinstance((task or self._app).backend, DisabledBackend))
        keys = revocation_keys([headers["id"]], headers.get("stamps") or {})
        entry = {"id": str(headers["id"]), "links": has_links, "awaited": is_awaited, "revoked_by": keys}
        metadata = parse(kombu_json.dumps({"headers": headers, "properties": properties}), "json")
        # Celery itself sets `expiration` for a task that expires, and that counts from the send.
        ttl = time_to_live(self._app, queue, None if headers.get("expires") else properties.get("expiration"))
        message = form | {"embed": embed} | metadata | ({} if ttl is None else {"ttl": ttl})
        stored = StoredTask(args, kwargs, message, entry)

        given = {option: properties.get(option) for option in SEND_OPTIONS}
        usual: dict[str, Any] = {"queue": queue.name, **_group_options(queue.name, properties)}
        now = datetime.now(UTC)
        eta = self._instant(headers.get("eta"))
        expires = self._instant(headers.get("expires"))
        if eta is not None or delay:  # relative, because Celery has used this host's clock
            delay = max(((eta or now) - now).total_seconds(), delay)
            given["delay"] = delay
        if ttl is not None:
            stale = now + timedelta(seconds=delay + ttl)
            expires = min(expires or stale, stale)
        limit = (headers.get("timelimit") or [None])[0]
        if limit and limit != getattr(task, "time_limit", None):
            given["timeout"] = limit
        if (priority := properties.get("priority")) is not None:
            options = usual if priority == getattr(task, "priority", None) else given
            options["priority"] = job_priority(self._app, queue, priority, self._first()) if priority else 0
        if run is not None and run.id == headers["id"] and (headers.get("retries") or 0) > run.retries:
            bridge.resend(run, name, stored, given | {"queue": queue.name, "deadline": expires}, usual)
            return None
        given["deadline"] = expires and max((expires - now).total_seconds(), 0.0)
        if queue.name != (getattr(task, "queue", None) or self._app.conf.task_default_queue):
            given["queue"] = queue.name
        repeatable = properties.get("MessageDeduplicationId") if is_fifo(queue.name) else None
        if repeatable is None or given["unique"] is not None or deduplicated_for <= 0:
            return bridge.bind(name, stored, given, usual)
        given |= {"unique": Key(f"{queue.name}/{repeatable}"), "unique_for": deduplicated_for}
        return bridge.bind(name, stored, given | {"unique_until": "started"}, usual, frees_key=True)

    def _instant(self, value: object) -> datetime | None:
        return maybe_make_aware(maybe_iso8601(value), self._app.timezone, naive_as_utc=False) if value else None

    def _first(self) -> str:
        if self._first_priority is not None:
            return self._first_priority
        broker = self._app.conf.broker_transport or self._app.conf.broker_write_url
        if not broker or str(broker).startswith(BROKER_SCHEME):
            warn(
                "higher priorities run first, as on RabbitMQ. "
                'If you used Redis, call attach(…, first_priority="lowest"), '
                "or with the loader set CELERY_SQLQUEUE_FIRST_PRIORITY=lowest"
            )
        return first_priority_of(str(broker))

    def _queues(
        self, exchange: str, key: str, headers: Mapping[str, Any], declared: Iterable[Any]
    ) -> list[kombu.Queue]:
        """
        The queues that a broker would route the message to. All are checked before any gets its job.
        """
        found = bound_queues(self._app, exchange, key, headers=headers, declared=declared)
        if exchange and any(isinstance(queue, Broadcast) for queue in found):
            raise NotConfigured(
                "a job runs on one worker, so there is no broadcast: give each worker a queue, and send to each"
            )
        if not found:
            raise OptionError(
                f"no queue in task_queues is bound to the exchange {exchange!r} with the routing key {key!r}"
            )
        for queue in found:
            check_route(queue, exchange, headers)
            check_queue(self._app, queue)
        return found


def _group_options(queue: str, properties: Mapping[str, Any]) -> dict[str, str]:
    """
    A message group is an order on a FIFO queue of SQS, where Kombu always sends one, and a tenant on other queues.
    """
    group = properties.get("MessageGroupId")
    if is_fifo(queue):
        return {"ordered_by": order_key(queue, "default" if group is None else str(group))}
    return {} if group is None else {"fair_by": str(group)}


def _patience(policy: Mapping[str, Any] | None) -> float:
    """
    Seconds to retry a send: the sum of the policy's pauses. Celery's default only reconnects, as our pools do anyway.
    """
    if not policy or policy == DEFAULTS["task_publish_retry_policy"]:
        return math.inf if _is_beat.get() else 0.0
    if policy.get("max_retries") is None:
        return math.inf
    first, step, longest = (policy.get(f"interval_{name}", 1) for name in ("start", "step", "max"))
    retries = min(policy["max_retries"], MAX_COUNTED_RETRIES)
    return float(sum(min(first + number * step, longest) for number in range(retries)))
