"""
Plain handlers on the tutorial's queue, whose engine does not ping its connections.
"""

import time
from concurrent.futures import ThreadPoolExecutor

import sqlalchemy as sa
from ledger import PARTS, Entry, note, notes, reach_async, send, url, write, write_all
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import JobContext, Queue

engine = sa.create_engine(url())
queue = Queue(engine, session_factory=sessionmaker(engine, autoflush=False))
unknown_to_the_queue = scoped_session(sessionmaker(engine))


@queue.job
def own_scoped_session(order: int) -> None:
    write_all(unknown_to_the_queue, order)
    unknown_to_the_queue.commit()


@queue.job
async def own_scoped_session_async(order: int) -> None:
    for part in PARTS:
        unknown_to_the_queue.add(Entry(order_id=order, part=part))
        unknown_to_the_queue.flush()
        await reach_async(order, part)
    unknown_to_the_queue.commit()


@queue.job
def own_session(order: int) -> None:
    with queue.begin() as session:
        write_all(session, order)


@queue.job
def once(order: int) -> None:
    with queue.begin() as session:
        if queue.once(session, f"order:{order}"):
            write_all(session, order)


@queue.job
def transactional(session: Session, order: int) -> None:
    write_all(session, order)


@queue.job(retry_on=(ConnectionError,))
def transactional_core(connection: sa.Connection, order: int) -> None:
    write_all(connection, order)


@queue.job
def lost(context: JobContext, order: int) -> None:
    for part in PARTS:
        if context.lost:
            return
        send(order, part)


@queue.job
def lost_in_a_step(context: JobContext, order: int) -> None:
    context.step("crawl", lost, order)


@queue.job
def lost_in_a_pool(context: JobContext, order: int) -> None:
    def fetch(part):
        if not context.lost:
            send(order, part)

    with ThreadPoolExecutor(1) as pool:
        list(pool.map(fetch, PARTS))


@queue.job
def lost_in_the_pool_of_a_step(context: JobContext, order: int) -> None:
    context.step("crawl", lost_in_a_pool, order)


@queue.job
def stopping(context: JobContext, order: int) -> None:
    for part in PARTS:
        if context.stopping:
            return
        if (order, part) not in notes("sent"):
            send(order, part)


@queue.job
def stopping_in_a_step(context: JobContext, order: int) -> None:
    context.step("send", stopping, order)


@queue.job(max_attempts=3, timeout=3600)
def checkpoints(context: JobContext, session: Session, order: int) -> None:
    for part in PARTS[context.cursor or 0 :]:
        write(session, order, part)
        context.checkpoint(part)


@queue.job(max_attempts=3, timeout=3600)
def checkpoints_without_a_session(context: JobContext, order: int) -> None:
    for part in PARTS[context.cursor or 0 :]:
        send(order, part)
        context.checkpoint(part)


@queue.job
def lost_before_a_checkpoint(context: JobContext, order: int) -> None:
    if context.cursor is None:
        for part in PARTS:
            if context.lost:
                break
            send(order, part)
        while context.lost_because not in (None, "it was cancelled"):  # until the database is back
            time.sleep(0.05)
        context.checkpoint("sent")


@queue.job
def apologize(order: int) -> None:
    note("compensated", order)


@queue.job(max_attempts=1, on_worker_lost="fail")
def at_most_once(order: int) -> None:
    for part in PARTS:
        send(order, part)


@queue.job(max_attempts=1, on_worker_lost="fail")
def at_most_once_until_lost(context: JobContext, order: int) -> None:
    lost(context, order)


@queue.job(max_attempts=1, on_worker_lost="fail")
def at_most_once_until_stopping(context: JobContext, order: int) -> None:
    stopping(context, order)


@queue.job(max_attempts=1, on_worker_lost="fail")
def at_most_once_with_a_session(session: Session, order: int) -> None:
    write_all(session, order)


@queue.job(max_attempts=1, on_failure=apologize)
def on_failure(order: int) -> None:
    for part in PARTS:
        send(order, part)


@queue.chunked(size=200)
def chunks(orders: list[int]) -> None:
    for order in orders:
        for part in PARTS:
            send(order, part)


@queue.chunked(size=200)
def transactional_chunks(session: Session, orders: list[int]) -> None:
    for order in orders:
        write_all(session, order)
