"""
Asks the database for the permits of a rate limit, with few transactions.
"""

import math
import threading
import time
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple
from weakref import WeakKeyDictionary

from sqlqueue._features.waiting.throttles.permits import take_permits
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.runs.handler_run import Host, Store

__all__ = ["Answer", "PermitDesk"]

MAX_REMEMBERED = 0.1  # seconds for which a refusal answers other jobs


class Answer(NamedTuple):
    at: float
    """When the job may start, or could have started at the earliest. By the monotonic clock."""
    refused_by: Throttle | None = None


class _Question(NamedTuple):
    store: Store
    worker: str | None
    throttles: frozenset[Throttle]


@dataclass(slots=True, eq=False)
class _Ticket:
    """
    One thread's request for a permit.
    """

    question: _Question
    job: Delivery
    answer: Answer | None = None

    @property
    def position(self) -> tuple[int, int]:
        return -self.job.priority, self.job.id


class _Refusal(NamedTuple):
    question: _Question | None
    position: tuple[int, int]
    until: float
    answer: Answer | None


class PermitDesk:
    """
    Combines requests for permits: one thread at a time queries for all that want the same ones.

    Each job of a new backlog is refused once. A refusal is cached briefly for jobs behind the refused one.
    """

    def __init__(self) -> None:
        self._locks: WeakKeyDictionary[Store, threading.Lock] = WeakKeyDictionary()
        """One for each database, so that a shard that does not answer holds up no other."""
        self._waiting: list[_Ticket] = []
        self._refusal = _Refusal(question=None, position=(0, 0), until=-math.inf, answer=None)

    def ask(self, store: Store, host: Host, throttles: frozenset[Throttle], job: Delivery) -> Answer | None:
        """
        Request a job's permits. Returns None if another thread's query for them failed, which that thread logs.
        """
        ticket = _Ticket(_Question(store, host.worker, throttles), job)
        refusal = self._refusal
        is_behind = refusal.question == ticket.question and refusal.position < ticket.position
        if is_behind and job.woken_for is None and time.monotonic() < refusal.until:
            return refusal.answer
        self._waiting.append(ticket)
        with self._locks.setdefault(store, threading.Lock()):
            if ticket in self._waiting:  # no other thread has asked for this one
                self._ask_for_all(ticket.question, host)
        return ticket.answer

    def _ask_for_all(self, question: _Question, host: Host) -> None:
        group = [ticket for ticket in list(self._waiting) if ticket.question == question]
        for ticket in group:
            self._waiting.remove(ticket)
        group.sort(key=lambda ticket: ticket.position)
        jobs = [ticket.job for ticket in group]
        asked = time.monotonic()
        take = partial(take_permits, throttles=question.throttles, jobs=jobs, worker=host.worker, watch=host.watch)
        permits = question.store.write(take)
        answered = time.monotonic()
        for ticket, permit in zip(group, permits, strict=True):
            ticket.answer = Answer(answered + permit.wait, permit.refused_by)
            # Not in the testing kit, whose clock may jump at any time.
            if permit.refused_by is not None and host.worker is not None:
                until = asked + min(permit.retry_after, MAX_REMEMBERED)
                self._refusal = _Refusal(question, ticket.position, until, ticket.answer)
