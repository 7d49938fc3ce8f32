"""
The worker of a queue with shards: an ordinary worker for each, in one process.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Mapping
from contextvars import copy_context

from sqlqueue._execution.async_handlers.event_loop import HandlerLoop
from sqlqueue._execution.async_handlers.lifespan import LifespanFactory
from sqlqueue._model.logs import log, logged_shard
from sqlqueue._model.telemetry.tracing import untraced
from sqlqueue._model.threads import start_thread
from sqlqueue.errors import UnusableDatabase

from .policy.shutdown import STAGE_TIMEOUT, check_interval
from .process.main_thread import MainThread
from .settings import Settings
from .supervisor import Supervisor

__all__ = ["AllShards"]


class AllShards:
    """
    Runs a `Supervisor` for each shard, and acts as one. They share only the event loop, so the lifespan opens once.

    A worker whose shard is empty or unusable stops alone. Any other stop, as by `max_jobs` or a restart, stops all.
    """

    def __init__(
        self,
        settings: Settings,
        make: Mapping[str, Callable[..., Supervisor]],
        host: asyncio.Task[None] | None,
        lifespan: LifespanFactory | None,
        new_loop: Callable[[], asyncio.AbstractEventLoop] | None,
    ) -> None:
        self.reason: str | None = None
        self._settings = settings
        self._main = MainThread(self.stop, self._show_stacks)
        self._results: dict[str, bool | BaseException] = {}
        self._loop = HandlerLoop(host, lifespan=lifespan, on_death=self._fail, new_loop=new_loop)
        self._workers = {name: make_worker(loop=self._loop) for name, make_worker in make.items()}

    @property
    def status(self) -> str:
        statuses = {name: worker.status for name, worker in self._workers.items()}
        others = {name: status for name, status in statuses.items() if status != "running"}
        for name, result in list(self._results.items()):
            if isinstance(result, BaseException):
                others[name] = f"stopped: {result}"
        if self.reason is not None or set(others.values()) == {"starting"}:
            return "starting" if self.reason is None else "stopping"
        return "; ".join(f"shard {name}: {status}" for name, status in others.items()) or "running"

    @property
    def counts(self) -> Counter[str]:
        return sum((worker.counts for worker in self._workers.values()), Counter())

    def check(self) -> None:
        for worker in self._workers.values():
            worker.check()

    def run(self) -> bool:
        with self._main.owning_process(self._settings.watchdog):
            for name in self._workers:
                title = f"sqlqueue-shard-{name}"
                start_thread(title, self._serve, name, Supervisor.run)
            while len(self._results) < len(self._workers):
                self._main.sleep(check_interval(self._settings.lease))
            self._loop.close(STAGE_TIMEOUT)
        self.reason = self.reason or "empty"
        self._raise_first_error()
        return all(self._results.values())

    def run_once(self) -> bool:
        with contextlib.closing(self._loop):
            for name in self._workers:
                copy_context().run(self._serve, name, Supervisor.run_once)
                if self._results[name] is True:
                    return True
        self._raise_first_error()
        return False

    def stop(self, reason: str, abort: bool = False) -> None:
        self.reason = self.reason or reason
        for worker in self._workers.values():
            worker.stop(reason, abort)

    def _show_stacks(self) -> None:
        for worker in self._workers.values():
            worker.show_stacks()

    def _fail(self, error: BaseException) -> None:
        for worker in self._workers.values():
            worker.fail(error)

    @untraced()
    def _serve(self, name: str, run: Callable[[Supervisor], bool]) -> None:
        logged_shard.set(name)
        worker = self._workers[name]
        result: bool | BaseException
        try:
            result = run(worker)
        except UnusableDatabase as error:
            log.error("the worker has stopped: %s", error)
            result = UnusableDatabase(f"shard {name}: {error}")
        except BaseException as error:
            result = error
            self.stop("error")
        if self.reason is None and worker.reason not in (None, "empty"):
            self.stop(str(worker.reason))
        self._results[name] = result
        self._main.wake()

    def _raise_first_error(self) -> None:
        for result in self._results.values():
            if isinstance(result, BaseException):
                raise result
