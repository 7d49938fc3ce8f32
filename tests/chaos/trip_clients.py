"""
The process that books trips, posts to their mailboxes, retries their jobs from a step, and ends their sleeps.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session

from sqlqueue import LockTimeout
from tests.chaos.actors import Role, build_engine
from tests.chaos.trips import LAYOVER, NEEDS_REPAIR, REPAIRED_SEAT, actions, build_queue, ledger, mailbox_of, tables

CLIENTS = 4
"""Each finishes at least one trip. That covers each variant, however slow the machine is."""
CALM = "calm"
"""Once this file exists, clients begin no further trip."""
POLL = 0.3


class Clients:
    def __init__(self, role: Role) -> None:
        self._role = role
        self._engine = build_engine(role.url)
        self._queue, self._jobs = build_queue(self._engine, role)

    def book_until_calm(self, first: int) -> None:
        for trip in count(first, CLIENTS):
            self._book(trip)
            if Path(self._role.folder, CALM).exists():
                return

    def _book(self, trip: int) -> None:
        is_early = trip % 3 == 0
        if is_early:
            self._post(trip, "value 0")
        self._push(trip, "book")
        if not is_early:
            self._await_entry(trip, "car")
            self._post(trip, "value 0")
        self._await_entry(trip, "reminder")
        with ThreadPoolExecutor(2) as senders:
            list(senders.map(lambda number: self._post(trip, f"value {number}"), range(1, 5)))
        self._repair(trip)
        self._push(trip, "follow-up")
        self._await_entry(trip, "rest")
        self._wake(trip)
        self._commit(trip, "go", lambda session: self._queue.signal(session, f"go:{trip}"))
        _until(lambda: not self._read(_jobs_of(tables.jobs, trip)))

    def _push(self, trip: int, name: str) -> None:
        self._commit(trip, name, lambda session: self._jobs[name].push(session, trip))

    def _post(self, trip: int, value: str) -> None:
        dice = random.Random(f"{self._role.seed}/{trip}/{value}")
        longest = 0.03 if self._engine.dialect.name == "sqlite" else 0.6

        def post(session: Session, value: str = value) -> None:
            self._queue.post(session, mailbox_of(trip), value)
            time.sleep(dice.choice((0, longest)) * dice.random())  # the other sender must not overtake it meanwhile

        if dice.random() < 0.3:
            with suppress(DBAPIError, LockTimeout), Session(self._engine) as session:
                post(session, "rolled back")
                session.rollback()
        self._commit(trip, value, post)

    def _repair(self, trip: int) -> None:
        failed = _jobs_of(tables.failed, trip).where(tables.failed.c.error_message == NEEDS_REPAIR)

        def retry() -> bool:
            ids = self._read(failed)
            return not ids or bool(self._queue.failed.retry(id=ids[0], from_step="review", arguments={"seat": REPAIRED_SEAT}))

        _until(lambda: self._read(failed))
        self._commit(trip, "repair", lambda session: None)
        _until(retry)

    def _wake(self, trip: int) -> None:
        """Once `run_now` has returned True it is not called again, so a lost wakeup leaves the job stuck."""
        steps = tables.steps.c
        layover = sa.select(steps.job_id).where(steps.job_id.in_(_jobs_of(tables.jobs, trip)), steps.name == LAYOVER)

        def wake() -> bool:
            is_over = self._read(layover.where(steps.state == "done"))  # after a call whose answer was lost
            return bool(is_over) or any(self._queue.run_now(id, skip_wait=True) for id in self._read(layover))

        _until(lambda: self._read(layover))
        self._commit(trip, "wake", lambda session: None)
        _until(wake)
        self._await_entry(trip, "board")  # before the signal, which would wake the job too

    def _commit(self, trip: int, name: str, action: Callable[[Session], object]) -> None:
        """Exactly once, also if a COMMIT gets no answer. An action gets its position only after all earlier ones have committed."""
        done = sa.select(actions.c.name).where(actions.c.trip == trip)

        def commit() -> bool:
            if name not in self._read(done):
                with Session(self._engine) as session, session.begin():
                    action(session)
                    position = len(session.scalars(done).all())
                    session.execute(actions.insert().values(trip=trip, name=name, position=position))
            return True

        _until(commit)

    def _await_entry(self, trip: int, start: str) -> None:
        _until(lambda: self._read(ledger.select().where(ledger.c.trip == trip, ledger.c.entry.startswith(start))))

    def _read(self, query: sa.Select) -> list:
        with self._engine.connect() as connection:
            return list(connection.scalars(query))


def _jobs_of(table: sa.Table, trip: int) -> sa.Select:
    return sa.select(table.c.id).where(sa.or_(*(table.c.payload.contains(f'"trip":{trip}{end}') for end in ",}")))


def _until(condition: Callable[[], object]) -> None:
    """The harness ends a client that waits for too long."""
    while True:
        try:
            if condition():
                return
        except (DBAPIError, LockTimeout) as error:
            print(repr(error), flush=True)
        time.sleep(POLL)


def book_trips(role: Role) -> int:
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(Clients(role).book_until_calm, range(CLIENTS)))
    return 0
