"""
`queue.finished`: the jobs that `keep` has kept.
"""

import asyncio
import builtins
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any, TypedDict, Unpack

from sqlqueue._model.jobs.options import check_id
from sqlqueue._model.logs import log
from sqlqueue.errors import OptionError

from .jobs.job_filter import JobFilter
from .jobs.records import JobRecord
from .jobs.search_terms import argument_terms
from .jobs.states import FINISHED, check_state
from .reports import Reports
from .reruns import RerunReport, Reruns, select_origins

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
    after_id: int | None
    before_id: int | None
    fair_by: str | None


class FinishedJobs:
    """
    List, count and rerun the jobs that have finished and are still kept. All methods take the same filters:

    - `queue`, `name`, `batch`, `fair_by`: exactly this one.
    - `state`: `"done"`, `"discarded"` or `"skipped"`.
    - `since`, `before`: when the job finished, as datetimes with a time zone.
    - `arguments`: values by name. A name may also be that of a field inside an argument, and a value may be an item of
      a list. For a registered job, an argument that was left out counts as its default.
    - `before_id`: only lower ids. Pass the last id of one page to get the next.
    - `after_id`: only higher ids.
    """

    def __init__(self, reports: Reports, reruns: Reruns) -> None:
        self._reports = reports
        self._reruns = reruns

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

    def rerun(self, id: int | Iterable[int] | None = None, **filters: Unpack[FinishedFilters]) -> RerunReport:
        """
        Push finished jobs again as new jobs, the oldest first, up to 100 in each transaction of the queue's own.

        Each has its origin's arguments, headers, queue, priority, attempts, timeout, fair key and order key, and names
        it in `JobRecord.rerun_of`. It is due now, and has no unique key, deadline, chain, batch or steps.

        Filters take the jobs that match before the first push, and only done ones unless you give a `state`. Of a job
        and its earlier reruns they take one.

        A job is left out with a warning if its `Sensitive` arguments were not kept, if its arguments no longer fit its
        code, or if it is a task of Celery or Dramatiq.

        Args:
            id: one id or several.

        Raises:
            OptionError: neither `id` nor a filter is given, or both are.

        Example:
            `queue.finished.rerun(name="send_receipt", since=deployed_at)`
        """
        wanted = _filter(filters)
        if (id is None) == (wanted == _filter({})):
            raise OptionError("give either ids, or filters such as name and since")
        search = self._reports.search()
        search.registry.import_all()
        report = RerunReport()
        if id is None:
            ids, report.repeats = select_origins(search, wanted)
        else:
            is_several = isinstance(id, Iterable) and not isinstance(id, str | bytes)
            ids = sorted(set(map(check_id, id if is_several else [id])))  # type: ignore[arg-type]  # is_several
        try:
            self._reruns.push(ids, report)
        except BaseException as error:
            if report.pushed:
                error.add_note(f"the jobs up to {max(report.pushed)} were pushed again: go on with the higher ids")
            raise
        finally:
            for origin, reason in report.left_out.items():
                log.warning("job %d is left out of the rerun: %s", origin, reason)
        return report

    async def rerun_async(
        self, id: int | Iterable[int] | None = None, **filters: Unpack[FinishedFilters]
    ) -> RerunReport:
        """
        `rerun` without blocking the event loop.
        """
        return await asyncio.to_thread(lambda: self.rerun(id, **filters))


def _filter(filters: FinishedFilters) -> JobFilter:
    known = FinishedFilters.__annotations__
    if unknown := filters.keys() - known:
        raise OptionError(f"finished jobs have no filter {min(unknown)}; there are: {', '.join(known)}")
    given: dict[str, Any] = {name: value for name, value in filters.items() if value is not None}
    state = check_state(given.pop("state"), FINISHED) if "state" in given else "finished"
    terms = argument_terms(given.pop("arguments", {}))
    return JobFilter(state=state, terms=terms, **given)
