"""
Claiming and settling by hand, for applications that run their own loop instead of a worker.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from sqlqueue._database import database_of
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._driver.claim import MAX_LEASE, MIN_LEASE
from sqlqueue._driver.renew import read_lease_end
from sqlqueue._lifecycle.transition import FollowUp
from sqlqueue._model.arguments.encryption import MissingKey, TamperedValue
from sqlqueue._model.deliveries.backoff import seconds
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.endings import LEAVING
from sqlqueue._model.deliveries.outcomes import DONE, Outcome, Status, fail_if_too_late
from sqlqueue._model.deliveries.report import NO_REPORT, RunReport
from sqlqueue._model.jobs.options import check_integer, check_queue_name
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.retry_or_fail import RESOURCE_BACKOFF, judge_undecrypted
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.telemetry.event_bus import Listeners
from sqlqueue._model.text.failure import NOT_RECORDED, Failure
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import LockTimeout, OptionError, StaleDelivery

from .consumer import Consumer, host_name
from .held_leases import renew_leases
from .requests import ClaimRequest
from .settlements import Settlement

__all__ = ["LOCKED_ROW_PAUSE", "Deliveries", "Queues", "check_lease", "check_queues", "check_weights"]

DEFAULT_LEASE = 60.0
MAX_CLAIMED = 1000
MAX_RELEASE_DELAY = 10 * 366 * 86_400
LOCKED_ROW_PAUSE = 0.05  # between the tries of a caller that waits for a renewal or a settlement
REPAIR_INTERVAL = 10.0
MAX_WEIGHT = 1000

type Queues = str | Sequence[str] | Mapping[str, int] | None


class Deliveries:
    """
    Claims jobs and settles them for a loop of the application's own.
    """

    def __init__(self, database: QueueDatabase, registry: Registry, listeners: Listeners) -> None:
        self._database = database
        self._registry = registry
        self._listeners = listeners
        self.reset()

    def reset(self, clock: Callable[[], float] = time.monotonic) -> None:
        """
        Replace the consumer, to forget its cached state when the database changes.
        """
        self._clock = clock
        self._repair_at = clock() + REPAIR_INTERVAL
        self.consumer = Consumer(self._database, self._registry, self._listeners, clock)

    def follow_up(self, work: FollowUp) -> bool:
        return self.consumer.repairs.follow_up(work)

    def claim(
        self,
        queues: Queues = None,
        *,
        limit: int = 1,
        lease: float | timedelta | None = None,
        wait: float | timedelta = 0,
    ) -> list[Delivery]:
        """
        Claim due jobs, and wait up to `wait` if there are none.
        """
        names = check_queues(queues)
        weights = check_weights(queues)
        check_integer(limit, "limit", most=MAX_CLAIMED)
        length = check_lease(lease)
        until = time.monotonic() + seconds(wait, "wait")
        pause = 0.01
        while True:
            never_rerun = self._registry.not_repeated()
            request = ClaimRequest(
                names, limit, length, host_name(), never_rerun=never_rerun, starting=True, weights=weights
            )
            claimed = self._claim(request)
            deliveries = [delivery for delivery in claimed if self._decrypt(delivery)]
            # Look behind jobs that cannot be decrypted, but only until the first of them are due again.
            if claimed and not deliveries and time.monotonic() < until + RESOURCE_BACKOFF.base:
                continue  # an empty list would say that no job is due
            left = until - time.monotonic()
            if deliveries or left <= 0:
                return deliveries
            time.sleep(min(pause, left))
            pause = min(pause * 2, database_of(self._database.engine.dialect).poll_max)

    def _claim(self, request: ClaimRequest) -> list[Delivery]:
        """
        Claim, and repair stalls as a worker would, because the application may run no worker.
        """
        if self._clock() > self._repair_at:
            self._repair_at = self._clock() + REPAIR_INTERVAL
            self.consumer.repairs.repair()
        deliveries = self.consumer.source.claim(request)
        if not deliveries and self.consumer.repairs.repair():
            return self.consumer.source.claim(request)
        return deliveries

    def _decrypt(self, delivery: Delivery) -> bool:
        """
        Decrypt the payload. If that fails, settle the job as a worker would, and return False.
        """
        try:
            plain = self._registry.keyring.decrypt(delivery.payload)
        except (MissingKey, TamperedValue) as error:
            held = HeldJob(delivery, delivery.claimed_at)
            outcome = judge_undecrypted(held, error)
            with suppress(StaleDelivery):
                self._settle("release", delivery, outcome, held.report)
            return False
        delivery.was_decrypted = plain is not delivery.payload
        delivery.payload = plain
        return True

    def complete(self, delivery: Delivery) -> None:
        """
        The job is done: delete it.
        """
        self._settle("complete", delivery, DONE)

    def release(
        self, delivery: Delivery, *, delay: float | timedelta = 0, error: BaseException | str | None = None
    ) -> None:
        """
        Put the job back, due in `delay` seconds.

        With an error this was an attempt, without one the attempt is given back.
        """
        failure = None if error is None else self._failure(delivery, error)
        status = Status.RELEASED if failure is None else Status.RETRYING
        outcome = Outcome(status, seconds(delay, "delay", maximum=MAX_RELEASE_DELAY), failure)
        report = NO_REPORT
        if delivery.batch is not None:
            report = RunReport(findings=delivery.findings._replace(has_started=True))
        self._settle("release", delivery, fail_if_too_late(delivery, outcome), report)

    def fail(self, delivery: Delivery, error: BaseException | str) -> None:
        """
        Move the job to the failed table.
        """
        self._settle("fail", delivery, Outcome(Status.FAILED, failure=self._failure(delivery, error)))

    def renew(self, delivery: Delivery, *, lease: float | timedelta | None = None) -> Delivery:
        """
        Extend the lease, and return a copy with the new `lease_until`.
        """
        length = check_lease(lease)
        until = self._clock() + length / 6
        while True:
            renewed, lost = renew_leases(self._database, [(delivery.id, delivery.token)], length)
            if renewed:
                end = self._database.query(read_lease_end, delivery.id, delivery.token)
                return replace(delivery, lease_until=end or delivery.lease_until)
            if lost:
                raise StaleDelivery("renew", delivery.id)
            if self._clock() > until:
                raise LockTimeout(f"job {delivery.id} could not be renewed: its row is locked by another transaction")
            time.sleep(LOCKED_ROW_PAUSE)

    def _settle(self, operation: str, delivery: Delivery, outcome: Outcome, report: RunReport = NO_REPORT) -> None:
        until = self._clock() + DEFAULT_LEASE / 6
        group = [Settlement(delivery, outcome, report)]
        replaceable = {delivery.id} if delivery.unique else set()
        stays = outcome.status not in LEAVING  # a release waits for no key, which the caller itself may have locked
        while True:
            results = self.consumer.writer.settle(group, worker=host_name(), is_last_try=stays, replaceable=replaceable)
            if results.settled:
                self.follow_up(FollowUp(results.batches))
                self._listeners.emit_outcome(delivery, host_name(), results.replaced.get(delivery.id, outcome))
                return
            if results.stale:
                self._listeners.emit_outcome(delivery, host_name(), outcome, lost=True)
                raise StaleDelivery(operation, delivery.id)
            if self._clock() > until:
                raise LockTimeout(
                    f"cannot {operation} job {delivery.id}: another transaction holds its row or its unique key"
                )
            time.sleep(LOCKED_ROW_PAUSE)

    def _failure(self, delivery: Delivery, error: BaseException | str) -> Failure:
        is_sensitive = self._registry.is_sensitive(delivery.name)
        if isinstance(error, BaseException):
            return Failure.from_exception(error, with_message=not is_sensitive)
        if not isinstance(error, str):
            raise OptionError(f"error must be an exception or a string, got {type_name(error)}")
        return Failure.from_text(NOT_RECORDED if is_sensitive else error)


def check_weights(queues: Queues) -> dict[str, int]:
    """
    Return the weights of the queues by name, if they have any.

    Raises:
        OptionError: a weight is not an integer from 1 to 1000.
    """
    weights = queues if isinstance(queues, Mapping) else {}
    return {
        name: check_integer(weight, f"queues: the weight of {name}", most=MAX_WEIGHT)
        for name, weight in weights.items()
    }


def check_queues(queues: Queues) -> tuple[str, ...]:
    """
    Return the names of the queues. An empty tuple stands for all queues.

    Raises:
        OptionError: the list is empty, or a name is invalid or appears twice.
    """
    if queues is None:
        return ()
    names = (queues,) if isinstance(queues, str) else tuple(queues)
    for name in names:
        check_queue_name(name)
    if not names:
        raise OptionError("queues must have at least one name")
    if len(set(names)) != len(names):
        duplicate = next(name for name in names if names.count(name) > 1)
        raise OptionError(f"queues must not name {duplicate} twice")
    return names


def check_lease(lease: float | timedelta | None) -> float:
    """
    Return the length of a lease in seconds.

    Raises:
        OptionError: not a duration from 1 second to a day.
    """
    return DEFAULT_LEASE if lease is None else seconds(lease, "lease", minimum=MIN_LEASE, maximum=MAX_LEASE)
