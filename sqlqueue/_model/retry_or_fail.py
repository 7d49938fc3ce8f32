"""
Decides whether a job whose run has failed is retried or fails permanently, when, and whether that uses an attempt.

That depends on whose fault it was. The code that catches an error classifies it, by its error code or by where it
occurred. Nothing here reads an error's text. Single jobs, chunks and relays all use this module.
"""

from collections.abc import Sequence

from .arguments.encryption import MissingKey, TamperedValue
from .deliveries.backoff import Exponential, delay_after
from .deliveries.delivery import Delivery
from .deliveries.findings import Fault
from .deliveries.outcomes import Fail, Outcome, Status, fail_if_too_late
from .jobs.registry import Registry
from .logs import log
from .runs.held_job import HeldJob
from .text.failure import Failure, Reason, one_line
from .text.wording import duration_text

__all__ = [
    "MISSING_KEY",
    "OUTAGE_BACKOFF",
    "RESOURCE_BACKOFF",
    "RETRY_DELAY",
    "SETUP_RETRY_DELAY",
    "blame",
    "count_free_retry",
    "fault_of",
    "judge_undecrypted",
    "refuse",
    "retry_for_free",
    "use_attempt",
    "wait_for_broker",
    "wait_or_fail",
]

MAX_FREE_RETRIES = 10
"""A handler can cause a conflict or a failover's error every time, for example with a READ ONLY transaction."""
RETRY_DELAY = 1.0
"""The retry delay of a job that is not at fault, if no backoff applies."""
SETUP_RETRY_DELAY = 5.0
"""The retry delay after the lifespan or a child process failed to start. Each try runs the application's start-up."""
LOST_RUN_DELAY = 10.0  # with the free retries, longer than the locks of a vanished worker last with the default lease
CONFLICT_BACKOFF = Exponential(base=0.1, cap=2, jitter=0.75)
RESOURCE_BACKOFF = Exponential(base=1, cap=60, jitter=0)
"""Applies while a worker lacks what the job needs: a connection, its code, or an encryption key."""
OUTAGE_BACKOFF = Exponential(base=0.5, cap=15)
"""Applies while a broker does not accept a message."""
MIN_REFUSED_DELAY = 0.25
MISSING_KEY = "missing encryption key"
WAIT_REASONS = {
    Fault.UNKNOWN: "failed call of its chunk",
    Fault.CONFLICT: "conflict with another transaction",
    Fault.FAILOVER: "failover",
    Fault.DISCONNECT: "lost connection",
    Fault.LOST_RUN: "lock timeout beside a vanished worker",
    Fault.NO_CONNECTION: "lack of connections",
    Fault.UNKNOWN_JOB: "worker without its code",
}


def fault_of(jobs: int) -> Fault:
    """
    Whose fault an error without an outside cause is: the job's own if it ran alone, otherwise unknown.

    Args:
        jobs: how many jobs shared the call or the send that failed.
    """
    return Fault.OWN if jobs == 1 else Fault.UNKNOWN


def blame(registry: Registry, jobs: Sequence[HeldJob], cause: Fault | None, *, is_repeatable: bool = False) -> Fault:
    """
    Decide whose fault it was that a run of these jobs failed.

    Args:
        cause: the outside cause of the error, if it has one.
        is_repeatable: the work that has failed may run again, even in a job that starts only once.
    """
    # After a failover even those jobs run again, as the manual promises. An unknown job has not started.
    is_repeatable |= cause in (Fault.FAILOVER, Fault.UNKNOWN_JOB)
    if cause is None or not all(_may_retry_for_free(registry, job, is_repeatable) for job in jobs):
        return fault_of(len(jobs))
    return cause


def _may_retry_for_free(registry: Registry, job: HeldJob, is_repeatable: bool) -> bool:
    starts_once = job.delivery.max_attempts == 1 or registry.handler_options(job.delivery.name).on_worker_lost == "fail"
    starts_once |= registry.is_task(job.delivery.name)  # its library has decided on the error already
    may_start_again = is_repeatable or not starts_once  # a handler may have effects outside its transaction
    return may_start_again and job.findings.free_retries < MAX_FREE_RETRIES


def use_attempt(
    registry: Registry, delivery: Delivery, failure: Failure, *, is_final: bool, delay: float | None = None
) -> Outcome:
    """
    The outcome of a failure that is the job's own fault: a retry, or a permanent failure.

    Args:
        delay: seconds until the next attempt, instead of the backoff.
    """
    text = one_line(failure.message if failure.reason is Reason.FAILED_BY_JOB else failure.last_error)
    if is_final or delivery.last_attempt:
        return Outcome(Status.FAILED, failure=failure, note=text, asked_delay=delay)
    pause = delay_after(registry.backoff(delivery.name), delivery.attempt) if delay is None else delay
    retry = Outcome(Status.RETRYING, pause, failure, f"again in {pause:.1f} s: {text}", asked_delay=delay)
    return fail_if_too_late(delivery, retry)


