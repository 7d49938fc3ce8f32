"""
Handlers with steps.
"""

from contextlib import suppress

import sqlalchemy as sa
from ledger import PARTS, Entry, note, reach, send, url, write
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import Session

from sqlqueue import Exponential, Fail, JobContext, JobNotFinished, Queue

queue = Queue(sa.create_engine(url()))


@queue.job
def steps(context: JobContext, order: int) -> None:
    for part in PARTS:
        context.step(f"send {part}", send, order, part)


@queue.job
def steps_with_sessions(context: JobContext, order: int) -> None:
    for part in PARTS:
        context.step(f"write {part}", write, order, part)


@queue.job
def streamed(context: JobContext, order: int) -> None:
    def ask() -> None:
        for part in PARTS:
            context.emit(part)
            reach(order, part)

    def enter_what_a_client_shows(session: Session) -> None:
        parts = []
        with suppress(JobNotFinished):
            for item in queue.follow(context.id, session=session):
                parts = [] if item.kind == "restart" else [*parts, item.value]
        session.add_all(Entry(order_id=order, part=part) for part in parts)

    context.step("ask", ask)
    context.step("enter", enter_what_a_client_shows)


def book(session: Session, order: int, part: int) -> int:
    write(session, order, part)
    return session.scalar(sa.select(sa.func.count()).select_from(Entry))


@queue.job
def saga(context: JobContext, order: int) -> None:
    retrying = context.retrying(max_attempts=5, backoff=Exponential(), retry_on=(ConnectionError,))
    booked = []
    try:
        for part in PARTS:
            retrying.step(f"book {part}", book, order, part)
            booked.append(part)
    except Exception:
        for part in reversed(booked):
            retrying.step(f"cancel {part}", note, "compensated", order, part)
        raise


@queue.job(max_attempts=1)
def saga_with_one_attempt(context: JobContext, order: int) -> None:
    saga(context, order)


def register_twice(session: Session) -> None:
    for _ in range(2):
        session.execute(sa.insert(Entry).values(id=-1, order_id=0, part=0))


@queue.job
def caught_error(context: JobContext, order: int) -> None:
    try:
        context.step("register", register_twice)
    except IntegrityError as error:
        if error.orig is None or not error.orig.args:
            raise Fail("the driver's error is missing") from error
    context.sleep("pause", 0.1)
    steps_with_sessions(context, order)


@queue.job
def child(session: Session, order: int, part: int) -> None:
    write(session, order, part)


@queue.job
def children(context: JobContext, order: int) -> None:
    context.join("parts", [child.bind(order, part) for part in PARTS])
