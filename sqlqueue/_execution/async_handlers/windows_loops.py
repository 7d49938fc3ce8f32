"""
The kind of event loop on Windows. Async psycopg refuses the default one, and the selector loop has no subprocesses.
"""

import asyncio
import sys
from collections.abc import Callable
from functools import partial

from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.queue_sessions import QueueSessions
from sqlqueue._model.jobs.registry import Registry
from sqlqueue.errors import NotConfigured

from .loop_pools import has_separate_pools

__all__ = ["check_host_loop", "check_loop", "loop_factory"]

WRONG_LOOP = "on Windows, async psycopg needs a selector event loop, and this is a Proactor loop"
FOR_APPLICATION = (
    "start your program with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop), "
    "give uvicorn --loop asyncio:SelectorEventLoop, or use the driver asyncpg"
)
FOR_WORKER = "give the queue an AsyncEngine, which tells the worker the driver at its start, or use asyncpg"


def loop_factory(database: QueueDatabase, registry: Registry) -> Callable[[], asyncio.AbstractEventLoop] | None:
    """
    What creates the worker's own event loop. None for the default.
    """
    return partial(_new_loop, database, registry) if sys.platform == "win32" else None


def check_host_loop(loop: asyncio.AbstractEventLoop, database: QueueDatabase, registry: Registry) -> None:
    """
    Raise `NotConfigured` if the queue's sessions cannot work on the application's event loop.
    """
    if _is_proactor(loop) and _takes_sessions(registry) and _uses_psycopg(database, registry):
        raise NotConfigured(f"{WRONG_LOOP}: {FOR_APPLICATION}")


def check_loop(sessions: QueueSessions) -> None:
    """
    Raise `NotConfigured` if a session cannot be opened on the running loop. psycopg's error would pass for an outage.
    """
    if _is_proactor(asyncio.get_running_loop()) and sessions.async_driver(is_in_use=True) == "psycopg":
        remedy = FOR_WORKER if has_separate_pools() else FOR_APPLICATION  # only the worker's own loop has those
        raise NotConfigured(f"{WRONG_LOOP}: {remedy}")


def _new_loop(database: QueueDatabase, registry: Registry) -> asyncio.AbstractEventLoop:
    return asyncio.SelectorEventLoop() if _uses_psycopg(database, registry) else asyncio.new_event_loop()


def _uses_psycopg(database: QueueDatabase, registry: Registry) -> bool:
    databases = database.shards.values() if database.has_shards else [database]
    is_in_use = _takes_sessions(registry)
    return any(one.sessions.async_driver(is_in_use=is_in_use) == "psycopg" for one in databases)


def _takes_sessions(registry: Registry) -> bool:
    return any(job.signature.session_type is not None for job in registry.async_jobs())


def _is_proactor(loop: asyncio.AbstractEventLoop) -> bool:
    return isinstance(loop, getattr(asyncio, "ProactorEventLoop", ()))
