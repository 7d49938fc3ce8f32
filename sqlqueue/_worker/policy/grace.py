"""
When a worker does not take an expired lease for a sign of death.

If a worker could not reach the database, the others probably could not renew their leases either. So leases and holds
that have expired still count during an outage, and for a *grace* after it. If the guess is wrong, the jobs of a dead
worker come back later.
"""

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from sqlqueue._model.deliveries.grace import UNSEEN_OUTAGE

from . import leases

__all__ = ["OutageGrace"]

LONGEST_GRACE = 30.0  # seconds. Another worker may need 25 to replace a silent connection


class OutageGrace:
    """
    Computes the grace from one worker's database calls. Any thread may use it.

    A call that raises one of `errors` shows an outage, and so does one that takes longer than the interval of renewals.
    The grace begins when the next claim or renewal succeeds.
    """

    def __init__(self, lease: float, clock: Callable[[], float], errors: tuple[type[Exception], ...]) -> None:
        self._lease = lease
        self._clock = clock
        self._errors = errors
        self._slow_after = leases.interval(lease)
        self._calls: dict[object, float] = {}
        """When each unanswered call began."""
        self._outage_began = math.inf
        self._longest_outage = 0.0
        """The longest of the outages since the worker was last without a grace, in seconds."""
        self._ends = -math.inf
        self._start_ends = -math.inf
        """The end of the grace at the start. Infinite until the first claim is answered."""

    def seconds(self) -> int:
        """
        For how long after its end a lease or a hold still counts. Usually 0.

        Ask after the statement that has found it expired, which may have hung through a whole outage.
        """
        return max(self.seconds_for_outages(), UNSEEN_OUTAGE if self._clock() < self._start_ends else 0)

    def seconds_for_outages(self) -> int:
        """
        For how long an expired lease still counts because of outages seen, not because the worker has just started.

        The result covers the longest outage, not their sum. So repeated errors cannot hold a job back for ever.
        """
        now = self._clock()
        # `watching` writes in the opposite order, so there is no moment in which an outage shows nowhere.
        oldest_call = min(self._calls.copy().values(), default=now)
        began = min(self._outage_began, oldest_call if now - oldest_call > self._slow_after else math.inf)
        if began == math.inf and now >= self._ends:
            return 0
        outage = max(now - began, self._longest_outage, 0.0)
        # One length is for the grace itself. The other allows for an outage that was noticed late.
        return math.ceil(outage + 2 * self._length(outage))

    def assume_outage(self) -> None:
        """
        Begin a grace at the first claim. A worker that starts cannot know whether the database has only just returned.
        """
        self._start_ends = math.inf

    @contextmanager
    def watching(self, *, ends_outage: bool) -> Iterator[None]:
        """
        Wrap calls to the database.

        Args:
            ends_outage: the calls use the jobs table. Others may succeed while no worker can renew a lease.
        """
        call = object()
        began = self._clock()
        self._calls[call] = began
        try:
            yield
        except self._errors:
            self._note_outage(began)
            raise
        else:
            now = self._clock()
            if now - began > self._slow_after:
                self._note_outage(began)
            if ends_outage:
                self._note_answer(now)
        finally:
            del self._calls[call]

    def _note_outage(self, began: float) -> None:
        self._outage_began = min(self._outage_began, began)

    def _note_answer(self, now: float) -> None:
        if self._start_ends == math.inf:
            self._start_ends = now + self._length(outage=0.0)
        began = self._outage_began
        if began < math.inf:
            self._longest_outage = max(self._longest_outage, now - began)
            self._ends = max(self._ends, now + self._length(now - began))
            self._outage_began = math.inf
        elif now >= self._ends:
            self._longest_outage = 0.0

    def _length(self, outage: float) -> float:
        """
        The length of the grace. TCP doubles its pauses, so a long outage delays other workers' packets for longer.
        """
        return min(2 * max(self._lease, outage), LONGEST_GRACE)
