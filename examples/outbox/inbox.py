"""
What the consumers of both brokers share.
"""

import json
import logging
import os
import time
from collections.abc import Callable
from datetime import timedelta

from sqlalchemy.exc import SQLAlchemyError

from sqlqueue import ArgumentError

from .warehouse import queue, ship

log = logging.getLogger(__name__)
GENERATION = os.environ.get("INBOX_GENERATION", "1")  # change it to process known messages again


def accept(message_id: str | None, body: bytes) -> bool:
    """Commit a job for the message, unless it is a duplicate. Returns False for a poison message."""
    try:
        if not message_id:
            raise ValueError("it has no id")
        paid = json.loads(body)
        with queue.begin() as session:
            if queue.once(session, f"warehouse:{GENERATION}:{message_id}", expire_after=timedelta(days=30)):
                ship.options(ordered_by=f"order:{paid['order']}").push(session, paid["order"], paid["item"])
    except (ArgumentError, KeyError, RecursionError, TypeError, ValueError) as error:  # but no error of the database
        log.error("message %r is set aside: %r", message_id, error)
        return False
    return True


def keep_running(consume: Callable[[], None], broker_error: type[Exception]) -> None:
    """Start over after an error of the broker or the database. What was not acknowledged comes again."""
    while True:
        try:
            consume()
        except (SQLAlchemyError, OSError, broker_error) as error:
            log.warning("reconnecting after %r", error)
            time.sleep(1)
