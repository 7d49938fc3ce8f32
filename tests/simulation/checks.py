"""
Compares the reports and tables with the model. Each message begins with the guarantee that is broken.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable

from sqlqueue import Key
from tests.simulation.claims import is_due, may_be_parked
from tests.simulation.plans import UNIQUE_KEYS, JobPlan, labels_in
from tests.simulation.state import Batch, Job, Model, around
from tests.simulation.system import FOLLOW_UPS, HOUR, Handler, Snapshot, System


def learn_ids(model: Model, seen: Snapshot, highest: Counter[type]) -> None:
    """The same jobs and batches exist on both sides. The model takes the ids of new ones from the database."""
    used = highest.copy()
    for what, expected, found in (
        ("jobs", {job.plan.label: job for job in model.jobs}, seen.jobs),
        ("failed jobs", {job.plan.label: job for job in model.failed}, seen.failed),
        ("batches", {batch.label: batch for batch in model.batches}, seen.batches),
    ):
        assert not (missing := expected.keys() - found.keys()), f"I1 {what} are missing: {missing}"
        assert not (extra := found.keys() - expected.keys()), f"I1 {what} should not exist: {extra}"
        for label, one in expected.items():
            if not one.id:
                one.id = found[label].id
                assert one.id > used[type(one)], f"I6 an id of {what} is reused: {label}#{one.id}"
                highest[type(one)] = max(highest[type(one)], one.id)
            assert one.id == found[label].id, f"F2 an id has changed: {label}"
    while model.pushes:
        pushed = model.pushes.pop()
        for key in {job.plan.ordered_by for job in pushed} - {None}:
            ids = [job.id for job in pushed if job.plan.ordered_by == key]
            assert ids == sorted(ids), f"O1 I2 ordered jobs were not written in push order: {pushed}"


def compare(what: str, label: str, info: object, **expected: object) -> None:
    for name, value in expected.items():
        assert getattr(info, name) == value, f"{what} has a wrong `{name}`: {label} has {getattr(info, name)}, not {value}"


def state_of(model: Model, job: Job) -> str:
    return "waiting" if job.run is None else "abandoned" if is_due(model, job) else "running"


def check_jobs(model: Model, seen: Snapshot) -> None:
    for job in (*model.jobs, *model.failed):
        plan = job.plan
        info = seen.jobs.get(plan.label) or seen.failed[plan.label]
        compare("I2 a job", plan.label, info, name=plan.handler, queue=plan.queue, priority=plan.priority, max_attempts=plan.max_attempts)
        deadline = info.deadline and round((info.deadline - info.created_at).total_seconds() / 3600, 1)
        assert deadline == plan.deadline, f"I2 a job has a wrong deadline: {job}"
    for job in model.failed:
        compare("F1 a failed job", job.plan.label, seen.failed[job.plan.label], reason=job.reason)
    for job in model.jobs:
        info = seen.jobs[job.plan.label]
        compare("C3 I2 a job", job.plan.label, info, attempts=job.attempts, state=state_of(model, job), ordered_by=job.plan.ordered_by)
        if job.member is None or not job.member.batch.forgotten:
            compare("I5 a job", job.plan.label, info, batch=job.member and job.member.batch.id)
        job.parked = info.available_at is None
        assert not job.parked or may_be_parked(job), f"I4 a plain job is parked: {job}"


def check_delivery(handler: Handler, plan: JobPlan, *, timeout: int | None) -> None:
    assert repr(handler.arguments) == repr(plan.arguments), f"I2 arguments or their types have changed: {handler.arguments} for {plan}"
    headers = {name: value for name, value in handler.context.headers.items() if name != "sqlqueue-checkpoint"}
    assert headers == {"label": plan.label}, f"I2 headers have changed: {headers} for {plan}"
    assert handler.timeout == (timeout and timeout * HOUR), f"I2 a run has a wrong timeout: {handler.timeout} for {plan}"


def check_error(job: Job, seen: Snapshot, error_class: str) -> None:
    """The error of a `Retry` is its cause."""
    label = job.plan.label
    if label in seen.jobs:
        assert error_class in str(seen.jobs[label].last_error), f"F1 a job has a wrong last error: {job}, {seen.jobs[label].last_error}"
    elif job.reason == "exception":
        compare("F1 a failed job", label, seen.failed[label], error_class=error_class)


def check_batches(model: Model, seen: Snapshot) -> None:
    for batch in model.batches:
        info = seen.batches[batch.label]
        counts = {"total": len(batch.members), "pending": batch.pending, "failed": batch.count("failed"), "skipped": batch.count("skipped")}
        compare("I5 a batch", batch.label, info, **counts, finished=not batch.pending, cancelled=batch.cancelled, succeeded=batch.succeeded)
        failed_ids = sorted(job.id for job in model.failed if job.member and job.member.batch is batch)
        compare("I7 a batch", batch.label, info, failed_ids=tuple(failed_ids))


def check_keys(model: Model, system: System) -> None:
    for key in UNIQUE_KEYS:
        found, holder = [job.id for job in system.queue.find(key=Key(key))], model.keys.get(key)
        assert found == ([holder.id] if holder else []), f"P3 a unique key has the wrong holder: {key} has {found}, not {holder}"


def check_stats(model: Model, system: System) -> None:
    stats = system.queue.stats()
    for name, jobs in (
        ("total", model.jobs),
        ("reserved", [job for job in model.jobs if state_of(model, job) == "running"]),
        ("pending", [job for job in model.jobs if is_due(model, job) and not job.parked]),
    ):
        found = Counter({row.queue: getattr(row, name) for row in stats if row.queue != FOLLOW_UPS})
        assert found == Counter(job.plan.queue for job in jobs), f"I7 stats have a wrong `{name}`: {found} for {jobs}"


def check_secrets(model: Model, system: System, tables: Iterable[str]) -> None:
    """Arguments are stored only for jobs that exist or may still be pushed."""

    def may_go_on(batch: Batch) -> bool:
        return bool(batch.pending) or (not batch.cancelled and any(batch in around(job.member) for job in model.failed))

    needed = set(labels_in(*((job.plan, *job.rest) for job in (*model.jobs, *model.failed))))
    for batch in filter(may_go_on, model.batches):
        needed.update(labels_in(batch.rest, *batch.callbacks.values()))
    for table in tables:
        stored = set(re.findall(r"secret-(job\d+)", str([tuple(row) for row in system.rows(table)])))
        assert stored <= needed, f"F3 {table} keep arguments that are no longer needed: {stored - needed}"


def check_nothing_is_left(model: Model, system: System) -> None:
    for table in system.tables:
        left = [row for row in system.rows(table) if not is_retained(model, system, table, row._asdict())]
        assert not left, f"I6 rows are left in {table}: {left}"


def is_retained(model: Model, system: System, table: str, row: dict[str, object]) -> bool:
    if table in ("history", "job_stats"):
        return True
    if table == "finished_jobs":
        return any(job.id == row["id"] for job, _, _ in model.finished)
    if table == "controls":
        return row["name"] in (*system.initial_controls, "copied_from", "last_batch_id") or str(row["name"]).startswith(
            ("cancel:", "stopping:")
        )
    if table == "keys" and str(row["key"]).startswith("journal:"):  # the note of a job that was replaced into another order key
        return True
    # A DELETE by hand leaves the row of the job's unique key. The key is free, and the next push takes the row over.
    return table == "keys" and row["job_id"] in model.deleted and str(row["key"]).startswith("unique:")
