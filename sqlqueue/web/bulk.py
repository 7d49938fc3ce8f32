"""
Bulk actions: list the jobs, ask for confirmation, then work through that list in requests of about a second.

The browser sends each request, with the position so far. Nothing runs in the background, so a server that stops cannot
drop the rest unnoticed: the page says how far it got, and can continue on any server.
"""

import secrets
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, fields
from datetime import datetime, timedelta
from functools import partial
from itertools import islice
from typing import Literal, NamedTuple

import sqlalchemy as sa

from sqlqueue._admin.cutoffs import failure_cutoff
from sqlqueue._admin.failed.failed_jobs import UNTIL_PUSHED, FailedJobs
from sqlqueue._admin.failed.retry_reports import RetryReport
from sqlqueue._admin.jobs.job_filter import JobFilter
from sqlqueue._admin.jobs.states import in_state
from sqlqueue._admin.reruns import RerunReport, done_by_default, without_repeats
from sqlqueue._database import microseconds
from sqlqueue._database.schema import Tables
from sqlqueue._features.unique.taking import take_once
from sqlqueue._lifecycle.reactions import reactions_among
from sqlqueue._model.key_kinds import KeyKind, digest
from sqlqueue._model.logs import log
from sqlqueue._model.runs.steps import Kind
from sqlqueue._model.text.failure import Reason
from sqlqueue._model.text.parsing import parse_timestamp
from sqlqueue._model.text.wording import plural
from sqlqueue.errors import OptionError

from .format import with_notes
from .problems import ERRORS, Unchanged, report_error
from .selections import MAX_SELECTED, pack_ids, unpack_ids
from .view import FILTER_FIELDS, PAGE_SIZE, Rendering, View

__all__ = ["ACTIONS", "HANDLERS_GO_ON", "change_many", "confirmation", "is_first_time"]

CARRIED_OVER = ("do", "back", "jobs", "state", "cutoff", "asleep_at", "skip_cancelled", "skip_wait", "nonce")
FORM_KEPT_FOR = timedelta(days=1)
MAX_NAMED = 20
STEP_SECONDS = 1.0
MIN_RATE = 0.1
MAX_RATE = 1_000_000
WAITS = (Kind.SIGNAL, Kind.SLEEP, Kind.JOIN)
"""The waits that "Run" does not end."""
HANDLERS_GO_ON = (
    "a running async or isolated handler stops within two seconds, but a plain one goes on until it returns or checks "
    "context.lost"
)

type Apply = Callable[[Sequence[int]], int]
"""Changes the jobs with these ids, and returns how many it has changed."""


class Action(NamedTuple):
    """
    Something that can be done to many jobs.
    """

    verb: str
    done: str
    consequence: str
    state: Literal["failed", "queued", "finished"]
    """That of the jobs that it takes."""


RETRY = Action("Retry", "retried", "They start again with their first attempt.", "failed")
FORGET = Action("Delete", "deleted", "This cannot be undone.", "failed")
CANCEL = Action("Cancel", "cancelled", "You can retry them later, under Cancelled.", "queued")
RUN = Action("Run", "made due", "They become due at once.", "queued")
RERUN = Action("Rerun", "pushed again", "They run again as new jobs, so their effects repeat.", "finished")
ACTIONS = {"retry": RETRY, "forget": FORGET, "cancel": CANCEL, "run": RUN, "rerun": RERUN}


@dataclass(slots=True)
class _Progress:
    total: int
    seen: int
    changed: int
    cancelled: int
    """How many cancelled jobs a retry skips."""
    running: int
    """How many jobs were running when they were cancelled."""
    left_out: int
    """How many jobs cannot be pushed again."""
    staying: int
    """How many jobs cannot be deleted before the push of their `on_cancel`."""


def is_first_time(connection: sa.Connection, tables: Tables, what: object) -> bool:
    """
    Note that a form, or a part of its work, has arrived. Returns False if any server has noted that within a day.
    """
    key = KeyKind.FORM.prefix + digest(repr(what))
    return take_once(connection, tables, key, microseconds(FORM_KEPT_FOR.total_seconds()))


