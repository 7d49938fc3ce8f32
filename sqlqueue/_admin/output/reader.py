"""
Reads output for all followers of a process, in one thread. On PostgreSQL a second one listens for notifications.
"""

import math
import threading
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

import sqlalchemy as sa

from sqlqueue._database import database_of, first_line, is_temporary
from sqlqueue._database.patches.pools import outside_the_pool
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._features.output.rows import Page, last_positions, read_pages
from sqlqueue._model.logs import log
from sqlqueue._model.runs.output import Group
from sqlqueue._model.threads import start_thread

__all__ = ["Answer", "OutputReader", "read_answers"]

# Seconds. The pause between polls grows while nothing happens.
MIN_PAUSE = 0.02
MAX_PAUSE = 0.25
OUTAGE_PAUSE = 0.5
IDLE_SECONDS = 2.0
LISTEN_PAUSE = 5.0
CLOSE_SECONDS = 1.0


class Answer(NamedTuple):
    groups: Sequence[Group] = ()
    has_ended: bool = False
    """The job had ended before these groups were read."""


@dataclass(eq=False, slots=True)
class _Request:
    page: Page
    deadline: float
    is_urgent: bool
    answer: Future[Answer] = field(default_factory=Future)


def read_answers(connection: sa.Connection, tables: Tables, pages: Collection[Page]) -> dict[Page, Answer]:
    # The jobs first: all output of one that has ended is stored.
    queued = last_positions(connection, tables, {id for id, _ in pages})
    groups = read_pages(connection, tables, [(id, after) for id, after in pages if queued.get(id, math.inf) > after])
    return {page: Answer(groups.get(page, ()), has_ended=page[0] not in queued) for page in pages}


class OutputReader:
    """
    Answers each request for a page as soon as there is one. A follower that is busy has no request, and costs nothing.
    """

    def __init__(self, database: QueueDatabase) -> None:
        self._database = database
        self._changed = threading.Condition()
        self._requests: list[_Request] = []
        self._announced: set[int] = set()
        self._is_woken = False
        self._thread: threading.Thread | None = None
        self._stop_listening = threading.Event()
        self._reading = threading.Lock()

    def ask(self, page: Page, deadline: float, *, at_once: bool) -> Future[Answer]:
        """
        Request a page. The answer is empty only if the job has ended, or the deadline has passed.

        Args:
            at_once: there may be such a page already, of which no notification will tell.
        """
        request = _Request(page, deadline, at_once)
        with self._changed:
            if self._thread is None or not self._thread.is_alive():  # it does not survive a fork
                self._reading = threading.Lock()
                self._thread = start_thread("sqlqueue-follow", self._serve)
            if at_once or not self._requests or page[0] in self._announced:
                self._is_woken = True
                self._changed.notify()
            self._requests.append(request)
        return request.answer

    def close(self) -> None:
        """
        Close the listening connection soon. Followers that remain go on with polls.
        """
        self._stop_listening.set()
        if self._reading.acquire(timeout=CLOSE_SECONDS):  # a pool does not close a connection that is in use
            self._reading.release()

    def _serve(self) -> None:
        stop = None
        poll_at = 0.0
        polled_at = 0.0
        least_pause = MIN_PAUSE
        active_at = time.monotonic()
        is_down = False
        while (taken := self._take(poll_at)) is not None:
            requests, announced = taken
            began = time.monotonic()
            is_poll = began >= poll_at
            polled = [request for request in requests if is_poll or request.is_urgent]
            heard = [request for request in requests if request.page[0] in announced and not request.is_urgent]
            try:
                self._database.require_output()
                if self._answer(heard, _read_announced) | self._answer(polled, read_answers):
                    active_at = began
                is_down = False
            except Exception as error:
                if not is_temporary(error):
                    _fail(requests, error)
                    continue
                if not is_down:
                    log.warning("followers wait for the database: %s", first_line(error))
                is_down = True
            for request in polled:
                request.is_urgent = False
                if began >= request.deadline:
                    _resolve(request, Answer())
            if is_down:
                time.sleep(OUTAGE_PAUSE)
            elif stop is None and any(not request.answer.done() for request in requests):
                stop = threading.Event()
                self._stop_listening = stop
                with suppress(RuntimeError):  # no thread can be started
                    start_thread("sqlqueue-follow-listener", self._listen, stop)
            now = time.monotonic()
            if is_poll:
                polled_at = now
                # Polls for very many followers leave most of the time to the application.
                least_pause = max(3 * (now - began), MIN_PAUSE)
            poll_at = polled_at + min(max((now - active_at) / 4, least_pause), MAX_PAUSE)
        if stop is not None:
            stop.set()

    def _take(self, poll_at: float) -> tuple[list[_Request], set[int]] | None:
        """
        Wait for the next poll or for news. Returns the open requests and the announced jobs, or None if idle.
        """
        with self._changed:
            self._requests = [request for request in self._requests if not request.answer.done()]
            if not self._changed.wait_for(lambda: self._requests, IDLE_SECONDS):
                self._thread = None
                return None
            self._changed.wait_for(lambda: self._is_woken, poll_at - time.monotonic())
            self._is_woken = False
            announced = self._announced
            self._announced = set()
            return self._requests[:], announced

    def _answer(self, requests: Sequence[_Request], read: Callable[..., dict[Page, Answer]]) -> bool:
        """
        Answer those of the requests for which there is news. Returns whether there was any.
        """
        tables = self._database.tables
        with self._reading:
            if not (pages := {request.page for request in requests if not request.answer.done()}):
                return False
            answers = self._database.read(lambda connection: read(connection, tables, pages), autocommit=True)
        news = {page: answer for page, answer in answers.items() if answer.groups or answer.has_ended}
        for request in requests:
            if request.page in news:
                _resolve(request, news[request.page])
        return bool(news)

    def _listen(self, stop: threading.Event) -> None:
        while not stop.is_set():
            with suppress(Exception), outside_the_pool():  # polls find the output too
                engine = self._database.engine
                database_of(engine.dialect).listen_for_output(engine, self._database.tables, self._hear, stop)
                return
            stop.wait(LISTEN_PAUSE)

    def _hear(self, job_ids: Collection[int]) -> None:
        with self._changed:
            self._announced.update(job_ids)
            if any(request.page[0] in self._announced for request in self._requests):
                self._is_woken = True
                self._changed.notify()


def _read_announced(connection: sa.Connection, tables: Tables, pages: Collection[Page]) -> dict[Page, Answer]:
    return {page: Answer(groups) for page, groups in read_pages(connection, tables, pages).items()}


def _resolve(request: _Request, answer: Answer) -> None:
    with suppress(InvalidStateError):  # it is answered, or its follower has left
        request.answer.set_result(answer)


def _fail(requests: Sequence[_Request], error: Exception) -> None:
    for request in requests:
        with suppress(InvalidStateError):
            request.answer.set_exception(error)
