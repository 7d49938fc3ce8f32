"""
The methods of `Queue` that pause and clear queues, cancel jobs and restart workers.
"""

import asyncio
from datetime import datetime

from sqlqueue._model.jobs.options import check_id
from sqlqueue._model.session_types import AnyAsyncSession, AnySession
lazy from sqlqueue._producer import deleting

from .parts import HasParts

__all__ = ["ControlMethods"]


class ControlMethods(HasParts):
    def clear(self, queue: str) -> int:
        """
        Delete the jobs of a queue, except those that a worker has claimed or that have begun their steps. Returns how
        many were deleted.
        """
        return self._parts.admin.controls.clear(queue)

    def pause(self, queue: str) -> None:
        """
        Stop all workers from claiming a queue's jobs, within two seconds. Running jobs are not interrupted.
        """
        self._parts.admin.controls.pause(queue)

    def resume(self, queue: str) -> bool:
        """
        Resume a paused queue. Returns False if it is not paused.
        """
        return self._parts.admin.controls.resume(queue)

    def paused(self) -> list[str]:
        """
        The names of the paused queues.
        """
        return self._parts.admin.controls.paused()

    def cancel(self, id: int, *, children: bool = False, session: AnySession | None = None) -> bool:
        """
        Move a queued job, even a running one, to the failed table, where it can be retried. Returns False if there is
        none with this id.

        If it runs, its worker learns of it within two seconds: `context.lost` is true then, and an async handler is
        cancelled. A plain handler keeps running until it checks, and its outcome is not written. An isolated job is
        killed. The job's `on_cancel` is pushed.

        Args:
            children: also cancel the children of its joins, at any depth, even if the job has already failed or was
                cancelled. The result then says whether any job was cancelled.
            session: cancel in this session's transaction, which then locks the job until it ends. It waits for other
                locks as your own statements do. Without it, the call commits by itself.

        Raises:
            LockTimeout: without `session`, a transaction holds the job's row for more than three seconds, for example
                that of a transactional handler on SQLite.
        """
        if session is not None:
            return deleting.cancel(self._pusher, session, check_id(id), children=children)
        return self._parts.admin.controls.cancel_tree(id) if children else self._parts.admin.controls.cancel(id)

    async def cancel_async(self, id: int, *, children: bool = False, session: AnyAsyncSession | None = None) -> bool:
        """
        `cancel` without blocking the event loop. It takes an AsyncSession or AsyncConnection.
        """
        if session is not None:
            return await self._pusher.run_sync(
                session, "cancel", lambda sync: self.cancel(id, children=children, session=sync)
            )
        return await asyncio.to_thread(self.cancel, id, children=children)

    def run_now(self, id: int, *, skip_wait: bool = False) -> bool:
        """
        Make a delayed or retrying job due now. This also ends the backoff of a step.

        Returns False, and changes nothing, if the job is in another state, or if it waits in its handler for a signal,
        a mailbox, its children or the end of a sleep. `lookup(id).why_waiting` says which.

        Args:
            skip_wait: also end the sleeps that the job is in. Its later sleeps last as long as usual.
        """
        return self._parts.admin.controls.run_now(id, skip_wait=skip_wait)

    def restart_workers(self) -> None:
        """
        Stop all workers gracefully, so that systemd or Docker restarts them.

        Workers embedded in other programs keep running.
        """
        self._parts.admin.controls.restart_workers()

    def last_restart(self) -> datetime | None:
        """
        When `restart_workers` or `sqlqueue restart` was last called, by the database's clock. None if never.
        """
        return self._parts.admin.controls.last_restart()
