"""
What a broker's answers mean for each message.
"""

import re
from collections.abc import Mapping, Sequence

from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.outcomes import Outcome
from sqlqueue._model.retry_or_fail import refuse, wait_for_broker, wait_or_fail
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.text.failure import one_line

from ._destination import Message, Receipts, overtaken

__all__ = ["redacted", "sort_out", "time_limited"]

URL_CREDENTIALS = re.compile(r"(?<=://)\S*@")


def sort_out(messages: Sequence[Message], receipts: Receipts) -> tuple[dict[Message, Outcome], list[Message]]:
    """
    Split a chunk's messages by the broker's answers into failures, and messages to send again.

    After a message that must be resent, later ones of its key are too, even if confirmed, so the newest arrives last.
    """
    failures = {}
    waiting = []
    waiting_keys: set[str | None] = set()
    too_late = overtaken(messages, receipts) & receipts.postponed.keys() if receipts.postponed else set()
    for message in messages:
        if message in receipts.refused:
            failures[message] = refuse(redacted(receipts.refused[message]))
        elif message in too_late:
            reason = redacted(receipts.postponed[message])
            failures[message] = refuse(f"{reason}; a later message of its key has arrived")
        elif message not in receipts.confirmed or (message.key is not None and message.key in waiting_keys):
            waiting.append(message)
            waiting_keys.add(message.key)
    return failures, waiting


def time_limited(waiting: Mapping[Message, HeldJob], receipts: Receipts, *, uptime: float) -> dict[Message, Outcome]:
    """
    The outcomes of messages that were postponed with `fail_after`, and of later messages with the same keys.

    These do not delay other messages.

    Args:
        uptime: seconds since the broker's last outage.
    """
    outcomes: dict[Message, Outcome] = {}
    heads: dict[str | None, Message] = {}
    for message, job in waiting.items():
        head = heads.get(message.key)
        # Later messages of the same key and topic start their wait now too, and not one after another.
        if message in receipts.fail_after or (head is not None and head.topic == message.topic):
            job.learn(refused_at=job.findings.refused_at or _age(message, job.delivery))
        if message in receipts.fail_after:
            # An outage starts the wait anew: a broker that has just come back may not know its topics yet.
            waited = min((_age(message, job.delivery) - job.findings.refused_at) / 1000, uptime)
            reason = redacted(receipts.postponed[message])
            outcomes[message] = wait_or_fail(job, reason, waited=waited, limit=receipts.fail_after[message])
            if message.key is not None:
                heads.setdefault(message.key, message)
        elif head is not None:
            outcomes[message] = wait_for_broker(job.delivery, outcomes[head].delay)
    return outcomes


def _age(message: Message, delivery: Delivery) -> int:
    """
    Milliseconds from the push to this claim, by the database's clock. At least 1.
    """
    assert message.pushed_at is not None
    return max(int(1000 * ((delivery.lease_until - message.pushed_at).total_seconds() - delivery.lease_seconds)), 1)


def redacted(reason: object) -> str:
    return one_line(URL_CREDENTIALS.sub("***@", str(reason)))
