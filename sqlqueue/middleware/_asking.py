"""
Asks the database for the permits of a rate limit, with few transactions.
"""

import math
import threading
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import ClassVar, NamedTuple
from weakref import WeakKeyDictionary

from sqlqueue._features.waiting.throttles.permits import NO_RESTOCK, Restock, take_permits
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.runs.handler_run import Host, Store

__all__ = ["Answer", "PermitDesk"]

MAX_REMEMBERED = 0.1  # seconds for which a refusal answers other jobs
STOCK_SECONDS = 0.2  # for which a permit that was taken ahead may be handed out
STOCK_GROWTH = 16
MAX_GAP = 1.0  # seconds between the requests for a key, up to which its stock grows
MAX_STOCK = 500
MAX_STOCKS = 1000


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
    """Without the job's costs, so that jobs can ask together."""
    throttles: frozenset[Throttle]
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


class _Stock(NamedTuple):
    """
    The permits that a request has taken for jobs that are yet to come.
    """

    answers: deque[Answer]
    granted: int
    """With those of the jobs that asked."""
    asked: float
    moment: datetime
    spends: int


class PermitDesk:
    """
    Combines requests for permits: one thread at a time queries for all that want the same ones.

    Each job of a new backlog is refused once. A refusal is cached briefly for jobs behind the refused one. While jobs
    come quickly and the bucket has plenty, a query also takes a stock for the next ones.
    """

    spends: ClassVar[int] = 0
    """Grows when a job of this process spends permits. That ends all stocks, as it may have left a debt."""

    def __init__(self) -> None:
        self._locks: WeakKeyDictionary[Store, threading.Lock] = WeakKeyDictionary()
        """One for each database, so that a shard that does not answer holds up no other."""
        self._waiting: list[_Ticket] = []
        self._refusal = _Refusal(question=None, position=(0, 0), until=-math.inf, answer=None)
        self._stocks: dict[tuple[Store, str | None, frozenset[Throttle]], _Stock] = {}

    def take_from_stock(self, store: Store, host: Host, throttles: frozenset[Throttle]) -> Answer | None:
        stock = self._stocks.get((store, host.worker, throttles))
        if stock is not None and stock.spends == PermitDesk.spends and time.monotonic() < stock.asked + STOCK_SECONDS:
            with suppress(IndexError):
                return stock.answers.popleft()
        return None

    def ask(self, store: Store, host: Host, throttles: frozenset[Throttle], job: Delivery) -> Answer | None:
        """
        Request a job's permits. Returns None if another thread's query for them failed, which that thread logs.
        """
        question = _Question(store, host.worker, frozenset(throttle.settings for throttle in throttles))
        ticket = _Ticket(question, throttles, job)
        refusal = self._refusal
        is_behind = refusal.question == ticket.question and refusal.position < ticket.position
        if is_behind and job.woken_for is None and time.monotonic() < refusal.until and refusal.answer is not None:
            refused_by = next(own for own in throttles if own.key == getattr(refusal.answer.refused_by, "key", None))
            return Answer(refusal.answer.at, refused_by)
        self._waiting.append(ticket)
        with self._locks.setdefault(store, threading.Lock()):
            if ticket in self._waiting:  # no other thread has asked for this one
                if (answer := self.take_from_stock(store, host, throttles)) is not None:
                    self._waiting.remove(ticket)
                    return answer
                self._ask_for_all(ticket.question, host)
        return ticket.answer

    def _ask_for_all(self, question: _Question, host: Host) -> None:
        group = [ticket for ticket in list(self._waiting) if ticket.question == question]
        for ticket in group:
            self._waiting.remove(ticket)
        group.sort(key=lambda ticket: ticket.position)
        place = question.store, question.worker, group[-1].throttles
        spends = PermitDesk.spends
        asked = time.monotonic()
        take = partial(
            take_permits,
            throttles=group[-1].throttles,
            jobs=[ticket.job for ticket in group],
            with_costs=[ticket.throttles for ticket in group],
            worker=host.worker,
            watch=host.watch,
            declares=host.declares,
            restock=_restock(self._stocks.pop(place, None), asked),
        )
        permits = question.store.write(take)
        answered = time.monotonic()
        for ticket, permit in zip(group, permits, strict=False):
            ticket.answer = Answer(answered + permit.wait, permit.refused_by)
            # Not in the testing kit, whose clock may jump at any time.
            if permit.refused_by is not None and host.worker is not None:
                until = asked + min(permit.retry_after, MAX_REMEMBERED)
                self._refusal = _Refusal(question, ticket.position, until, ticket.answer)
        if host.worker is not None and permits[-1].refused_by is None:
            if len(self._stocks) >= MAX_STOCKS:
                self._stocks = {}
            answers = deque(Answer(answered + permit.wait) for permit in permits[len(group) :])
            moment = permits[0].at - timedelta(seconds=permits[0].wait)
            self._stocks[place] = _Stock(answers, len(permits), asked, moment, spends)


def _restock(old: _Stock | None, now: float) -> Restock:
    """
    Return what is left of a stock, and want twice as many permits as its pace would use.

    A stock that has run out grows whatever the pace. With many keys, it is their queries that slow the jobs down.
    """
    if old is None:
        return NO_RESTOCK
    unused = 0
    with suppress(IndexError):  # another thread may still be taking one
        while old.answers.pop():
            unused += 1
    used = old.granted - unused
    age = now - old.asked
    growth = STOCK_GROWTH if not unused and age < MAX_GAP else 2 * STOCK_SECONDS / max(age, STOCK_SECONDS)
    return Restock(min(int(used * growth), MAX_STOCK), unused, old.moment)
