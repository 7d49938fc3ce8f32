"""
The rows of schedules declared in code.

Fields that have no column are kept as JSON "notes" in the controls table.
"""

import hashlib
import json
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import database_of, read_clock, update_row
from sqlqueue._database.controls import DECLARED_SCHEDULES, SCHEDULE_NOTES, is_under, remove_control
from sqlqueue._database.schema import Tables, in_utc
from sqlqueue._producer.pusher import Pusher

from .firing import Firing, LastRun, fire
from .planning import Plan, Skip, hand_over
from .rules import Rule, in_words, shown_rule
from .values import Schedule, ScheduleInfo, describe_work

__all__ = [
    "LIVE",
    "announce",
    "declare",
    "delete_old_schedules",
    "find_conflicts",
    "fire_declared",
    "forget_declared",
    "list_declared",
    "lock_row",
    "set_seen",
    "shift_declared",
    "shift_of_declared",
    "write_notes",
]

LIVE = timedelta(minutes=2)
"""A schedule that no worker has confirmed for this long counts as no longer declared."""
KEPT_FOR = timedelta(days=30)
"""How long such a schedule is kept, with its pause."""


def lock_row(connection: sa.Connection, table: sa.Table, name: str, *, wait: bool = False) -> sa.Row[Any] | None:
    """
    Lock a schedule until the transaction ends. None if it is gone or, without `wait`, locked.
    """
    query = sa.select(table).where(table.c.name == name)
    return connection.execute(database_of(connection.dialect).lock(query, wait=wait)).one_or_none()


def list_declared(connection: sa.Connection, tables: Tables) -> list[ScheduleInfo]:
    """
    All schedules that workers have recorded from their code.
    """
    moment = read_clock(connection)
    found = []
    all_notes = sa.select(tables.controls).where(is_under(tables, SCHEDULE_NOTES))
    texts = {row.name: row.value for row in connection.execute(all_notes)}
    for row in connection.execute(sa.select(tables.schedules)).mappings():
        notes = _decode(texts.get(_key(SCHEDULE_NOTES, row["name"])))
        shown: dict[str, Any] = {name: notes.get(name) for name in ("job", "skip_reason", "error")}
        shown["skipped_at"] = in_utc(notes["skipped_at"]) if "skipped_at" in notes else None
        shown["last_is_batch"] = bool(notes.get("is_batch"))
        is_active = moment - row["seen_at"] < LIVE
        info = ScheduleInfo(**row, active=is_active, description=in_words(row["rule"]), **shown)
        found.append(replace(info, rule=shown_rule(info.rule)))
    return found


def declare(
    connection: sa.Connection,
    tables: Tables,
    schedule: Schedule,
    job: str | None,
    moment: datetime | None,
    *,
    resumes: bool,
) -> Sequence[Skip]:
    """
    Insert a schedule's row, or replace its rule (cron or interval). Returns the old rule's skipped due times.

    Args:
        resumes: this worker ran the schedule before another's rule replaced its own.
    """
    table = tables.schedules
    name = schedule.name
    rule = schedule.rule
    row = lock_row(connection, table, name, wait=True)
    moment = moment or read_clock(connection)  # after the lock, or a time that has just been pushed could be due again
    values: dict[str, Any] = {"rule": rule.text, "next_at": rule.next_after(moment), "seen_at": moment}
    if row is None:
        new_row = {"name": name, "paused": False, **values}
        if database_of(connection.dialect).insert_if_absent(connection, table, new_row):
            _write(connection, tables, _key(SCHEDULE_NOTES, name), {"job": job}, moment)
        return ()
    if row.rule == rule.text or (resumes and moment - row.seen_at <= LIVE):
        return ()
    notes, noted_at = _read_notes(connection, tables, name)
    if resumes or notes.get("replaced") == rule.text:
        # A rollback. The rule's times count from the last run, skip or change of rule, so that none falls between the
        # two rules.
        since = max((time for time in (row.last_at, noted_at) if time is not None), default=row.seen_at)
        values["next_at"] = rule.next_after(since)
    values["next_at"], skips = hand_over(row.rule, _shift(notes), row.next_at, values["next_at"], moment)
    update_row(connection, table, name, **values)
    write_notes(connection, tables, name, moment, job=job, replaced=row.rule, shift=None, **_skip_notes(skips))
    return skips


def fire_declared(
    connection: sa.Connection,
    tables: Tables,
    pusher: Pusher,
    schedule: Schedule,
    *,
    row: sa.Row[Any] | None,
    plan_by: Callable[[Rule], Plan],
    moment: datetime,
) -> Firing:
    """
    Push a schedule's due jobs and advance its locked row in one transaction, so that only one worker does it.
    """
    notes, _ = _read_notes(connection, tables, schedule.name)
    last = LastRun(None if row is None else row.last_job_id, bool(notes.get("is_batch")))
    shift = _shift(notes)
    plan = plan_by(schedule.rule.shifted(shift))
    firing = Firing(schedule.name, schedule.work(), schedule.overlap, plan, last, shift)
    fire(connection, tables, pusher, [firing])
    if row is None:
        return firing
    values: dict[str, Any] = {"next_at": plan.next_at}
    if firing.has_pushed:
        values |= {"last_at": moment, "last_job_id": firing.last.id}
    update_row(connection, tables.schedules, row.name, **values)
    changes: dict[str, Any] = {
        "job": describe_work(firing.work),
        "is_batch": firing.last.is_batch or None,
        "error": None,
    }
    if firing.skips or any(notes.get(name) != value for name, value in changes.items()):
        write_notes(connection, tables, row.name, moment, **changes, **_skip_notes(firing.skips))
    return firing


