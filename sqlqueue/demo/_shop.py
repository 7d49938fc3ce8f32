"""
The shop behind `sqlqueue demo --web`: real jobs on a real worker, with simulated customers and partners.
"""

import itertools
import logging
import random
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from typing import Annotated

from sqlalchemy import create_engine
from sqlalchemy.orm import Session

from sqlqueue._model.arguments.serialization import Sensitive
from sqlqueue._model.deliveries.backoff import Fixed
from sqlqueue._model.jobs.workflows import batch, chain
from sqlqueue._model.runs.context import JobContext
from sqlqueue._queue import Queue
from sqlqueue._worker import Worker

__all__ = ["open_shop"]

FIRST_ORDER = 4700
OPENING_ORDERS = 30
ORDERS_PER_IMPORT = 100
SECONDS_PER_ORDER = 0.7

queue: Queue = Queue(keep=timedelta(hours=1), keep_failed=timedelta(hours=1))


@queue.job(name="shop.charge_card", queue="payments", max_attempts=1)
def charge_card(order_id: int, card: Annotated[str, Sensitive]) -> dict[str, str]:
    time.sleep(random.uniform(0.05, 0.4))
    if order_id % 23 == 0:
        raise PermissionError("the card was declined")
    return {"payment": f"pay-{order_id}"}


@queue.job(name="shop.send_receipt", queue="mail", max_attempts=4, backoff=Fixed(2))
def send_receipt(context: JobContext, order_id: int, to: str) -> dict[str, str]:
    time.sleep(random.uniform(0.01, 0.08))
    if order_id % 31 == 0:
        raise ValueError("550 no such mailbox")
    if order_id % 7 == 0 and context.attempt == 1:
        raise TimeoutError("the mail server did not answer")
    if order_id % 7 == 0 and context.attempt == 2:
        raise ConnectionError("421 try again later")
    return {"message_id": f"<receipt-{order_id}@example.com>"}


@queue.job(name="shop.ask_for_review", queue="mail")
def ask_for_review(order_id: int) -> None:
    time.sleep(0.02)


@queue.job(name="shop.notify_warehouse", queue="webhooks", backoff=Fixed(45))
def notify_warehouse(context: JobContext, order_id: int) -> None:
    time.sleep(random.uniform(0.02, 0.1))
    if order_id % 40 == 0 and context.attempt == 1:
        raise ConnectionError("503 Service Unavailable")


@queue.job(name="catalog.import_page", queue="imports", limit=2)
def import_page(context: JobContext, page: int) -> int:
    products = random.randint(10, 40)
    for done in range(products):
        context.progress(done, products, "products")
        time.sleep(0.1)
    return products


@queue.job(name="catalog.count_products", queue="imports")
def count_products(context: JobContext) -> int:
    return sum(queue.batches.results(context.callback_of))


@queue.job(name="reports.sales", queue="reports", schedule=timedelta(minutes=1))
def report_sales() -> dict[str, int]:
    return {"orders": queue.finished.count(name=charge_card.name)}


def place_order(session: Session, number: int) -> None:
    charge = charge_card.bind(number, "0000 0000 0000 0000")
    receipt = send_receipt.bind(number, f"customer{number}@example.com")
    chain(charge, receipt).push(session)
    notify_warehouse.options(ordered_by=f"warehouse-{number % 3}").push(session, number)
    if number % 5 == 0:
        ask_for_review.options(delay=600).push(session, number)
    if number % ORDERS_PER_IMPORT == 0:
        pages = [import_page.bind(page) for page in range(1, 41)]
        batch(pages, name="Catalog import", on_success=count_products.bind()).push(session)


@contextmanager
def open_shop() -> Iterator[Queue]:
    """
    Simulate orders and run a worker on a temporary database during the block.
    """
    closing = threading.Event()

    def take_orders() -> None:
        for count in itertools.count():
            if closing.wait(0 if count < OPENING_ORDERS else random.expovariate(1 / SECONDS_PER_ORDER)):
                return
            with queue.begin() as session:
                place_order(session, FIRST_ORDER + count)

    with ExitStack() as stack:
        job_log = logging.getLogger("sqlqueue.jobs")  # the failures are intended, and belong on the dashboard
        stack.callback(job_log.setLevel, job_log.level)
        job_log.setLevel(logging.CRITICAL)
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="sqlqueue-"))
        engine = create_engine(f"sqlite:///{folder}/shop.db")
        stack.callback(engine.dispose)
        with engine.connect() as connection:
            connection.exec_driver_sql("PRAGMA journal_mode=WAL")
        stack.enter_context(queue).reconfigure(engine)
        queue.metadata.create_all(engine)
        worker = Worker(queue)
        customers = threading.Thread(target=take_orders, name="customers")
        worker.start()
        stack.callback(worker.stop)
        customers.start()
        stack.callback(customers.join)
        stack.callback(closing.set)
        yield queue