def confirmation(view: View, ticked: Sequence[int]) -> Rendering | None:
    """
    The page that asks before a bulk action. None if the form is that page's, or if one job needs no question.
    """
    given = view.parameters
    action = _action(view)
    if "jobs" in given or (len(ticked) == 1 and (action not in (FORGET, RERUN) or "confirmed" in given)):
        return None
    form: dict[str, str] = {name: given[name] for name in ("do", "back", "cutoff") if name in given}
    if action.state == "failed" and not (ticked and "cutoff" in form):
        form["cutoff"] = failure_cutoff(view.parts.database).isoformat()
    ids = ticked or _matching(view, action, form)
    page = {"has_more": len(ids) > MAX_SELECTED, "ticked": ticked, "cancelled": 0}
    ids = ids[:MAX_SELECTED]
    if action is RETRY and ticked:  # a filter takes cancelled jobs only if it asks for them
        cancelled = _left_by_retry(view, ids, skips_cancelled=True)[0]
        page["cancelled"] = 0 if cancelled == set(ids) else len(cancelled)
    if action is CANCEL and not ticked and "name" not in given:
        reactions = view.parts.database.query(reactions_among, ids)
        page["reactions"] = len(reactions)
        if not (ids := [id for id in ids if id not in reactions]):
            raise Unchanged("only jobs of on_cancel and on_failure match: to cancel them, select their rows")
    if action is RERUN:
        form["nonce"] = secrets.token_urlsafe(12)
        if not ticked:
            ids, repeats = without_repeats(view.search(), ids)
            page["repeats"] = len(repeats)
    if action is RUN:
        page["waiting"] = _count_suspended(view, ids, WAITS)
        page["sleeping"] = _count_suspended(view, ids, (Kind.SLEEP,))
        form["asleep_at"] = view.parts.database.now().isoformat()
        if page["waiting"] == len(ids) and not page["sleeping"]:
            raise Unchanged("nothing was changed, because these jobs wait for signals, mailboxes or their children")
    return "bulk.html", page | {
        "title": f"{action.verb} {plural(len(ids), 'job')}?",
        "action": action,
        "fields": form | {"jobs": pack_ids(ids)},
        "total": len(ids),
        "criteria": {name: form.get(name, given[name]) for name in FILTER_FIELDS if name in given and name != "exact"},
        "shown": view.search().records(JobFilter(among=ids), PAGE_SIZE) if len(ids) <= PAGE_SIZE else (),
    }


def _action(view: View) -> Action:
    return ACTIONS[view.choice("do", ACTIONS, "retry")]


def _matching(view: View, action: Action, form: dict[str, str]) -> list[int]:
    """
    The ids of the jobs that match the request's filter. Their state is added to `form`.
    """
    given = view.parameters
    if given.get("all") != "yes" and not given.keys() & FILTER_FIELDS:
        raise Unchanged("nothing was selected")
    tables = view.parts.database.tables
    table = {"failed": tables.failed, "queued": tables.jobs, "finished": tables.finished}[action.state]
    wanted = done_by_default(view.filter(state=given.get("state", action.state)))
    if wanted.state == "all" or not wanted.covers(tables, table):
        raise OptionError(f"only {action.state} jobs can be {action.done}")
    form["state"] = wanted.state
    if not (ids := list(islice(view.search().ids(table, wanted), MAX_SELECTED + 1))):
        raise Unchanged("no job matches any more")
    return ids


