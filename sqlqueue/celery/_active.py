"""
A running job in the form of `celery inspect active`.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

import sqlalchemy as sa
from kombu.utils import json as kombu_json

from sqlqueue._admin.fleet.worker_descriptions import HealthyWorker
from sqlqueue._admin.jobs.records import start_of
from sqlqueue._model.arguments.serialization import HIDDEN, MESSAGE, REST, from_json, without_reserved
from sqlqueue._model.arguments.task_payloads import task_entry
from sqlqueue._model.jobs.task_ids import made_up_id
from sqlqueue._tasks.text import job_name, unparse
from sqlqueue.errors import ArgumentError

__all__ = ["describe_active"]


def describe_active(row: sa.RowMapping, shard: str | None, worker: HealthyWorker, *, safe: bool) -> dict[str, Any]:
    """
    Describe a row of `held_jobs`. Nothing is decrypted, and one sensitive argument hides all of them.

    Args:
        safe: show the arguments as text, which the sender may have replaced with `argsrepr` and `kwargsrepr`.
    """
    description = worker.libraries["celery"]
    try:
        payload: Mapping[str, Any] = from_json(row["payload"])
    except ArgumentError:  # its worker is about to fail it
        payload = {}
    entry = task_entry(payload) or {}
    may_show = row["name"] in worker.plain_tasks and not entry.get("hidden")
    message = payload[MESSAGE] if isinstance(payload.get(MESSAGE), dict) else {}  # it may be encrypted
    if safe:
        headers = message.get("headers", {}) if may_show else {}
        args = headers.get("argsrepr", HIDDEN)
        kwargs = headers.get("kwargsrepr", HIDDEN)
    else:
        args, kwargs = _arguments(payload, entry, may_show=may_show)
    name = next((name for name in description["tasks"] if job_name(name) == row["name"]), row["name"])
    started = start_of(row)  # stored when the lease is first renewed
    return {
        "id": entry.get("id") or made_up_id(shard, row["name"], row["id"]),
        "name": name,
        "args": args,
        "kwargs": kwargs,
        "type": name,
        "hostname": description["hostname"],
        "time_start": time.time() if started is None else started.timestamp(),
        "acknowledged": True,
        "delivery_info": {
            "exchange": "",
            "routing_key": row["queue"],
            "priority": message.get("properties", {}).get("priority") or 0,
            "redelivered": bool(message) and row["attempts"] > message.get("attempt", 0) + 1,
        },
        "worker_pid": None,  # the child's is not stored, and scripts send signals to it
    }


def _arguments(payload: Mapping[str, Any], entry: Mapping[str, Any], *, may_show: bool) -> Any:
    kwargs: dict[str, Any] = without_reserved(payload)
    args = [kwargs.pop(name, HIDDEN) for name in entry.get("positional", ())]
    rest = kwargs.pop(REST, [])
    args += rest if isinstance(rest, list) else [HIDDEN]
    if not may_show:
        return [HIDDEN] * len(args), dict.fromkeys(kwargs, HIDDEN)
    return kombu_json.loads(unparse([args, kwargs]))