def set_seen(
    connection: sa.Connection, tables: Tables, schedules: Sequence[Schedule], moment: datetime, *, wait: bool
) -> None:
    """
    Record when a running worker last had these schedules in its code. Without `wait`, locked rows are skipped.
    """
    table = tables.schedules
    schedules = [schedule for schedule in schedules if wait or lock_row(connection, table, schedule.name)]
    if not schedules:
        return
    statement = sa.update(table).where(table.c.name == sa.bindparam("schedule"), table.c.rule == sa.bindparam("text"))
    in_order = sorted(schedules, key=lambda schedule: schedule.name)
    rows = [{"schedule": schedule.name, "text": schedule.rule.text} for schedule in in_order]
    connection.execute(statement.values(seen_at=moment), rows)


def forget_declared(connection: sa.Connection, tables: Tables, name: str) -> None:
    """
    Delete a schedule's locked row, and its notes in the controls table.
    """
    connection.execute(sa.delete(tables.schedules).where(tables.schedules.c.name == name))
    remove_control(connection, tables, _key(SCHEDULE_NOTES, name))


def delete_old_schedules(connection: sa.Connection, tables: Tables) -> None:
    """
    Delete schedules that no worker has declared for a month, and stopped applications' lists of scheduled jobs.
    """
    schedules = tables.schedules.c
    controls = tables.controls.c
    moment = read_clock(connection)
    for name in connection.scalars(sa.select(schedules.name).where(schedules.seen_at < moment - KEPT_FOR)).all():
        row = lock_row(connection, tables.schedules, name)
        if row is not None and row.seen_at < moment - KEPT_FOR:
            forget_declared(connection, tables, name)
    stopped = sa.select(controls.name).where(is_under(tables, DECLARED_SCHEDULES), controls.created_at < moment - LIVE)
    for name in connection.scalars(stopped).all():
        remove_control(connection, tables, name)


# --- two applications with the same name for a schedule


def announce(connection: sa.Connection, tables: Tables, jobs: Mapping[str, str], moment: datetime) -> None:
    """
    Record which jobs this application's schedules push. All workers with the same code share one row.
    """
    _write(connection, tables, _key(DECLARED_SCHEDULES, json.dumps(jobs, sort_keys=True)), jobs, moment)


def find_conflicts(connection: sa.Connection, tables: Tables, own: Mapping[str, str]) -> dict[str, str]:
    """
    Describe each schedule that pushes different jobs in `own` and the code of recent workers.
    """
    controls = tables.controls.c
    jobs = defaultdict(set)
    since = read_clock(connection) - LIVE
    recent = sa.select(controls.value).where(is_under(tables, DECLARED_SCHEDULES), controls.created_at > since)
    for announced in (own, *map(_decode, connection.scalars(recent))):
        for name, job in announced.items():
            jobs[name].add(str(job))
    problem = "is declared with different jobs, and each due time goes to only one of them"
    return {
        name: f"schedule {name} {problem}: {'; '.join(sorted(found))}"
        for name, found in sorted(jobs.items())
        if len(found) > 1
    }


# --- notes


def write_notes(connection: sa.Connection, tables: Tables, name: str, moment: datetime, **changes: object) -> None:
    """
    Update a locked schedule's extra fields, which are JSON in the controls table. None removes a field.
    """
    notes = _read_notes(connection, tables, name)[0] | changes
    kept = {key: value for key, value in notes.items() if value is not None}
    _write(connection, tables, _key(SCHEDULE_NOTES, name), kept, moment)


def shift_of_declared(connection: sa.Connection, tables: Tables, name: str) -> timedelta:
    """
    How far a test's `Clock` has moved this schedule back. See `Rule.shifted`.
    """
    return _shift(_read_notes(connection, tables, name)[0])


def shift_declared(connection: sa.Connection, tables: Tables, by: timedelta) -> None:
    """
    Shift declared schedules' future due times and last skip back, after a test's `Clock` has moved their rows.
    """
    for name, seen_at in connection.execute(sa.select(tables.schedules.c.name, tables.schedules.c.seen_at)).all():
        notes, noted_at = _read_notes(connection, tables, name)
        skipped_at = (in_utc(notes["skipped_at"]) - by).isoformat() if "skipped_at" in notes else None
        shift = (_shift(notes) + by) // timedelta.resolution
        write_notes(connection, tables, name, noted_at or seen_at, shift=shift, skipped_at=skipped_at)


def _shift(notes: Mapping[str, Any]) -> timedelta:
    return timedelta(microseconds=notes.get("shift", 0))


def _skip_notes(skips: Sequence[Skip]) -> dict[str, str]:
    return {"skipped_at": max(skips).last.isoformat(), "skip_reason": max(skips).reason} if skips else {}


def _read_notes(connection: sa.Connection, tables: Tables, name: str) -> tuple[dict[str, Any], datetime | None]:
    query = sa.select(tables.controls).where(tables.controls.c.name == _key(SCHEDULE_NOTES, name))
    row = connection.execute(query).one_or_none()
    return ({}, None) if row is None else (_decode(row.value), row.created_at)


def _write(
    connection: sa.Connection, tables: Tables, key: str, content: Mapping[str, object], moment: datetime
) -> None:
    controls = tables.controls
    values = {"value": json.dumps(content), "created_at": moment}
    if not database_of(connection.dialect).insert_or_lock(connection, controls, {"name": key, **values}):
        update_row(connection, controls, key, **values)


def _key(kind: str, text: str) -> str:
    return kind + hashlib.sha256(text.encode()).hexdigest()[:32]  # a schedule's name alone can fill the column


def _decode(text: str | None) -> dict[str, Any]:
    with suppress(TypeError, ValueError):
        return {**json.loads(text or "")}
    return {}