def change_many(view: View, ticked: Sequence[int], user: str) -> Rendering | str:
    """
    Work on a confirmed bulk action for about a second. Returns the page with its progress, or a final message.
    """
    given = view.parameters
    action = _action(view)
    rate = _rate(given.get("rate"))
    ids = unpack_ids(given["jobs"]) if "jobs" in given else ticked
    form: dict[str, object] = {name: given[name] for name in CARRIED_OVER if name in given}
    progress = _Progress(*(view.integer(field.name) or 0 for field in fields(_Progress)))
    report = RetryReport(duplicates=view.integer("duplicates") or 0, unserved=set(given.get("unserved", "").split()))
    named = given.get("named", "").split()  # the first of the jobs that are left out
    if not progress.total:
        progress.total = len(ids)
        if action is RETRY:  # before any job runs, because a unique key is free again when its job has ended
            cancelled, copies = _left_by_retry(view, ids, skips_cancelled="skip_cancelled" in given)
            progress.cancelled = len(cancelled)
            report.duplicates = len(copies)
            ids = sorted(set(ids) - cancelled - copies)
        form["jobs"] = pack_ids(ids)
    problem = None
    try:
        apply = partial(_rerun, view, progress, named) if action is RERUN else _applying(view, action, progress, report)
        if not _step(action, apply, ids, progress, rate):
            waiting = _count_suspended(view, ids, WAITS) if action is RUN else 0
            return _closing_note(action, progress, waiting, report, named)
    except ERRORS as error:
        problem = report_error(error)
    detail = f": {problem}" if problem else ""
    log.info("dashboard: %s: %d of %d jobs %s so far%s", user, progress.changed, progress.total, action.done, detail)
    form |= asdict(progress) | {"duplicates": report.duplicates, "unserved": " ".join(sorted(report.unserved))}
    form["named"] = " ".join(named)
    return "bulk.html", {
        "title": f"{action.verb} {plural(progress.total, 'job')}",
        "action": action,
        "fields": form,
        "rate": rate,
        "total": progress.total,
        "left": len(ids) - progress.seen,
        "progress": progress,
        "problem": problem,
    }


def _applying(view: View, action: Action, progress: _Progress, report: RetryReport) -> Apply:
    if action.state == "failed":
        parts = view.parts
        cutoff = _moment(view, "cutoff")
        failures = partial(FailedJobs, parts.database, parts.registry, parts.admin.changed_retries, cutoff=cutoff)
        if action is RETRY:
            return lambda ids: failures(report=report).retry(id=ids)
        return partial(_forget, failures, progress)
    if action is CANCEL:
        return partial(_cancel, view, progress)
    return lambda ids: sum(_run(view, id) for id in ids)


def _moment(view: View, name: str) -> datetime | None:
    return parse_timestamp(view.parameters[name], name) if name in view.parameters else None


def _forget(failures: Callable[..., FailedJobs], progress: _Progress, ids: Sequence[int]) -> int:
    staying: list[int] = []
    count = failures(staying=staying).forget(id=ids)
    progress.staying += len(staying)
    return count


def _cancel(view: View, progress: _Progress, ids: Sequence[int]) -> int:
    """
    Cancel jobs, except those that have left the state in which they were counted.
    """
    database = view.parts.database
    tables = database.tables
    is_as_counted = in_state(tables, JobFilter(state=view.parameters.get("state", "queued")).state)
    query = sa.select(tables.jobs.c.id, sa.case((in_state(tables, "running"), 1), else_=0).label("is_running"))
    query = query.where(tables.jobs.c.id.in_(ids), is_as_counted)
    rows = database.read(lambda connection: connection.execute(query).all(), autocommit=True)
    # The closing note counts locked jobs as unchanged.
    count, locked = view.parts.admin.controls.cancel_group([row.id for row in rows], children=False)
    progress.running += sum(row.is_running for row in rows if row.id not in locked)
    return count


def _run(view: View, id: int) -> bool:
    """
    Make a job due. A sleep that began after the confirmation page is not ended.
    """
    asleep_at = _moment(view, "asleep_at")
    if asleep_at is None or "skip_wait" not in view.parameters:
        return view.queue.run_now(id)
    is_woken = view.parts.admin.controls.end_sleep(id, lambda sleep: sleep.started_at <= asleep_at)
    return is_woken or view.queue.run_now(id)


