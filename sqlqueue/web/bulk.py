"""
Bulk actions: count the jobs, ask for confirmation, then work in requests of about a second.

The browser sends each request, with the position so far. Nothing runs in the background, so a server that stops cannot
drop the rest unnoticed: the page says how far it got, and can continue on any server.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from functools import partial
from itertools import islice
from typing import TypeAlias

from sqlalchemy.exc import SQLAlchemyError

from sqlqueue._admin.cutoffs import failure_cutoff, last_queued_id
from sqlqueue._admin.failed.failed_jobs import FailedJobs
from sqlqueue._admin.failed.failed_queries import cancelled_among
from sqlqueue._admin.failed.retry_reports import RetryReport
from sqlqueue._admin.jobs.job_filter import MAX_ID, JobFilter
from sqlqueue._database import in_groups
from sqlqueue._database.connections.reporting import OutOfTime
from sqlqueue._model.logs import log
from sqlqueue._model.runs.steps import Kind
from sqlqueue._model.text.failure import Reason
from sqlqueue._model.text.parsing import parse_timestamp
from sqlqueue._queue import Queue
from sqlqueue.errors import LockTimeout, OptionError, SqlQueueError

from .format import describe_error, plural, with_notes
from .view import FILTER_FIELDS, Rendering, View

__all__ = ["ACTIONS", "change_many"]

CARRIED_OVER = (*FILTER_FIELDS, "do", "all", "back", "last_id", "asleep_at")
STEP_SECONDS = 1.0
MIN_RATE = 0.1
MAX_RATE = 1_000_000
WAITS = (Kind.SIGNAL, Kind.SLEEP, Kind.JOIN)
"""The waits that "Run" does not end."""

Apply: TypeAlias = Callable[[Sequence[int]], int]
"""Changes the jobs with these ids, and returns how many it has changed."""


@dataclass(frozen=True, slots=True)
class Action:
    """
    Something that can be done to many jobs.
    """

    verb: str
    done: str
    consequence: str
    on_failed: bool


def _cancel(queue: Queue, ids: Sequence[int]) -> int:
    cancelled = 0
    for id in ids:
        with suppress(LockTimeout):  # the closing note counts it as unchanged
            cancelled += queue.cancel(id)
    return cancelled


ACTIONS = {
    "retry": Action("Retry", "retried", "They start again with their first attempt.", on_failed=True),
    "forget": Action("Delete", "deleted", "This cannot be undone.", on_failed=True),
    "cancel": Action("Cancel", "cancelled", "They move to the failed jobs, where you can retry them.", on_failed=False),
    "run": Action("Run", "made due", "They become due at once.", on_failed=False),
}


def change_many(view: View, ids: Sequence[int], user: str) -> Rendering | str:
    """
    Handle a bulk form. Returns the confirmation page, the progress after another second's work, or a final message.
    """
    given = view.parameters
    if (action := ACTIONS.get(given.get("do", "retry"))) is None:
        raise OptionError(f"do must be one of {', '.join(ACTIONS)}")
    is_retry = action is ACTIONS["retry"]
    is_run = action is ACTIONS["run"]
    skips_sleeps = is_run and given.get("skip_wait") == "yes"
    rate = _rate(given.get("rate"))
    if not ids and given.get("all") != "yes" and not given.keys() & FILTER_FIELDS:
        return "nothing was selected"
    tables = view.parts.database.tables
    table = tables.failed if action.on_failed else tables.jobs
    wanted = view.filter(state=given.get("state", "failed" if action.on_failed else "queued"))
    if wanted.state == "all" or not wanted.covers(tables, table):
        raise OptionError(f"only {'failed' if action.on_failed else 'queued'} jobs can be {action.done}")
    # A filter takes cancelled jobs only if it asks for them.
    skips_cancelled = is_retry and (given.get("skip_cancelled") == "yes" if ids else wanted.reason != Reason.CANCELLED)
    fields: dict[str, object] = {name: given[name] for name in CARRIED_OVER if name in given}
    page = {"action": action, "ids": ids, "fields": fields, "rate": rate, "back": given["back"]}
    total = 1 if len(ids) == 1 else view.integer("total")
    if total is None:
        criteria = {name: given[name] for name in FILTER_FIELDS if name in given and name != "exact"}
        wanted = _pin(view, wanted, fields)
        total = len(ids) or view.search().count(wanted).total()
        if not total:
            return "no job matches any more"
        fields["total"] = total
        page["cancelled"] = _count_cancelled(view, ids, wanted) if is_retry and wanted.reason != Reason.CANCELLED else 0
        if is_run:
            page["waiting"] = _count_suspended(view, ids, wanted, WAITS)
            page["sleeping"] = _count_suspended(view, ids, wanted, (Kind.SLEEP,))
            fields["asleep_at"] = view.parts.database.now().isoformat()
            if page["waiting"] == total and not page["sleeping"]:
                return "nothing was changed, because these jobs wait for signals, mailboxes or their children"
        title = f"{action.verb} {plural(total, 'job')}?"
        return "bulk.html", page | {"title": title, "total": total, "criteria": criteria}

    progress = _Progress(total, *(view.integer(name) or 0 for name in ("seen", "changed", "after_id")))
    rest = replace(wanted, after_id=progress.after_id, before_id=min((view.integer("last_id") or 0) + 1, MAX_ID))
    report = RetryReport(duplicates=view.integer("duplicates") or 0, unserved=set(given.get("unserved", "").split()))
    apply = _applying(view, action, wanted, report, skips_cancelled=skips_cancelled, skips_sleeps=skips_sleeps)
    remaining = (id for id in sorted(ids) if id > progress.after_id) if ids else view.search().ids(table, rest)
    problem = None
    try:
        if not _step(action, apply, remaining, progress, rate):
            cancelled = _count_cancelled(view, ids, replace(rest, after_id=None)) if skips_cancelled else 0
            waiting = _count_suspended(view, ids, replace(rest, after_id=None), WAITS) if is_run else 0
            return with_notes(_closing_note(action, progress, cancelled, waiting, report.duplicates), report.notes())
    except (SQLAlchemyError, SqlQueueError, OutOfTime) as error:
        problem = describe_error(error)
    detail = f": {problem}" if problem else ""
    log.info("dashboard: %s: %d of %d jobs %s so far%s", user, progress.changed, total, action.done, detail)
    fields |= asdict(progress)
    fields |= {"duplicates": report.duplicates, "unserved": " ".join(sorted(report.unserved))}
    fields |= {"skip_cancelled": "yes"} if skips_cancelled else {}
    fields |= {"skip_wait": "yes"} if skips_sleeps else {}
    title = f"{action.verb} {plural(total, 'job')}"
    return "bulk.html", page | {"title": title, "total": total, "progress": progress, "problem": problem}


@dataclass(slots=True)
class _Progress:
    total: int
    seen: int
    changed: int
    after_id: int


def _applying(
    view: View, action: Action, wanted: JobFilter, report: RetryReport, *, skips_cancelled: bool, skips_sleeps: bool
) -> Apply:
    failures = FailedJobs(view.parts.database, view.parts.admin.changed_retries, cutoff=wanted.before, report=report)
    counted = view.parameters.get("asleep_at")
    asleep_at = None if counted is None else parse_timestamp(counted, "asleep_at")
    changes: dict[Action, Apply] = {
        ACTIONS["retry"]: lambda group: failures.retry(id=group, skip_cancelled=skips_cancelled),
        ACTIONS["forget"]: lambda group: failures.forget(id=group),
        ACTIONS["cancel"]: lambda group: _cancel(view.queue, group),
        ACTIONS["run"]: lambda group: _run(view, group, asleep_at, skips_sleeps=skips_sleeps),
    }
    return changes[action]


def _run(view: View, ids: Sequence[int], asleep_at: datetime | None, *, skips_sleeps: bool) -> int:
    """
    Make jobs due. A sleep that began after the confirmation page is not ended: the form may be sent twice.
    """
    if asleep_at is None or not skips_sleeps:
        return sum(view.queue.run_now(id, skip_wait=skips_sleeps) for id in ids)
    end_sleep = partial(view.parts.admin.controls.end_sleep, is_meant=lambda sleep: sleep.started_at <= asleep_at)
    return sum(end_sleep(id) or view.queue.run_now(id) for id in ids)


def _pin(view: View, wanted: JobFilter, fields: dict[str, object]) -> JobFilter:
    """
    Narrow a filter to exclude jobs that are pushed or fail from now on, and add its bounds to the form's fields.
    """
    before = wanted.before
    last_id = MAX_ID
    if wanted.state == "failed":
        cutoff = failure_cutoff(view.parts.database)
        before = min(before or cutoff, cutoff)
    else:
        last_id = last_queued_id(view.parts.database)
    fields |= {name: at.isoformat() for name, at in (("since", wanted.since), ("before", before)) if at is not None}
    fields["last_id"] = last_id
    return replace(wanted, before=before, before_id=min(last_id + 1, MAX_ID))


def _count_cancelled(view: View, ids: Sequence[int], wanted: JobFilter) -> int:
    if ids:
        return len(view.read(lambda connection, tables: cancelled_among(connection, tables, ids)))
    if wanted.reason not in (None, Reason.CANCELLED):
        return 0
    return view.search().count(replace(wanted, reason=Reason.CANCELLED)).total()


def _count_suspended(view: View, ids: Sequence[int], wanted: JobFilter, kinds: Sequence[Kind]) -> int:
    selected = [JobFilter(state="queued", among=group) for group in in_groups(ids)] or [wanted]
    return sum(view.search().count(replace(one, suspended_in=kinds)).total() for one in selected)


def _closing_note(action: Action, progress: _Progress, cancelled: int, waiting: int, duplicates: int) -> str:
    notes = [f"{plural(progress.changed, 'job')} {action.done}"]
    if skipped := min(cancelled, progress.total - progress.changed):
        notes.append(f"{plural(skipped, 'cancelled job')} skipped")
    if waiting := min(waiting, progress.total - progress.changed):
        notes.append(f"{plural(waiting, 'job')} left waiting for a signal, children or the end of a sleep")
    if (left := progress.total - progress.changed - skipped - waiting - duplicates) > 0:
        notes.append(f"{left:,} had changed meanwhile or were locked")
    return "; ".join(notes)


def _step(action: Action, apply: Apply, ids: Iterator[int], progress: _Progress, rate: float | None) -> bool:
    """
    Change jobs for about a second, never more than were confirmed. Returns whether any are left.
    """
    deadline = time.monotonic() + STEP_SECONDS
    size = 200 if action.on_failed else 1  # queued jobs are changed one by one anyway
    if rate is not None:
        size = max(min(size, int(rate / 10)), 1)
    while group := list(islice(ids, max(min(size, progress.total - progress.seen), 0))):
        began = time.monotonic()
        progress.changed += apply(group)
        progress.seen += len(group)
        progress.after_id = group[-1]
        if progress.seen == progress.total:
            break
        if rate is not None:
            time.sleep(max(began + len(group) / rate - time.monotonic(), 0.0))
        if time.monotonic() >= deadline:
            return True
    return False


def _rate(text: str | None) -> float | None:
    with suppress(ValueError):
        rate = float(text or 0)
        if rate == 0 or MIN_RATE <= rate <= MAX_RATE:
            return rate or None
    raise OptionError(f"the number of jobs a second must be between {MIN_RATE} and {MAX_RATE:,}")
