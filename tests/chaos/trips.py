"""
The jobs with steps in a chaos run, and their workers. See README.md in this folder.

They have tables of their own, because the checks for other jobs know nothing of suspensions.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import anyio
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Fail, Fixed, JobContext, Queue, SignalTimeout, Worker
from tests.chaos.actors import CONCURRENCY, LONG_LEASE, POISONED, Role, worker_source
from tests.support.internals import Suspended, run_of, tables_of

PREFIX = "chaos_trip_"
LEASE = 4.0
"""A run halts when its lease is in doubt. With a shorter one, trips hardly advance on a busy machine."""
TRIES = 3
BACKOFF = 0.5
SHORT = 0.2
LONG = timedelta(days=3)
"""A lost wakeup leaves its job stuck, however slow the machine is."""
DEATHS = ("second try", "branch", "returned value", None, None)
"""Where trips kill their workers, in turn. A short run may have no other fault at these places."""
NEEDS_REPAIR = "the trip needs a repair"
FIRST_SEAT, REPAIRED_SEAT = "aisle", "window"
"""The argument of a trip, before and after its repair."""
LAYOVER = "layover"
"""The sleep that only the client ends."""

tables = tables_of(Queue(prefix=PREFIX))
metadata = sa.MetaData()
ledger = sa.Table(
    "chaos_trip_ledger",  # in the transaction of a step
    metadata,
    sa.Column("id", sa.String(32), primary_key=True),
    sa.Column("trip", sa.Integer(), nullable=False),
    sa.Column("entry", sa.String(200), nullable=False),
)
actions = sa.Table(
    "chaos_trip_actions",  # in the transaction of a client. Its keys refuse a second commit of an action or a position
    metadata,
    sa.Column("trip", sa.Integer(), primary_key=True),
    sa.Column("name", sa.String(20), primary_key=True),
    sa.Column("position", sa.Integer(), nullable=False),
    sa.UniqueConstraint("trip", "position"),
)


class Declined(Exception):
    """What a step raises by plan."""


def is_declined(trip: int) -> bool:
    """Whether all tries of its charge fail. Otherwise the last one succeeds."""
    return trip % 4 < 2


def mailbox_of(trip: int) -> str:
    return f"answers:{trip}"


def read_notes(folder: Path, trip: int) -> list[dict[str, Any]]:
    path = folder / f"{trip}.trip"
    lines = path.read_text().splitlines(keepends=True) if path.exists() else []
    return [json.loads(line) for line in lines if line.endswith("\n")]


def write(session: Session, trip: int, entry: str) -> None:
    session.execute(ledger.insert().values(id=uuid.uuid4().hex, trip=trip, entry=entry))


async def write_async(session: AsyncSession, trip: int, entry: str) -> None:
    await session.run_sync(write, trip, entry)


async def has_client_done(session: AsyncSession, trip: int, name: str) -> bool:
    return await session.scalar(actions.select().where(actions.c.trip == trip, actions.c.name == name)) is not None


async def review(session: AsyncSession, trip: int, seat: str) -> bool:
    await write_async(session, trip, f"review {seat}")
    return await has_client_done(session, trip, "repair")


async def board(session: AsyncSession, trip: int, seat: str) -> None:
    is_woken = await has_client_done(session, trip, "wake")
    await write_async(session, trip, f"board {seat}" if is_woken else "board too early")


class Booking:
    """
    One run of the first job of a trip.
    """

    def __init__(self, role: Role, context: JobContext, trip: int, seat: str) -> None:
        self._role = role
        self._context = context
        self._trip = trip
        self._seat = seat
        self._id = uuid.uuid4().hex

    async def run(self) -> None:
        with self._noting_run():
            await self._write(await self._pay())
            await self._reserve()
            try:
                await self._receive("silence", SHORT)
            except SignalTimeout:
                await self._write("reminder")
            await self._confirm()

    async def _pay(self) -> str:
        retrying = self._context.retrying(max_attempts=TRIES, backoff=Fixed(BACKOFF), retry_on=(Declined,))
        payment = None
        try:
            await retrying.step_async("charge", self._charge)
            payment = "paid"
        except Declined:
            payment = "declined"
        finally:
            await self._call("unlock" if payment else "early unlock")
        return payment

    async def _reserve(self) -> None:
        async def after_sleep() -> None:
            await self._context.sleep_async("pause", SHORT)
            self._die_once("branch")
            await self._write("car")

        async def after_value() -> None:
            await self._write(f"first {await self._receive('first', LONG)}")

        # The error of one call comes while the other is in flight.
        branches = [self._call("slow", 0.3), self._call("flaky", 0.05, failures=1)]
        branches += [self._write("flight"), self._write("hotel"), after_sleep(), after_value()]
        if self._trip % 3 == 0:
            await asyncio.gather(*branches)
        elif self._trip % 3 == 1:
            async with asyncio.TaskGroup() as group:
                for branch in branches:
                    group.create_task(branch)
        else:
            async with anyio.create_task_group() as group:
                for branch in branches:
                    group.start_soon(asyncio.wait_for, branch, None)

    async def _confirm(self) -> None:
        """Runs twice, as the client retries the job from its review."""
        is_repaired = await self._context.step_async("review", review, self._trip, self._seat)
        if is_repaired:  # meanwhile the later job empties the mailbox, and must not get the returned values
            await asyncio.gather(self._context.wait_for_async(f"go:{self._trip}", timeout=LONG), self._board())
        second = await self._receive("second", LONG)
        if is_repaired:
            self._die_once("returned value")
        third = await self._receive("third", LONG)
        await self._write(f"next {[second, third]}")
        if not is_repaired:
            raise Fail(NEEDS_REPAIR)

    async def _board(self) -> None:
        await self._context.sleep_async(LAYOVER, LONG)
        await self._context.step_async("board", board, self._trip, self._seat)

    async def _write(self, entry: str) -> None:
        await self._context.step_async(f"write {entry}", write_async, self._trip, entry)

    async def _receive(self, name: str, timeout: float | timedelta) -> str:
        return await self._context.receive_async(name, mailbox_of(self._trip), timeout=timeout)

    async def _call(self, name: str, seconds: float = 0, failures: int = 0) -> None:
        await self._context.step_async(name, self._act, name, seconds, failures)

    async def _charge(self) -> None:
        if self._count("raised", "charge"):
            self._die_once("second try")
        await self._act("charge", 0, 100 if is_declined(self._trip) else TRIES - 1)

    async def _act(self, name: str, seconds: float, failures: int) -> None:
        self._note("called", name)
        await asyncio.sleep(seconds)
        if self._count("raised", name) < failures:
            self._note("raised", name)
            raise Declined(name)

    def _die_once(self, place: str) -> None:
        if self._role.may_die and DEATHS[self._trip % len(DEATHS)] == place and not self._count("died", place):
            self._note("died", place)
            os._exit(POISONED)

    @contextmanager
    def _noting_run(self) -> Iterator[None]:
        """Only a run that has met no fault notes its end. All its calls have to be recorded by then."""
        run = run_of(self._context)
        self._note("started")
        try:
            yield
        except BaseException as error:
            is_planned = run.halted_by is None and isinstance(error, Exception)
            if (is_planned or type(run.halted_by) is Suspended) and not (run.held.lost or run.host.is_stopping):
                self._note("ended")
            raise
        self._note("ended")

    def _count(self, what: str, step: str) -> int:
        return sum((note["what"], note["step"]) == (what, step) for note in read_notes(Path(self._role.folder), self._trip))

    def _note(self, what: str, step: str | None = None) -> None:
        note = {"what": what, "step": step, "run": self._id, "at": time.time(), "worker": self._role.name}
        with Path(self._role.folder, f"{self._trip}.trip").open("ab", buffering=0) as file:
            file.write(json.dumps(note).encode().ljust(255) + b"\n")  # lines of one size cross no page, so no kill tears one


def follow_up(context: JobContext, trip: int) -> None:
    """The later job, which takes what is left in the mailbox."""
    values: list[str] = []
    try:
        while True:
            values.append(context.receive(f"value {len(values)}", mailbox_of(trip), timeout=SHORT))
    except SignalTimeout:
        context.step("write", write, trip, f"rest {values}")


def build_queue(source: Any, role: Role) -> tuple[Queue, dict[str, Any]]:
    async def book(context: JobContext, trip: int, seat: str = FIRST_SEAT) -> None:
        await Booking(role, context, trip, seat).run()

    queue = Queue(source, prefix=PREFIX, backoff=Fixed(0.1))
    handlers = {"book": book, "follow-up": follow_up}
    return queue, {name: queue.job(name=name, max_attempts=100)(handler) for name, handler in handlers.items()}


def create_tables(engine: sa.Engine) -> None:
    for known in (metadata, tables.metadata):
        known.drop_all(engine)
        known.create_all(engine)


def progress(connection: sa.Connection) -> int:
    """Leaves out repeated entries, which a broken queue might write for ever."""
    return len(connection.execute(sa.select(ledger.c.trip, ledger.c.entry).distinct()).all())


def work(role: Role) -> int:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    queue, _ = build_queue(worker_source(role), role)
    worker = Worker(queue, concurrency=CONCURRENCY, lease=LEASE if role.may_die else LONG_LEASE)
    worker.name = role.name
    return worker.run()
