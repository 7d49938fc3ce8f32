"""
Books the permits of `JobContext.spend`: at once in a thread, and at the latest when a step or the run ends.

So a handler never waits for the database, and no rollback of its own undoes the booking.
"""

import threading
import time
from collections import Counter
from contextlib import suppress
from functools import partial
from weakref import WeakKeyDictionary, proxy

from sqlqueue._database import DATABASE_ERRORS, first_line, is_temporary
from sqlqueue._features.waiting.throttles.permits import book_permits
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.logs import log
from sqlqueue._model.retry_or_fail import RETRY_DELAY
from sqlqueue._model.runs.handler_run import HandlerRun, Host
from sqlqueue._model.telemetry.tracing import untraced
from sqlqueue._model.threads import start_thread
from sqlqueue.middleware._asking import PermitDesk

__all__ = ["book_spent", "bookkeeper_of", "finish_spending"]


class Bookkeeper:
    """
    Adds up what the jobs of a worker or a child process have spent, until it is booked.
    """

    def __init__(self, host: Host) -> None:
        self._host: Host = proxy(host)
        self._unbooked: Counter[Throttle] = Counter()
        self._adding = threading.Lock()
        self._booking = threading.Lock()
        self._has_thread = False

    def add(self, throttle: Throttle, permits: int) -> None:
        with self._adding:
            self._unbooked[throttle] += permits
            PermitDesk.spends += 1
            if not self._has_thread and self._host.worker is not None:  # a test's connection is not for other threads
                with suppress(RuntimeError):  # no thread can be started
                    start_thread("sqlqueue-spend", self._serve)
                    self._has_thread = True

    def book(self) -> None:
        """
        Book all that was spent so far. After an error it is booked later, and twice if only the answer was lost.
        """
        host = self._host
        assert host.store is not None
        with self._booking:
            with self._adding:
                spent = dict(self._unbooked)
            if spent:
                host.store.write(partial(book_permits, spent=spent, worker=host.worker, watch=host.watch))
            with self._adding:
                PermitDesk.spends += 1  # a stock may have been taken meanwhile
                self._unbooked.subtract(spent)
                self._unbooked = Counter({throttle: left for throttle, left in self._unbooked.items() if left})

    def _serve(self) -> None:
        with untraced(), suppress(ReferenceError):  # the worker is gone
            while True:
                with self._adding:
                    self._has_thread = bool(self._unbooked)
                    if not self._has_thread:
                        return
                try:
                    self.book()
                except Exception as error:
                    if self._host.is_stopping or not is_temporary(error):
                        self._has_thread = False  # the end of the run tries again, and reports it
                        return
                    time.sleep(RETRY_DELAY)


def book_spent(run: HandlerRun) -> None:
    """
    Book what a run has spent so far. The write that follows reports an outage.
    """
    if run.has_spent:
        with suppress(*DATABASE_ERRORS):
            run.shielded(bookkeeper_of(run.host).book)()


def finish_spending(run: HandlerRun) -> None:
    """
    Book what an ended run has spent, before its slot goes to another job. That never changes its outcome.
    """
    try:
        bookkeeper_of(run.host).book()
    except Exception as error:
        text = "job %d (%s): the permits that it has spent are not booked yet: %s"
        log.warning(text, *run.held.label, first_line(error), job=run.delivery)


_bookkeepers: WeakKeyDictionary[Host, Bookkeeper] = WeakKeyDictionary()


def bookkeeper_of(host: Host) -> Bookkeeper:
    return _bookkeepers.get(host) or _bookkeepers.setdefault(host, Bookkeeper(host))
