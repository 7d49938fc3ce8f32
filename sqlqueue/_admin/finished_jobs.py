"""
`queue.finished`: the jobs that `keep` has kept.
"""

import asyncio
import builtins
from collections.abc import Mapping
from datetime import datetime
from typing import Any, TypedDict, Unpack

from sqlqueue.errors import OptionError

from .jobs.job_filter import JobFilter
from .jobs.records import JobRecord
from .jobs.search_terms import argument_terms
from .jobs.states import FINISHED, check_state
from .reports import Reports

__all__ = ["FinishedFilters", "FinishedJobs"]


class FinishedFilters(TypedDict, total=False):
    """
    Filters for finished jobs. A job must match all that are given.
    """

    queue: str | None
    name: str | None
    state: str | None
    since: datetime | None
    before: datetime | None
    arguments: Mapping[str, Any] | None
    batch: int | None
    before_id: int | None
    fair_by: str | None


class FinishedJobs:
    """
    List and count the jobs that have finished and are still kept. All methods take the same filters:

    - `queue`, `name`, `batch`, `fair_by`: exactly this one.
    - `state`: `"done"`, `"discarded"` or `"skipped"`.
    - `since`, `before`: when the job finished, as datetimes with a time zone.
    - `arguments`: values by name. A name may also be that of a field inside an argument, and a value may be an item of
      a list. For a registered job, an argument that was left out counts as its default.
    - `before_id`: only lower ids. Pass the last id of one page to get the next.
    """

    def __init__(self, reports: Reports) -> None:
        self._reports = reports

    def list(self, *, limit: int = 50, **filters: Unpack[FinishedFilters]) -> builtins.list[JobRecord]:
        """
        List at most `limit` finished jobs, the highest ids first.

        Example:
            `queue.finished.list(name="send_receipt", arguments={"order_id": 4711})`
        """
        return self._reports.search().records(_filter(filters), limit)

    async def list_async(self, *, limit: int = 50, **filters: Unpack[FinishedFilters]) -> builtins.list[JobRecord]:
        """
        `list` without blocking the event loop.
        """
        return await asyncio.to_thread(lambda: self.list(limit=limit, **filters))

    def count(self, **filters: Unpack[FinishedFilters]) -> int:
        """
        Count the finished jobs.
        """
        return self._reports.search().count(_filter(filters)).total()

    async def count_async(self, **filters: Unpack[FinishedFilters]) -> int:
        """
        `count` without blocking the event loop.
        """
        return await asyncio.to_thread(lambda: self.count(**filters))


def _filter(filters: FinishedFilters) -> JobFilter:
    known = FinishedFilters.__annotations__
    if unknown := filters.keys() - known:
        raise OptionError(f"finished jobs have no filter {min(unknown)}; there are: {', '.join(known)}")
    given: dict[str, Any] = {name: value for name, value in filters.items() if value is not None}
    state = check_state(given.pop("state"), FINISHED) if "state" in given else "finished"
    terms = argument_terms(given.pop("arguments", {}))
    return JobFilter(state=state, terms=terms, **given)
