"""
The replies to `celery status` and `celery inspect`. They are read from the tables, and no worker is asked.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

import sqlalchemy as sa
from celery.concurrency import ALIASES

from celery import Celery
from sqlqueue._admin.fleet.worker_descriptions import HealthyWorker, healthy_workers
from sqlqueue._database.schema import Tables
from sqlqueue._database.versions import require_v4
from sqlqueue._queue import Queue

from ._active import describe_active
from ._reading import held_jobs, read_shards

__all__ = ["QUESTIONS", "answer"]

QUESTIONS = ("active", "active_queues", "ping", "registered", "stats")

Node = list[HealthyWorker]
"""The workers that have one node name, the oldest first. All of `sqlqueue work` on one host do."""


def answer(
    app: Celery, queue: Queue, question: str, arguments: Mapping[str, Any], is_asked: Callable[[str], bool]
) -> dict[str, Any]:
    """
    The reply of each healthy node that is asked, by its name.
    """
    by_shard = read_shards(queue, _celery_workers, needs_all=question == "active")
    workers = [worker for found in by_shard.values() for worker in found if is_asked(_node_name(worker))]
    if question == "active":
        return _active(queue, workers, safe=bool(arguments.get("safe")))
    nodes: dict[str, Node] = {}
    for worker in sorted(workers, key=lambda worker: worker.info.since):
        nodes.setdefault(_node_name(worker), []).append(worker)
    replies: dict[str, Callable[[Node], object]] = {
        "active_queues": partial(_active_queues, app),
        "ping": lambda node: {"ok": "pong"},
        "registered": partial(_registered, arguments),
        "stats": _stats,
    }
    return {name: replies[question](node) for name, node in nodes.items()}


def _celery_workers(connection: sa.Connection, tables: Tables) -> list[HealthyWorker]:
    require_v4(connection, tables, "inspecting Celery's workers")
    return [worker for worker in healthy_workers(connection, tables) if "celery" in worker.libraries]


def _node_name(worker: HealthyWorker) -> str:
    return str(worker.libraries["celery"]["hostname"])


def _active(queue: Queue, workers: Iterable[HealthyWorker], *, safe: bool) -> dict[str, Any]:
    by_name = {worker.info.name: worker for worker in workers}
    replies: dict[str, Any] = {_node_name(worker): [] for worker in by_name.values()}
    for shard, rows in read_shards(queue, partial(held_jobs, workers=list(by_name)), needs_all=True).items():
        for row in rows:
            worker = by_name[row["worker"]]
            replies[_node_name(worker)].append(describe_active(row, shard, worker, safe=safe))
    return replies


def _active_queues(app: Celery, node: Node) -> list[dict[str, Any]]:
    known = app.amqp.queues
    names = dict.fromkeys(name for worker in node for name in worker.info.queues or known)
    queues = [known.get(name) or known.new_missing(name) for name in names]  # `known[name]` would add it
    return [queue.as_dict(recurse=True) for queue in queues]


def _registered(arguments: Mapping[str, Any], node: Node) -> list[str]:
    names = {name for worker in node for name in worker.libraries["celery"]["tasks"]}
    return sorted(name for name in names if arguments.get("builtins") or not name.startswith("celery."))


def _stats(node: Node) -> dict[str, Any]:
    newest = node[-1]
    description = newest.libraries["celery"]
    pool = description["pool"]
    return {
        "total": {},
        "pid": description["pid"],
        "clock": "0",
        "uptime": round(newest.uptime),
        "pool": {
            "implementation": ALIASES.get("threads" if pool == "thread" else pool, pool),
            "max-concurrency": description["concurrency"],
            "processes": [],
        },
        "broker": {"transport": "sqlqueue"},
        "prefetch_count": description["concurrency"],
        "rusage": "N/A",  # as Celery says where it cannot tell
    }
