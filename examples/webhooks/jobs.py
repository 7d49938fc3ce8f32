"""
The queue, and the job that delivers one event to one endpoint.
"""

import json
import uuid
from datetime import UTC, datetime, timedelta
from typing import Any

from sqlalchemy import select
from sqlalchemy.orm import Session

from sqlqueue import Exponential, Fail, JobContext, Queue, Retry

from .models import Base, Endpoint, engine
from .sending import TIMEOUT, ForbiddenAddress, post

queue = Queue(engine, metadata=Base.metadata)

BACKOFF = Exponential(base=5, cap=timedelta(hours=6))  # 20 attempts take about two days
SLOTS_PER_CUSTOMER = 4  # keep it well below the slots of all workers


class NotAccepted(Exception):
    pass


def announce(session: Session, customer_id: int, kind: str, data: dict[str, Any]) -> str:
    """Call it in the transaction that makes the change. Returns the id by which receivers recognize a repeated delivery."""
    message_id = f"msg_{uuid.uuid4().hex}"
    body = json.dumps({"type": kind, "timestamp": datetime.now(UTC).isoformat(), "data": data}, allow_nan=False)
    for endpoint_id in session.scalars(select(Endpoint.id).filter_by(customer_id=customer_id, is_enabled=True)).all():
        deliver.options(
            fair_by=f"customer:{customer_id}",  # customers take turns, whatever their backlogs
            ordered_by=f"endpoint:{endpoint_id}",  # while an event waits for its retry, the later ones wait too, and take no slot
        ).push(session, customer_id, endpoint_id, message_id, body)
    return message_id


@queue.job
def disable_endpoint(session: Session, customer_id: int, endpoint_id: int, message_id: str, body: str) -> None:
    """Otherwise each later event would be tried for two days, too. This is the place to tell the customer."""
    session.get_one(Endpoint, endpoint_id).is_enabled = False


@queue.job(
    max_attempts=20,
    backoff=BACKOFF,
    on_failure=disable_endpoint,
    timeout=2 * TIMEOUT,  # the socket's timeout does not stop an answer that trickles
    limit=SLOTS_PER_CUSTOMER,  # a turn cannot take a slot back, so many hanging endpoints of one customer could hold them all
    limit_key=lambda context: context.arguments["customer_id"],
)
def deliver(context: JobContext, customer_id: int, endpoint_id: int, message_id: str, body: str) -> None:
    with Session(engine) as session:  # not a transactional handler: no transaction stays open during the request
        endpoint = session.get_one(Endpoint, endpoint_id)
    if not endpoint.is_enabled:
        raise Fail("the endpoint is disabled")  # the event stays in the failed table, from where it can be retried
    try:
        status, retry_after = post(endpoint.url, endpoint.secret, message_id, body)
    except ForbiddenAddress as error:
        raise Fail(str(error)) from error
    if status == 410:
        with Session(engine) as session, session.begin():  # now, before the next event has its turn
            disable_endpoint(session, customer_id, endpoint_id, message_id, body)
        raise Fail("the endpoint has answered 410 Gone")
    if not 200 <= status < 300:
        # Never sooner than the backoff, or "Retry-After: 1" would use up all attempts in twenty seconds.
        raise Retry(max(retry_after, BACKOFF(context.attempt))) from NotAccepted(f"the endpoint has answered {status}")