def _rerun(view: View, progress: _Progress, named: list[str], ids: Sequence[int]) -> int:
    """
    Push jobs again. "Continue" repeats a step whose answer was lost, so each job is noted with its push.
    """
    nonce = view.parameters.get("nonce") or secrets.token_urlsafe(12)
    tables = view.parts.database.tables
    report = RerunReport()
    view.parts.admin.reruns.push(ids, report, lambda connection, id: is_first_time(connection, tables, (nonce, id)))
    for id, reason in report.left_out.items():
        log.warning("dashboard: job %d is left out of the rerun: %s", id, reason)
    progress.left_out += len(report.left_out)
    named += map(str, islice(report.left_out, max(MAX_NAMED - len(named), 0)))
    return len(ids) - len(report.left_out)


def _left_by_retry(view: View, ids: Sequence[int], *, skips_cancelled: bool) -> tuple[set[int], set[int]]:
    """
    The failed jobs that a retry skips: the cancelled ones, and all but the oldest of those with one unique key.
    """
    failed = view.parts.database.tables.failed.c
    is_cancelled = failed.reason == Reason.CANCELLED.value
    query = sa.select(failed.id, failed.reason, failed.unique_key).order_by(failed.id)
    query = query.where(failed.id.between(ids[0], ids[-1]), is_cancelled | failed.unique_key.is_not(None))
    selected = set(ids)
    rows = [row for row in view.read(lambda connection, _: connection.execute(query).all()) if row.id in selected]
    cancelled = {row.id for row in rows if skips_cancelled and row.reason == Reason.CANCELLED}
    keys = {row.id: row.unique_key for row in reversed(rows) if row.unique_key and row.id not in cancelled}
    oldest = {key: id for id, key in keys.items()}
    return cancelled, keys.keys() - oldest.values()


def _count_suspended(view: View, ids: Sequence[int], kinds: Sequence[Kind]) -> int:
    wanted = JobFilter(state="queued", suspended_in=kinds, after_id=max(ids[0] - 1, 0))
    return len(set(ids).intersection(view.search().ids(view.parts.database.tables.jobs, wanted)))


def _closing_note(action: Action, progress: _Progress, waiting: int, report: RetryReport, named: Sequence[str]) -> str:
    notes = [f"{plural(progress.changed, 'job')} {action.done}"]
    if progress.cancelled:
        notes.append(f"{plural(progress.cancelled, 'cancelled job')} skipped")
    if waiting := min(waiting, progress.total - progress.changed):
        notes.append(f"{plural(waiting, 'job')} left waiting for a signal, children or the end of a sleep")
    if progress.left_out:
        ids = ", ".join(named) + (" and more" if progress.left_out > len(named) else "")
        notes.append(f"{plural(progress.left_out, 'job')} left out ({ids}): each one's page says why")
    explained = progress.cancelled + progress.left_out + progress.staying + waiting + report.duplicates
    if (left := progress.total - progress.changed - explained) > 0:
        notes.append(f"{left:,} had changed meanwhile or were locked")
    if progress.staying:
        notes.append(f"{progress.staying:,} left {UNTIL_PUSHED}")
    note = with_notes("; ".join(notes), [*report.notes(), HANDLERS_GO_ON] if progress.running else report.notes())
    if not progress.changed:
        raise Unchanged(note)
    return note


def _step(action: Action, apply: Apply, ids: Sequence[int], progress: _Progress, rate: float | None) -> bool:
    """
    Change jobs for about a second. Returns whether any are left.
    """
    deadline = time.monotonic() + STEP_SECONDS
    size = 1 if action is RUN else 200  # jobs are made due one by one anyway
    if rate is not None:
        size = max(min(size, int(rate / 10)), 1)
    while group := ids[progress.seen : progress.seen + size]:
        began = time.monotonic()
        progress.changed += apply(group)
        progress.seen += len(group)
        if progress.seen == len(ids):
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
