"""
Wording that the command line and the dashboard share.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial

from sqlqueue._model.arguments.json_codecs import JSON
from sqlqueue._model.arguments.serialization import HIDDEN
from sqlqueue._model.deliveries.outcomes import AttemptError
from sqlqueue._model.runs.steps import Kind
from sqlqueue._model.text.failure import Reason

from .records import JobRecord
from .states import FINISHED
from .step_queries import StepInfo

__all__ = [
    "can_run_now",
    "describe_wait",
    "format_age",
    "format_arguments",
    "format_duration",
    "format_relative",
    "format_run_time",
    "format_share",
    "format_value",
    "run_seconds",
    "shown_state",
    "subject_of",
    "timeline",
    "timestamp_of",
    "waits_for_ever",
    "why_not_run",
]

MAX_ARGUMENTS_LENGTH = 200


@dataclass(frozen=True, slots=True)
class TimelineEntry:
    """
    One entry in the timeline of a job.
    """

    at: datetime | None
    title: str
    state: str = ""
    worker: str | None = None
    error: str | None = None
    batch: int | None = None
    step: StepInfo | None = None


def shown_state(job: JobRecord) -> str:
    """
    A job's state for people: "cancelled" instead of "failed" if it was cancelled.
    """
    return "cancelled" if job.reason == Reason.CANCELLED else job.state


def timeline(job: JobRecord) -> Iterator[TimelineEntry]:
    """
    What has happened to a job, oldest first.
    """
    yield TimelineEntry(job.created_at, "pushed")
    previous = 0
    events: list[AttemptError | StepInfo] = [*job.errors, *job.steps]
    if job.steps:
        events.sort(key=partial(_time_of, job.steps))
    for event in events:
        if isinstance(event, StepInfo):
            yield from _earlier_tries(event)
            yield replace(_step_entry(event, job), step=event)
            if event.kind == Kind.STEP and event.state == "done":
                previous = 0  # a completed step resets the attempts
            continue
        if event.attempt <= previous:
            yield TimelineEntry(at=None, title="retried from the failed jobs")
        yield from _unrecorded(previous + 1, event.attempt - 1)
        yield TimelineEntry(event.failed_at, f"attempt {event.attempt} failed", "retrying", event.worker, event.error)
        previous = event.attempt
    is_last_recorded = bool(job.errors) and previous == job.attempts
    if job.has_checkpoint and job.state not in FINISHED:
        yield TimelineEntry(at=None, title="has saved a checkpoint, from which it resumes", state="done")
    if job.finished_at is None and job.state != "running":
        if job.last_error and not is_last_recorded and job.attempts:
            yield TimelineEntry(at=None, title="an earlier attempt failed", state="retrying", error=str(job.last_error))
        return
    if isinstance(job.attempts, int):  # damaged rows hold anything
        yield from _unrecorded(previous + 1, job.attempts - 1)
    if job.state == "running":
        yield TimelineEntry(job.started_at, f"attempt {job.attempts} is running", job.state, job.worker)
    elif shown_state(job) == "failed":
        is_already_shown = is_last_recorded and job.errors[-1].error == job.last_error
        error = None if is_already_shown else job.last_error
        yield TimelineEntry(job.finished_at, f"failed permanently ({job.reason})", job.state, error=error)
    else:
        title = f"attempt {job.attempts} done{_took(job)}" if job.state == "done" else shown_state(job)
        yield TimelineEntry(job.finished_at, title, shown_state(job), job.worker)


def _took(job: JobRecord) -> str:
    if job.earlier_runs and job.finished_at:
        return f" after {format_run_time(job, job.finished_at)}"
    return "" if job.seconds is None else f" in {format_duration(job.seconds)}"


def describe_wait(step: StepInfo) -> str:
    """
    A phrase for an open wait, such as "sleeps in «x» until …".
    """
    until = "without a timeout" if step.due_at is None else f"until {step.due_at:%Y-%m-%d %H:%M:%S} UTC"
    if step.kind == Kind.SLEEP:
        return f"sleeps in «{step.name}» {until}"
    if step.kind == Kind.PERMIT:
        return f"waits for {subject_of(step)}"
    if step.kind == Kind.BACKOFF:
        return f"waits {until} to retry the step «{step.name}»"
    return f"waits for {subject_of(step)} {until}"


def subject_of(step: StepInfo) -> str:
    """
    A step or a wait as a noun, such as "the signal «paid:7»".
    """
    if step.mailbox is not None:
        return f"the value «{step.name}» from the mailbox «{step.mailbox}»"
    noun = {Kind.JOIN.value: "children of", Kind.BACKOFF.value: "retries of", Kind.PERMIT.value: "permits of"}
    return f"the {noun.get(step.kind, step.kind)} «{step.name}»"


def _time_of(steps: Sequence[StepInfo], event: AttemptError | StepInfo) -> datetime:
    if not isinstance(event, StepInfo):
        return event.failed_at
    # Open waits follow all ended steps. A worker estimates their start, which may be a moment early.
    return event.ended_at or max(step.ended_at or step.started_at for step in steps)


def _earlier_tries(step: StepInfo) -> Iterator[TimelineEntry]:
    for failure in step.errors[:-1]:  # the step's own entry has the last
        title = f"attempt {failure.attempt} of the step «{step.name}» failed"
        yield TimelineEntry(failure.failed_at, title, "retrying", error=failure.error)


def _step_entry(step: StepInfo, job: JobRecord) -> TimelineEntry:
    if step.ended_at is None:
        title = describe_wait(step) if job.finished_at is None else f"was waiting for {subject_of(step)}"
        state = "running" if job.finished_at is None else ""
        return TimelineEntry(step.started_at, title, state, error=step.error, batch=step.batch)
    if step.state == "returned":
        return TimelineEntry(step.ended_at, f"{subject_of(step)} was returned by a retry, and will be taken again")
    if step.kind == Kind.BACKOFF:
        why_not = "is not retried, as its error does not match retry_on" if step.is_excluded else "has no retry left"
        title = f"the step «{step.name}» {'was retried' if step.state == 'done' else why_not}"
        return TimelineEntry(step.ended_at, title, "retrying", error=step.error)
    took = format_duration(max((step.ended_at - step.started_at).total_seconds(), 0.0))
    success = "came" if step.kind in (Kind.SIGNAL, Kind.RECEIVE, Kind.PERMIT) else "ended"
    ending = {"failed": "failed", "timed_out": "timed out"}.get(step.state, success)
    state = "done" if step.state == "done" else "retrying"
    title = f"{subject_of(step)} {ending} after {took}"
    return TimelineEntry(step.ended_at, title, state, error=step.error, batch=step.batch)


def _unrecorded(first: int, last: int) -> Iterator[TimelineEntry]:
    if first <= last:
        attempts = f"attempt {first}" if first == last else f"attempts {first} to {last}"
        yield TimelineEntry(at=None, title=f"no record of {attempts}")


def timestamp_of(job: JobRecord) -> datetime:
    """
    The timestamp for job lists: when a job ended or started, or else its due time.
    """
    return job.finished_at or (job.available_at if job.state != "running" else job.started_at) or job.due_at


def can_run_now(job: JobRecord, *, skip_wait: bool = False) -> bool:
    """
    Whether `Queue.run_now` would let the job go on.
    """
    kinds = (Kind.BACKOFF, Kind.SLEEP) if skip_wait else (Kind.BACKOFF,)
    return job.state in ("delayed", "retrying") and (not job.waits or any(wait.kind in kinds for wait in job.waits))


def waits_for_ever(job: JobRecord) -> bool:
    """
    Whether only a signal, a mailbox's value or children can end a job's wait. Its row is then due in a hundred years.
    """
    return (
        bool(job.waits)
        and job.deadline is None
        and all(wait.due_at is None and wait.kind != Kind.PERMIT for wait in job.waits)
    )


def format_relative(job: JobRecord, now: datetime) -> str:
    """
    A job's end, start or due time relative to now: 5 min ago, in 2 h, started 40 s ago.
    """
    if waits_for_ever(job):
        return "no timeout"
    at: object = timestamp_of(job)
    if not isinstance(at, datetime):  # damaged rows hold anything
        return "-"
    seconds = (now - at).total_seconds()
    age = format_age(abs(seconds))
    if job.state == "running":
        return f"due {age} ago" if job.started_at is None else f"started {age} ago"
    return f"{age} ago" if seconds >= 0 or job.finished_at else f"in {age}"


def format_age(seconds: float) -> str:
    """
    Write a duration with its largest unit: 5 s, 12 min, 3 h, 4 d.
    """
    for size, unit in ((86_400, "d"), (3600, "h"), (60, "min")):
        if seconds >= 2 * size:
            return f"{seconds // size:.0f} {unit}"
    return f"{max(seconds, 0.0):.0f} s"


def run_seconds(job: JobRecord, now: datetime) -> float | None:
    """
    How long a job's runs have taken so far. None if that is unknown, as for the last run of a failed job.
    """
    if job.started_at is not None:
        return job.earlier_seconds + max(((job.finished_at or now) - job.started_at).total_seconds(), 0.0)
    return job.earlier_seconds if job.earlier_runs and job.state not in ("running", "failed") else None


def format_run_time(job: JobRecord, now: datetime) -> str | None:
    """
    A job's run time, with the number of its runs if there are several: 25 s in 2 runs.
    """
    if (seconds := run_seconds(job, now)) is None:
        return None
    runs = job.earlier_runs + (job.started_at is not None)
    return format_duration(seconds) + (f" in {runs} runs" if runs > 1 else "")


def format_arguments(arguments: Mapping[str, JSON] | None) -> str:
    """
    A job's arguments as one short line in search syntax: order_id=7 city="Oslo".
    """
    encoder = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
    text = " ".join(f"{name}={encoder.encode(value)}" for name, value in (arguments or {}).items())
    return text if len(text) <= MAX_ARGUMENTS_LENGTH else f"{text[:MAX_ARGUMENTS_LENGTH]}…"


def format_value(value: JSON, limit: int) -> str:
    """
    The result of a step as one line of JSON, which says so if it is cut.
    """
    text = HIDDEN if value == HIDDEN else json.dumps(value, ensure_ascii=False)
    if len(text) <= limit:
        return text
    return f"{text[:limit]}… ({len(text):,} characters; «sqlqueue jobs show --json» has all)"


def format_duration(seconds: float | None) -> str:
    """
    Format a duration to about two digits: 40 ms, 1.5 s, 12 min.
    """
    if seconds is None:
        return "-"
    for size, unit in ((86_400, "d"), (3600, "h"), (60, "min"), (1, "s"), (0.001, "ms")):
        count = seconds / size
        if count >= 1:
            decimals = 1 if count < 9.95 else 0
            return f"{count:.{decimals}f} {unit}"
    return "<1 ms"


def format_share(share: float) -> str:
    """
    A percentage that never rounds a few failures down to none.
    """
    return "<0.1 %" if 0 < share < 0.001 else f"{100 * share:.1f}".removesuffix(".0") + " %"


def why_not_run(id: int, job: JobRecord | None) -> str:
    """
    Why `Queue.run_now` has returned False for this job.
    """
    if job is None:
        return f"there is no job {id}"
    if job.waits:
        return f"job {id} {describe_wait(job.waits[-1])}"
    if job.state == "blocked":
        return f"job {id} is blocked, and waits for {job.waits_for}"
    return f"job {id} is due already" if job.state == "pending" else f"job {id} is {shown_state(job)}"
