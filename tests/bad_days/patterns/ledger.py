"""
The effects of the patterns, and the point at which a bad day strikes. It knows nothing of the queue.

Each job serves one order, and has four parts. A part is a row in `entries`, or a line in a file for what would be an email or a payment.
"""

import asyncio
import os
import time
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

PARTS = (1, 2, 3, 4)
HALFWAY = 2
POLL = 0.01


class Base(DeclarativeBase):
    pass


class Entry(Base):
    __tablename__ = "entries"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int]
    part: Mapped[int]


def url():
    return os.environ["SYNC_DATABASE_URL"]


def async_url():
    return os.environ["ASYNC_DATABASE_URL"]


def note(kind, order, part=0):
    with Path("ledger.txt").open("a") as file:  # one short append, which no signal can cut in two
        file.write(f"{kind} {order} {part}\n")


def notes(kind, folder=Path()):
    """The orders and parts of all lines of a kind."""
    lines = map(str.split, (folder / "ledger.txt").read_text().splitlines())
    return [(int(order), int(part)) for found, order, part in lines if found == kind]


# --- the strike. The test creates the file `hold-7` to stop order 7 halfway, and `fail-7` to let it raise there once


def is_held(order):
    return Path(f"hold-{order}").exists()


def _arrives(order, part):
    if part != HALFWAY or not is_held(order):
        return False
    note("halfway", order)
    return True


def pause(order, part):
    if _arrives(order, part):
        while is_held(order):
            time.sleep(POLL)


async def pause_async(order, part):
    if _arrives(order, part):
        await until_released(order)


async def until_released(order):
    while is_held(order):
        await asyncio.sleep(POLL)


def fail_if_asked(order, part):
    if part == HALFWAY and (request := Path(f"fail-{order}")).exists():
        request.unlink()
        raise ConnectionError("the provider does not answer")


def reach(order, part):
    pause(order, part)
    fail_if_asked(order, part)


async def reach_async(order, part):
    await pause_async(order, part)
    fail_if_asked(order, part)


# --- effects


def send(order: int, part: int) -> None:
    note("sent", order, part)
    reach(order, part)


async def send_async(order: int, part: int) -> None:
    note("sent", order, part)
    await reach_async(order, part)


def write(session: Session, order: int, part: int) -> None:
    if isinstance(session, sa.Connection):
        session.execute(sa.insert(Entry).values(order_id=order, part=part))
    else:
        session.add(Entry(order_id=order, part=part))
        session.flush()
    reach(order, part)


def write_all(session, order):
    for part in PARTS:
        write(session, order, part)


async def write_async(session, order, part):
    session.add(Entry(order_id=order, part=part))
    await session.flush()
    await reach_async(order, part)
