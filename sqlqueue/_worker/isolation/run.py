"""
The worker's side of one isolated job.
"""

import contextlib
import math
import signal
import time
from dataclasses import dataclass, replace
from typing import cast

from sqlqueue._execution.runner import Application
from sqlqueue._execution.transactions.transactional import was_committed
from sqlqueue._model.deliveries.outcomes import COMMITTED, DONE, Outcome
from sqlqueue._model.jobs.tasks import Task
from sqlqueue._model.logs import log
from sqlqueue._model.retry_or_fail import use_attempt
from sqlqueue._model.runs.handler_run import Host
from sqlqueue._model.runs.held_job import CANCELLED, HeldJob, Progress
from sqlqueue._model.text.failure import Failure, Reason
from sqlqueue._worker.process.child_process import ChildProcess, describe_exit
from sqlqueue._worker.process.stacks import handler_stacks
from sqlqueue.errors import JobTimeout

from .exceptions import traceback_of
from .logs import Logged
from .messages import SYNC_SECONDS, AskLease, Finished, LeaseState, Run, RunState

__all__ = ["EXIT_SECONDS", "IsolatedRun"]

CLEANUP_SECONDS = 0.4  # from the timeout to the kill
EXIT_SECONDS = 5.0  # for a child whose channel is closed, to close the lifespan and run its exit handlers


@dataclass(eq=False)
class IsolatedRun:
    """
    Gives a job to an idle child, and handles its messages until the job has an outcome.
    """

    _app: Application
    _child: ChildProcess
    _held: HeldJob
    _host: Host
    _timeout_at: float = math.inf
    is_too_large: bool = False

    def run(self, *, wants_all_progress: bool) -> Outcome:
        run = Run.of(self._held, wants_all_progress=wants_all_progress, expects_deploys=self._host.expects_deploys)
        self._child.channel.send(run)
        if (finished := self._serve()) is None:
            return self._judge_death()
        self.is_too_large = finished.is_too_large
        outcome = finished.outcome or DONE
        return outcome if finished.error is None else replace(outcome, error=finished.error.unpack())

    def _serve(self) -> Finished | None:
        """
        Handle the child's messages until its job has finished. None if the child has died or has to be killed.
        """
        kill_at = math.inf
        while (now := time.monotonic()) < kill_at:
            try:
                message = self._child.channel.receive(SYNC_SECONDS)
            except EOFError:
                self._child.wait(EXIT_SECONDS)
                return None
            if type(message) is Finished:
                return message
            if message is not None:
                self._handle(message)
            elif self._child.wait() is not None:
                self._child.channel.stop_receiving()  # a process that it has forked keeps the channel open
            # Counted from when we notice: if this thread was held up, the outcome may be waiting in the channel.
            kill_at = min(kill_at, now + CLEANUP_SECONDS) if now >= self._timeout_at else math.inf
        return None

    def _handle(self, message: object) -> None:
        held = self._held
        match message:
            case RunState():
                message.apply(held)
                self._timeout_at = message.timeout_at
            case AskLease(renew):
                renewed = renew and self._host.renew(held)
                self._child.channel.send(LeaseState.of(held, renewed=renewed, is_stopping=self._host.is_stopping))
            case Progress():
                held.progress = message
                self._host.report_progress(held)
            case Logged():
                with contextlib.suppress(BaseException):  # logging never changes an outcome
                    message.emit()

    def _judge_death(self) -> Outcome:
        held = self._held
        registry = self._app.registry
        timed_out = time.monotonic() >= self._timeout_at
        # A child that gets little CPU may have printed only its first threads. They are not where the handler hung.
        stacks = handler_stacks(self._child.stacks(), or_all_threads=not timed_out)
        was_killed_here = self._child.is_killed or held.lost
        code = self._child.close()
        if held.is_committing and held.lost_because != CANCELLED and was_committed(self._app.database.store, held):
            log.warning("job %d (%s) is done; then its process %s", *held.label, describe_exit(code), job=held.delivery)
            return COMMITTED
        held.has_lock = lambda: False
        options = registry.handler_options(held.delivery.name)
        error: Exception
        if timed_out:
            error = JobTimeout("the handler ran longer than its timeout, and its process was killed")
            reason = Reason.TIMED_OUT
            is_final = bool(options.fail_on_timeout)
        else:
            hint = ", perhaps for lack of memory" if code == -signal.SIGKILL and not was_killed_here else ""
            error = ChildProcessError(f"the handler's process {describe_exit(code)}{hint}")
            reason = Reason.WORKER_LOST
            is_final = options.on_worker_lost == "fail"
            name = held.delivery.name
            if options.on_worker_lost is None and registry.is_task(name):
                is_final = not cast(Task, registry.find(name)).is_repeated_after_crash
        failure = Failure.from_exception(error.with_traceback(traceback_of(stacks[0] if stacks else ())), reason)
        outcome = use_attempt(registry, held.delivery, failure, is_final=is_final)
        return replace(outcome, error=error, timed_out=timed_out)
