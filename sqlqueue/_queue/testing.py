"""
The methods of `Queue` that call the testing kit, which loads its modules on first use.
"""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import timedelta
from typing import cast

from sqlalchemy.engine import Engine

from sqlqueue import testing
from sqlqueue._model.session_types import AnyAsyncSession, AnySession, AsyncEngine

from .parts import HasParts
lazy from . import Queue

__all__ = ["TestingMethods"]


class TestingMethods(HasParts):
    def fake(self) -> AbstractContextManager[testing.Pushes]:
        """
        Record the pushes of all threads inside the block, and write nothing.

        Arguments, options and sizes are checked as by a real push. The session is not used: it may be a mock, or None.
        A push is recorded even if its transaction is rolled back. The assertions fail for one whose session was closed
        without a commit. Unique keys and those of `once` are held until the block ends. If blocks are nested, only the
        innermost one records.

        Example:
            ```python
            with queue.fake() as pushed:
                place_order(session, "ann@example.com")
            pushed.assert_pushed_once(send_receipt, lambda a: a.order_id == 1 and a.queue == "mail")
            ```
        """
        return testing.fake(cast("Queue", self))

    def inline(self, *, raise_errors: bool = True) -> AbstractContextManager[testing.InlineRuns]:
        """
        Run each job that is pushed inside the block once, right after the commit of its push, whatever its delay and
        its limits.

        Jobs from before the block are left alone, and the keys of `once` are forgotten at its end. Only chains,
        batches, signals, mailboxes and joins need the queue's tables.

        The jobs of a Session on a connection that the test never commits run in that transaction.

        Args:
            raise_errors: raise the errors of handlers at the end of the block. The code under test does not see them,
                as with a worker.

        Example:
            ```python
            with queue.inline() as ran:
                client.post("/orders", …)
            assert [run.status for run in ran] == ["done"]
            ```
        """
        return testing.inline(cast("Queue", self), raise_errors=raise_errors)

    def drain(
        self,
        on: Engine | AnySession | None = None,
        /,
        *,
        queues: str | Sequence[str] | Mapping[str, int] | None = None,
        limit: int | None = None,
        lease: float | timedelta | None = None,
        stopping: bool = False,
    ) -> testing.Drained:
        """
        Run all due jobs in this thread, one after another, with a real worker that has no threads.

        It obeys pauses, and first pushes each stored schedule that is due.

        Args:
            on: an Engine, or a Session or Connection of the test's own. With the latter everything happens in its
                transaction, each step and each transactional handler in a savepoint. So the test can roll it back.
                With an Engine, transactional handlers still use the queue's `session_factory`, if it has one.
                By default, the queue's own database.
            queues: one name, several in order of precedence, or weights by name. Without it, all queues.
            limit: how many deliveries at most.
            lease: how long each job is claimed, in seconds or as a timedelta. 60 s if not given.
            stopping: run each job as if its worker were shutting down. Every checkpoint and every step returns the job
                to the queue, and the next delivery resumes it. A job that stops for `context.stopping` without a new
                checkpoint does so once, and then runs to its end.

        Raises:
            RuntimeError: after 10,000 deliveries there still was a due job, and no limit was given.
            LockTimeout: another open transaction has locked a row that has to be changed.
            RegistrationError: a job is defined so that no worker would start.

        Example:
            ```python
            drained = queue.drain(session)
            assert drained.counts == {"done": 2, "retrying": 1}
            ```
        """
        return testing.drain(cast("Queue", self), on, queues=queues, limit=limit, lease=lease, stopping=stopping)

    async def drain_async(
        self,
        on: AsyncEngine | AnyAsyncSession | None = None,
        /,
        *,
        queues: str | Sequence[str] | Mapping[str, int] | None = None,
        limit: int | None = None,
        lease: float | timedelta | None = None,
        stopping: bool = False,
    ) -> testing.Drained:
        """
        `drain` for async tests, on an AsyncEngine, AsyncSession or AsyncConnection, or on the queue's own database.

        Async handlers run on the caller's event loop, and plain ones in its thread.
        """
        return await testing.drain_async(
            cast("Queue", self), on, queues=queues, limit=limit, lease=lease, stopping=stopping
        )
