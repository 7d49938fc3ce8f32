"""
Plain handlers that use the queue's `current_session`.
"""

import time

import sqlalchemy as sa
from ledger import PARTS, Entry, note, notes, url, write, write_all
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import Queue

engine = sa.create_engine(url())
db = scoped_session(sessionmaker(engine))
queue = Queue(engine, current_session=db)


@queue.job
def scoped(order: int) -> None:
    write_all(db, order)
    db.commit()


@queue.job
def last_part(session: Session, order: int) -> None:
    write(session, order, PARTS[-1])


@queue.job
def enqueue(order: int) -> None:
    last_part.enqueue(order)
    for part in PARTS[:-1]:
        write(db, order, part)
    db.commit()


@queue.job(isolated=True)
def isolated(order: int) -> None:
    scoped(order)


@queue.job(timeout=600)
def timeout(order: int) -> None:
    """The first order runs into a timeout, with an uncommitted write."""
    if order == 1:
        hang.enqueue_now(order)
    else:
        scoped(order)


@queue.job(timeout=1)
def hang(order: int) -> None:
    if not notes("hung"):
        db.add(Entry(order_id=order, part=1))
        note("hung", order)
        while True:
            time.sleep(0.01)
    scoped(order)


@queue.chunked(size=200)
def scoped_chunks(orders: list[int]) -> None:
    for order in orders:
        write_all(db, order)
    db.commit()


def database_task(context):
    try:
        yield
        db.commit()
    finally:
        db.remove()


@queue.job(middleware=[database_task])
def base_class(order: int) -> None:
    last_part.enqueue(order)
    for part in PARTS[:-1]:
        write(db, order, part)
