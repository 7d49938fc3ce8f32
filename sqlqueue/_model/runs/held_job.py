"""
A claimed job and the state of its lease.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.findings import Findings
from sqlqueue._model.deliveries.outcomes import Outcome
from sqlqueue._model.deliveries.report import NO_REPORT, RunReport
from sqlqueue._model.logs import log

__all__ = ["CANCELLED", "HeldJob", "Progress"]

CANCELLED = "it was cancelled"


@dataclass(frozen=True, slots=True)
class Progress:
    """
    How far a running job is, as its handler has said.
    """

    done: float
    total: float | None = None
    note: str = ""

    @property
    def percent(self) -> int | None:
        """
        None if the total is not known.
        """
        return int(100 * self.done / self.total) if self.total else None


@dataclass(slots=True, eq=False)
class HeldJob:
    """
    A job that this process holds, from its claim until its outcome is written. Times are by the clock of its delivery.

    It is waiting until it has `started`, running until it has an `outcome`, and then ended. While waiting or running it
    can be `lost`.
    """

    delivery: Delivery
    """Replaced by a copy when the run changes the row."""
    confirmed: float
    """When the lease was last known to be ours. It lasts `delivery.lease_seconds` from then on."""

    # Written by the slot.
    started: float | None = None
    took: float = 0.0
    outcome: Outcome | None = None

    # Written by the settlement.
    is_unwritten: bool = False
    """Its outcome came too late, or the database refused it."""

    # Written by renewal and steering.
    lost: bool = False
    """Another worker may have it by now."""
    lost_because: str | None = None
    is_withdrawn: bool = False
    """Its queue was paused or its batch has stopped since the claim. A handler that is already running continues."""
    written_progress: Progress | None = None
    """The last persisted progress."""
    is_start_written: bool = False
    is_recalled: bool = False
    is_left_behind: bool = False
    """Its worker has stopped without waiting for the handler."""

    # Written by the handler's run.
    report: RunReport = NO_REPORT
    has_begun: bool = False
    """
    Its handler has been called. A job that has `started` may still wait for middleware, the event loop or a connection.
    """
    progress: Progress | None = None
    has_slot: bool = False
    """It holds a slot of a concurrency limit, as long as its lease has never ended."""
    has_lock: Callable[[], bool] = lambda: False
    """
    Whether the handler's own transaction has locked the job's row.

    Then nobody else can take it, whatever the lease says.
    """
    is_committing: bool = False
    """The transaction that completes it has reached its COMMIT."""
    interrupt: Callable[[], object] = lambda: None
    """Cancels an async handler, or kills an isolated one."""

    @property
    def lease(self) -> tuple[int, str]:
        return self.delivery.id, self.delivery.token

    @property
    def label(self) -> tuple[int, str]:
        """
        Id and name, for the log.
        """
        return self.delivery.id, self.delivery.name

    @property
    def lease_left(self) -> float:
        """
        Seconds until the lease ends, as far as we know without asking the database.
        """
        return self.confirmed + self.delivery.lease_seconds - self.delivery.clock()

    @property
    def may_start(self) -> bool:
        """
        Whether the claim still stands. The job may have waited since, or the process may have been frozen.

        A job past its deadline is only returned. The next claim fails it, by the database's clock.
        """
        delivery = self.delivery
        has_expired = delivery.expires is not None and delivery.expires_within(0)
        if self.lost or self.is_withdrawn or has_expired:
            return False
        return delivery.clock() <= self.confirmed + delivery.lease_seconds

    @property
    def findings(self) -> Findings:
        return self.report.findings or self.delivery.findings

    def note(self, **changes: Any) -> None:
        """
        Set fields of the job's `RunReport`.
        """
        report = self.report._replace(**changes)
        self.report = report
        if report.attempt or report.freed_key or report.limits or report.ctid or report.is_replaced:
            self.delivery = report.applied_to(self.delivery)

    def learn(self, **findings: Any) -> None:
        self.note(findings=self.findings._replace(**findings))

    def begin(self) -> bool:
        """
        Record that the handler is about to be called. Returns False if the job was recalled, and must not run.
        """
        self.has_begun = True
        return not self.is_recalled

    def recall(self) -> bool:
        """
        Prevent the handler's call. False if too late. This and `begin` write before reading, so at most one succeeds.
        """
        self.is_recalled = True
        return not self.has_begun

    def confirm(self, asked: float) -> None:
        """
        Record a successful renewal of the lease, sent at the time `asked`.
        """
        stays_lost = self.has_slot or self.delivery.lead is not None  # its row alone does not keep other jobs out
        if stays_lost and asked > self.confirmed + self.delivery.lease_seconds:
            taken = "slot of a limit" if self.has_slot else "turn"
            self.mark_lost(f"its lease had ended, and another job may have taken its {taken}")
        self.confirmed = asked
        if self.lost and self.outcome is None and not stays_lost and self.lost_because != CANCELLED:
            self.lost = False
            self.lost_because = None
            log.warning("job %d (%s) is still ours, and goes on: its lease is renewed", *self.label, job=self.delivery)

    def mark_lost(self, why: str) -> None:
        """
        Mark the lease as lost: another worker may have the job.
        """
        if self.outcome is None and not self.lost:
            self.lost = True
            self.lost_because = why
            log.warning("job %d (%s) may run elsewhere now: %s", *self.label, why, job=self.delivery)

    def leave_behind(self) -> None:
        self.is_left_behind = True
        self.mark_lost("its worker has stopped")

    def cancel(self) -> None:
        """
        Tell the handler that the job was cancelled. It is in the failed table already.
        """
        if self.outcome is None and self.lost_because != CANCELLED:
            self.lost = True
            self.lost_because = CANCELLED
            log.warning("job %d (%s) is cancelled", *self.label, job=self.delivery)
            self.interrupt()