def retry_for_free(
    registry: Registry, jobs: Sequence[HeldJob], fault: Fault, why: str, *, delay: float | None = None
) -> list[Outcome]:
    """
    Free retries for jobs that are not known to be at fault. All get the same delay, or jitter would scatter a chunk.
    """
    if fault is Fault.QUEUE:
        note = f"again in {RETRY_DELAY:g} s, there was no transaction for it: {why}"
        return [Outcome(Status.RETRYING, RETRY_DELAY, note=note, excused_error=why)] * len(jobs)
    if delay is None and fault in (Fault.FAILOVER, Fault.LOST_RUN):
        delay = RETRY_DELAY if fault is Fault.FAILOVER else LOST_RUN_DELAY
    elif delay is None:
        count = max(job.findings.free_retries for job in jobs) + 1
        is_lacking = fault in (Fault.NO_CONNECTION, Fault.UNKNOWN_JOB)
        policy = RESOURCE_BACKOFF if is_lacking else registry.backoff(jobs[0].delivery.name)
        delay = delay_after(policy, count)
        if fault is Fault.CONFLICT:
            delay = min(delay, CONFLICT_BACKOFF(count))
    outcomes = []
    for job in jobs:
        pause = _before_deadline(job.delivery, delay, fault)
        note = f"again in {pause:.1f} s without using an attempt, after a {WAIT_REASONS[fault]}: {why}"
        outcomes.append(Outcome(Status.RETRYING, pause, note=note, excuse=fault, excused_error=why))
    return outcomes


def _before_deadline(delivery: Delivery, delay: float, fault: Fault) -> float:
    """
    Shorten a free retry's delay, so that a job does not miss its deadline through no fault of its own.
    """
    if delivery.expires is None or not delivery.expires_within(delay):
        return delay
    if fault is Fault.UNKNOWN_JOB:  # the same old worker would use up all free retries at once
        return max(delivery.expires - delivery.clock(), 0.0) / 2
    return 0.0


def count_free_retry(jobs: Sequence[HeldJob], outcome: Outcome) -> None:
    """
    If the outcome is a free retry, count it in each job's findings.
    """
    if outcome.excuse is not None:
        for job in jobs:
            job.learn(free_retries=job.findings.free_retries + 1)
            job.note(wait_reason=WAIT_REASONS[outcome.excuse])


def judge_undecrypted(job: HeldJob, error: MissingKey | TamperedValue) -> Outcome:
    """
    The outcome of a job whose arguments cannot be decrypted.

    A damaged payload fails it. A missing key releases it without limit, as no handler can cause that.
    """
    if isinstance(error, TamperedValue):
        return Outcome(Status.FAILED, failure=Failure.from_text(str(error), Reason.DAMAGED), note=str(error))
    job.learn(key_misses=job.findings.key_misses + 1)
    job.note(wait_reason=MISSING_KEY)
    delay = delay_after(RESOURCE_BACKOFF, job.findings.key_misses)
    delay = MIN_REFUSED_DELAY if job.delivery.expires_within(delay) else delay  # another worker may have the key
    log.error("job %d (%s) cannot run here, and is due again in %.1f s: %s", *job.label, delay, error, job=job.delivery)
    return Outcome(Status.RELEASED, delay, note=str(error))


def refuse(reason: str) -> Outcome:
    """
    The outcome that fails a message, which its broker rejected when it was sent alone.
    """
    failure = Failure.from_exception(Fail(reason), Reason.FAILED_BY_JOB)
    return Outcome(Status.FAILED, failure=failure, note=one_line(failure.message))


def wait_for_broker(delivery: Delivery, delay: float) -> Outcome:
    """
    The outcome that releases a message that its broker cannot take now. No handler can cause that, so there is no cap.
    """
    return fail_if_too_late(delivery, Outcome(Status.RELEASED, delay, note=f"due again in {duration_text(delay)}"))


def wait_or_fail(job: HeldJob, reason: str, *, waited: float, limit: float) -> Outcome:
    """
    Release a message whose broker gave an answer that may pass, such as "unknown topic". Fail it after `limit` seconds.

    Args:
        waited: seconds since the first such answer.
    """
    if waited >= limit:
        return refuse(reason)
    job.note(wait_reason="refusal of its broker")
    return wait_for_broker(job.delivery, min(max(waited, MIN_REFUSED_DELAY), OUTAGE_BACKOFF.cap, limit - waited))
