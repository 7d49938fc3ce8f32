"""
The queue of the shop, and the work that it does outside of requests.
"""

import asyncio
import logging
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated
from uuid import UUID

from sqlalchemy.ext.asyncio import AsyncSession

from sqlqueue import Discard, Exponential, Fail, JobContext, Queue, Release, Sensitive
from sqlqueue.events import JobFailed
from sqlqueue.middleware import ThrottlesExceptions

from .models import Base, Order, Shipment, engine, sessions
from .monitoring import shipments

log = logging.getLogger("orders")
request_id = ContextVar("request_id", default="")


def as_request(context: JobContext) -> Iterator[None]:
    """Runs around every handler: what it logs and pushes belongs to the request that pushed the job."""
    request_id.set(context.headers.get("request_id", ""))
    yield


queue = Queue(engine, metadata=Base.metadata, middleware=[as_request])  # its tables are created, and migrated, with those of the shop

# After three connection errors in a minute, mails wait for five minutes. Waiting uses no attempt.
mail_server = ThrottlesExceptions(3, per=60, key="mail-server", pause=timedelta(minutes=5), on=(ConnectionError,))


# --- paying ---------------------------------------------------------------------------------------------------------------


@queue.event("orders.paid")
@dataclass(frozen=True)
class OrderPaid:
    order_id: int


@queue.job(
    name="charge",
    max_attempts=5,
    backoff=Exponential(base=2, cap=60),
    timeout=10,  # seconds, then the handler is cancelled and the attempt has failed
)
async def charge(order_id: int, token: Annotated[str, Sensitive], reference: UUID) -> None:
    """Asks the provider first and then writes to the database, so no transaction is open while it waits."""
    try:
        # The reference is the same in each attempt, so the provider charges the card once. The id of the job or the order would
        # not do: after a backup is restored, new customers get ids that the provider has seen.
        await call_provider(token, reference=str(reference))
    except ProviderBusy:
        raise Release(delay=30) from None  # try again in 30 s. This was no attempt
    except CardDeclined:
        raise Fail("the card was declined") from None  # another attempt would not help
    async with sessions.begin() as session:
        if await queue.once_async(session, f"paid:{order_id}"):  # True for the first run that commits, in case the job runs twice
            order = await session.get_one(Order, order_id)
            order.status = "paid"
            await queue.publish_async(session, OrderPaid(order_id))  # a job for each subscriber, or none


@queue.job(name="remind_to_pay", middleware=[mail_server])
def remind_to_pay(order_id: int) -> None:
    with queue.begin() as session:
        order = session.get_one(Order, order_id)
        if order.status != "placed":
            raise Discard  # it is paid already
        email = order.email
    send_mail(email, f"Your order {order_id} waits for its payment.")


# --- what happens when an order is paid: each subscriber is a job of its own ----------------------------------------------


@queue.subscribe(OrderPaid, name="send_receipt", middleware=[mail_server])
def send_receipt(event: OrderPaid) -> None:
    """`once` remembers that the mail is sent. It is sent twice only if the worker dies between the mail and the commit."""
    with queue.begin() as session:
        if queue.once(session, f"receipt:{event.order_id}"):
            send_mail(session.get_one(Order, event.order_id).email, f"Thanks! Order {event.order_id} is paid.")


@queue.subscribe(OrderPaid, name="prepare_shipment")
async def prepare_shipment(session: AsyncSession, event: OrderPaid) -> None:
    """Transactional, because it takes a session: the shipment and the end of the job are committed together, exactly once."""
    await book_carrier(event.order_id)
    session.add(Shipment(order_id=event.order_id))
    log.info("order %d is ready to ship", event.order_id)
    shipments.inc()


# --- around all jobs --------------------------------------------------------------------------------------------------------


@queue.headers.fill
def add_request_id(job_name: str) -> dict[str, str]:
    return {"request_id": request_id.get()}


@queue.on(JobFailed)
def report_failure(event: JobFailed) -> None:
    """A listener runs outside of the job, so it names the job itself. Sentry has the error already."""
    job = {"job_id": event.id, "job_name": event.name}
    log.warning("%s %s of request %s has failed: %s", event.name, event.id, event.headers.get("request_id"), event.message, extra=job)


# --- stand-ins for outside services -----------------------------------------------------------------------------------------


class ProviderBusy(Exception):
    pass


class CardDeclined(Exception):
    pass


async def call_provider(token: str, *, reference: str) -> None:
    await asyncio.sleep(0.05)
    if token == "tok_declined":
        raise CardDeclined
    if token == "tok_busy":
        raise ProviderBusy


async def book_carrier(order_id: int) -> None:
    await asyncio.sleep(0.05)


def send_mail(email: str, text: str) -> None:
    print(f"mail to {email}: {text} (request {request_id.get()})", flush=True)
