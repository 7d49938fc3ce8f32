"""
Celery's control commands. Revoking, purging and some questions are supported. The others name their replacement.
"""

from __future__ import annotations

import hashlib
import signal
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

from celery.app import control
from celery.backends.base import DisabledBackend
from celery.backends.rpc import RPCBackend
from celery.platforms import signals
from celery.utils.functional import maybe_list
from kombu.matcher import match

from celery import Celery, states

from .._lifecycle.revoking import revocation_key, revoke
from .._queue import parts_of
from .._tasks.bridge import Bridge
from ..errors import LockTimeout, NotConfigured
from ._errors import translating_outages
from ._events import NO_EVENTS
from ._inspecting import QUESTIONS, answer

__all__ = ["Control", "check_settings", "revocation_keys"]

REPLACEMENTS = {
    "report": "queue.workers(), or «sqlqueue status»",
    "scheduled reserved query_task": "queue.find(…), or «sqlqueue jobs list»",
    "add_consumer cancel_consumer": "queue.pause(…) and queue.resume(…)",
    "shutdown pool_restart": "queue.restart_workers()",
    "rate_limit time_limit": "the task's own options, or queue.route(…)",
    "autoscale pool_grow pool_shrink": "--concurrency of «celery worker» or «sqlqueue work»",
}


def check_settings(app: Celery) -> None:
    """
    Raise `NotConfigured` if a setting needs a broker.
    """
    if isinstance(app.backend, RPCBackend):
        raise NotConfigured("the result backend rpc:// needs a broker: use another one, such as db+postgresql://")


def revocation_keys(ids: Iterable[object], stamps: Mapping[str, Any]) -> list[str]:
    stamped = (ascii((name, value)).encode() for name, values in stamps.items() for value in maybe_list(values) or ())
    texts = [ascii(str(id))[1:-1] for id in ids]
    texts += [f"stamp {hashlib.sha256(stamp).hexdigest()}" for stamp in stamped]
    return [revocation_key(text) for text in texts]


class Control(control.Control):  # type: ignore[misc]  # Celery has no types
    def __init__(self, bridge: Bridge, app: Celery) -> None:
        super().__init__(app)
        self._bridge = bridge

    def purge(self, connection: object = None) -> int:
        counts = (shard.clear(name) for shard in self._bridge.each_shard() for name in self.app.amqp.queues)
        return translating_outages(lambda: sum(counts))

    discard_all = purge

    def revoke_by_stamped_headers(
        self, headers: Mapping[str, Any], destination: object = None, terminate: bool = False, **more: Any
    ) -> Any:
        # Celery's own method reads task ids out of the workers' replies.
        arguments = {"headers": headers, "terminate": terminate}
        return self.broadcast("revoke_by_stamped_headers", arguments, destination, **more)

    def broadcast(
        self, command: str, arguments: Mapping[str, Any] | None = None, destination: object = None, **more: Any
    ) -> Any:
        if command in QUESTIONS:
            return self._ask(command, arguments or {}, maybe_list(destination), **more)
        if command not in ("revoke", "revoke_by_stamped_headers"):
            if "events" in command:
                raise NotConfigured(NO_EVENTS)
            matches = (what for commands, what in REPLACEMENTS.items() if command in commands.split())
            instead = next(matches, "the commands of sqlqueue")
            raise NotConfigured(f"sqlqueue's workers do not answer {command}: use {instead}")
        if destination:
            raise NotConfigured("a task is revoked for all workers: leave out the destination")
        arguments = {**(arguments or {}), **more}
        terminate = bool(arguments.get("terminate"))
        if terminate and signals.signum(arguments.get("signal") or "TERM") not in (signal.SIGTERM, signal.SIGKILL):
            raise NotConfigured(
                "terminate=True kills a task, and sends no other signal: give it a soft_time_limit to let it clean up"
            )
        ids = maybe_list(arguments.get("task_id")) or []
        stamps = arguments.get("headers") or {}
        stamps_by_name = stamps if isinstance(stamps, Mapping) else dict(pair.split("=", 1) for pair in stamps)
        keys = revocation_keys(ids, stamps_by_name)
        for database in (parts_of(shard).database for shard in self._bridge.each_shard()):
            if parts_of(self._bridge.queue).pusher.enqueuer.would_wait_for_itself(database):
                raise LockTimeout(
                    "revoke() commits by itself, and SQLite has one writer at a time: "
                    "commit your open transaction first"
                )
            revocation = partial(revoke, tables=database.tables, keys=keys, terminate=terminate)
            translating_outages(partial(database.write, revocation))
        # Store the state now, as Celery's workers do, so that nobody waits for the result until the task is due.
        backend = self.app.backend
        if not isinstance(backend, DisabledBackend):
            for id in ids:
                if backend.get_state(id) in (states.PENDING, states.RETRY):
                    backend.mark_as_revoked(id, "revoked")
        # One answer for all workers, in Celery's words.
        text = f"headers {stamps} flagged as revoked" if stamps else f"tasks {set(ids)} flagged as revoked"
        suffix = ", but not terminated" if stamps and not terminate else ""
        return [{"sqlqueue": {"ok": text + suffix}}] if more.get("reply") else None

    def _ask(
        self,
        question: str,
        arguments: Mapping[str, Any],
        destination: list[str] | None,
        *,
        reply: bool = False,
        callback: Callable[[object], object] | None = None,
        **more: Any,
    ) -> list[dict[str, Any]] | None:
        def is_asked(node: str) -> bool:
            if destination:
                return node in destination
            return not more.get("pattern") or bool(match(node, more["pattern"], more.get("matcher")))

        if not reply:
            return None
        by_node = answer(self.app, self._bridge, question, {**arguments, **more}, is_asked)
        replies = [{node: by_node[node]} for node in sorted(by_node)[: more.get("limit") or None]]
        if callback is not None:
            for node_reply in replies:
                callback(node_reply)
        return replies
