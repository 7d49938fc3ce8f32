"""
`queue.batches`: read the progress of batches, and change them while they run.
"""

import asyncio
import builtins
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import Any

from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._lifecycle.batches import cancel_batch, forget_batch
from sqlqueue._model.jobs.options import check_id, check_integer
from sqlqueue._model.jobs.workflows import Workflow, batch
from sqlqueue._model.runs.context import current_job
from sqlqueue._model.session_types import AnyAsyncSession, AnySession
from sqlqueue._producer.pusher import Pusher
from sqlqueue.errors import OptionError

from .batch_queries import BatchInfo, get_batch, list_batches
from .results import Results

__all__ = ["Batches"]


class Batches:
    """
    Read, extend, cancel and forget batches. An `id` is the one that the push of the batch returned.
    """

    def __init__(self, database: QueueDatabase, pusher: Pusher, results: Results) -> None:
        self._database = database
        self._pusher = pusher
        self._results = results

    def get(self, id: int) -> BatchInfo | None:
        """
        One batch, or None. A batch is kept for 30 days after it has finished.
        """
        check_id(id)
        return self._database.query(get_batch, id)

    async def get_async(self, id: int) -> BatchInfo | None:
        """
        `get` without blocking the event loop.
        """
        return await asyncio.to_thread(self.get, id)

    def list(self, *, unfinished: bool = False, limit: int = 50) -> builtins.list[BatchInfo]:
        """
        The newest batches first, at most `limit`.

        Args:
            unfinished: only those with members that have not ended.
        """
        check_integer(limit, "limit")
        tables = self._database.tables
        where = (tables.batches.c.finished_at.is_(None) | (tables.batches.c.pending > 0),) if unfinished else ()
        return self._database.query(list_batches, *where, limit=limit)

    def results(self, id: int | None, /, *, name: str | None = None) -> Iterator[Any]:
        """
        Stream the results of a batch so far: first its own jobs' in id order, then those of nested batches.

        The jobs need `keep`. Every link of a chained member counts. Failed, discarded and skipped jobs have no result
        and are left out.

        Args:
            name: only the results of jobs with this name, for example the last link of each chain.

        Raises:
            JobNotFound: there is no such batch.
            ResultNotKept: a member is done, and its result is missing.

        Example:
            `total = sum(queue.batches.results(context.callback_of))`
        """
        return self._results.of_batch(id, name)

    def results_async(self, id: int | None, /, *, name: str | None = None) -> AsyncIterator[Any]:
        """
        `results` for `async for`.
        """
        return self._results.of_batch_async(id, name)

    def add(self, session: AnySession, id: int | None, jobs: Iterable[Workflow], /) -> int:
        """
        Add members to a batch, from a job that is a member itself. Returns how many were written.

        Only such a job can do it: as long as it runs, the batch has not finished.

        Raises:
            OptionError: this code does not run in a member of the batch.

        Example:
            `queue.batches.add(session, current_job().batch, [import_page.bind(page) for page in pages])`
        """
        self._pusher.check_session(session, "add")
        members = batch(jobs).members
        running = current_job()
        if running is None or id is None or running.batch != id or self._pusher.shard not in (None, running.shard):
            raise OptionError(
                f"only a running member can add jobs to a batch, and this code does not run in a member of batch {id}"
            )
        return self._pusher.routed(session, "add", [running.shard]).push_workflows(session, members, id).count

    async def add_async(self, session: AnyAsyncSession, id: int | None, jobs: Iterable[Workflow], /) -> int:
        """
        `add` for an AsyncSession or AsyncConnection.
        """
        return await self._pusher.run_sync(session, "add", lambda sync: self.add(sync, id, jobs))

    def cancel(self, id: int) -> bool:
        """
        Cancel a batch and its nested batches. Returns False if it has finished or is already cancelled.

        Members that are running or have stored steps go on. The others are skipped when a worker reaches them.
        `on_finish` is pushed when none is left. `on_success` and the chain's links after the batch are not.
        """
        return self._database.change(cancel_batch, check_id(id))

    def forget(self, id: int) -> bool:
        """
        Delete the record of a batch that has finished. Returns False if there is none.
        """
        return self._database.change(forget_batch, check_id(id))
