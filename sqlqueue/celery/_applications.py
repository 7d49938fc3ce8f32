"""
The Celery applications of one queue. All of them can send, and one runs the tasks.

There are several if a factory is called twice, or if a second object only sends. Celery copies most tasks into every
application of the process, so having a task does not show which one is meant.
"""

import sys
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any

from celery.app.defaults import DEFAULTS
from celery.local import Proxy

from celery import Celery, Task
from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._model.jobs.tasks import Process
from sqlqueue._model.logs import log
from sqlqueue._queue import Queue, parts_of
from sqlqueue._tasks.bridge import Bridge
from sqlqueue.errors import OptionError, RegistrationError
lazy from sqlqueue._tasks.moving import OtherBroker

from ._library import CeleryLibrary

__all__ = ["Applications"]

MAX_CANDIDATES = 10
WORKER_SETTINGS = (
    "beat_schedule",
    "imports",
    "include",
    "result_backend",
    "task_acks_late",
    "task_annotations",
    "task_soft_time_limit",
    "task_time_limit",
    "worker_concurrency",
    "worker_pool",
)


class Applications:
    """
    A queue's `Library` for Celery. It delegates to the attached application that runs the tasks.
    """

    name = "celery"

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        self._candidates: list[CeleryLibrary] = []
        self._running: CeleryLibrary
        self._is_settled = False
        """No application was added since the last choice."""
        self._servers: list[Process] = []

    @classmethod
    def of(cls, queue: Queue) -> Applications:
        libraries = parts_of(queue).registry.libraries if isinstance(queue, Queue) else []  # the bridge refuses others
        return next((library for library in libraries if isinstance(library, cls)), None) or cls(queue)

    def add(
        self, app: Celery, schedules: bool, default_shard: str | None, queues: frozenset[str] | None
    ) -> CeleryLibrary:
        library = CeleryLibrary(app, Bridge(self._queue, self, self._tell, default_shard), schedules, queues)
        self._candidates.append(library)
        self._is_settled = False
        if len(self._candidates) == 1:
            self._running = library
            self.choose(library)
        if len(self._candidates) > MAX_CANDIDATES:  # a test suite may make thousands
            del self._candidates[MAX_CANDIDATES // 2]
        return library

    def choose(self, library: CeleryLibrary) -> None:
        if not library.runs_tasks:
            self._running.set_runs_tasks(False)
            library.set_runs_tasks(True)
        self._running = library
        self._is_settled = True

    def load(self) -> None:
        self._running.import_modules()  # these may call the factory again
        if not (self._is_settled or self._servers or self._running.is_set_up):
            self.choose(self._likeliest())
        self._running.load()

    def default_concurrency(self) -> int | None:
        return 1 if self._running.pool == "solo" else None

    def moved_queues(self) -> frozenset[str] | None:
        return self._running.queues

    def describe(self) -> Mapping[str, Any]:
        return self._running.describe()

    def before_fork(self, process: Process, /) -> AbstractContextManager[None]:
        return self._running.before_fork(process)

    @contextmanager
    def serving(self, process: Process, /) -> Iterator[None]:
        if not self._is_settled:
            self.load()
        self._servers.append(process)
        try:
            with self._running.serving(process):
                yield
        finally:
            self._servers.remove(process)

    def claiming(self) -> AbstractContextManager[None]:
        return self._running.claiming()

    def slot(self) -> AbstractContextManager[None]:
        return nullcontext()

    def open_broker(self, url: str, /) -> AbstractContextManager[OtherBroker]:
        from ._moving import NO_BROKER_URL, open_broker

        if "://" not in url:  # Kombu would take it for the host of a RabbitMQ
            raise OptionError(NO_BROKER_URL)
        return open_broker(self._running, url)

    def _tell(self, notice: StoredTask) -> None:
        self._running.tell(notice)

    def _likeliest(self) -> CeleryLibrary:
        """
        Guess from their tasks and settings which application should run tasks. Of those from one factory, the last.
        """
        for library in list(self._candidates):
            library.import_modules()
        declaring = [library for library in self._candidates if _declares_tasks(library.app)]
        if len(names := {str(library.app.main) for library in declaring}) > 1:
            raise RegistrationError(
                f"the Celery applications {' and '.join(sorted(names))} each have tasks, and a worker can serve only "
                "one: run «celery -A … worker» for each, with separate queues"
            )
        candidates = declaring or self._candidates
        first_name = candidates[0].app.main
        chosen = max(reversed(candidates), key=lambda library: (*_rank(library), library.app.main == first_name))
        if any(library.app.main != first_name for library in candidates):
            log.warning(
                "tasks run with the Celery application %s, and the others only send. "
                "To choose, run «celery -A … worker»",
                chosen.app.main,
            )
        return chosen


def _rank(library: CeleryLibrary) -> tuple[bool, bool, int]:
    app = library.app
    has_own_call = app.Task.__call__ is not Task.__call__
    changed = [name for name in WORKER_SETTINGS if (app.conf.get(name) or None) != (DEFAULTS[name] or None)]
    return library.has_schedules, app.set_as_current, has_own_call + len(changed)


def _declares_tasks(app: Celery) -> bool:
    """
    Whether a module has a task that was declared with this application's own decorator, and not with `shared_task`.
    """
    for task in list(app.tasks.values()):
        declared = getattr(sys.modules.get(task.__module__), type(task).__name__, None)
        if type(declared) is not Proxy and isinstance(declared, Task) and declared.app is app:
            return True
    return False
