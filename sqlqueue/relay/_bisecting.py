"""
Finds the messages at fault when a broker refuses several as one.
"""

import sys
from collections import deque
from collections.abc import Callable, Mapping, Sequence

from sqlqueue._model.deliveries.findings import Fault
from sqlqueue._model.retry_or_fail import fault_of

from ._destination import Message, Receipts

__all__ = ["Attempt", "send_bisecting"]

type Attempt = Callable[[Sequence[Message]], Mapping[Message, str]]
"""
Sends messages once, and records the answers that concern a single one. Returns those that were refused together, with
the reason. No message may overtake one of these. The others that have no answer were not tried.
"""


def send_bisecting(
    messages: Sequence[Message], receipts: Receipts, attempt: Attempt, *, max_size: int = sys.maxsize
) -> None:
    """
    Send messages, and mark as refused only those that the broker refuses when sent alone.

    After a refusal it continues with one message, and doubles the number after each success. That takes few sends if
    bad messages are rare, and about one send per message if they are common.

    Args:
        max_size: the most messages in a send after a refusal. 1 for a broker that may have stored a part of what it
            refused.
    """
    pending = deque(messages)
    waiting: set[str | None] = set()
    size = len(messages)
    while part := _take_sendable(pending, size, waiting, receipts):
        suspects = attempt(part)
        if not suspects and not any(message in receipts for message in part):
            return  # no answer at all, so the relay backs off
        if suspects and fault_of(len(part)) is Fault.OWN:
            receipts.refuse(part[0], suspects[part[0]])
        size = 1 if suspects else max(size, min(2 * size, max_size))
        pending.extendleft(reversed(part))


def _take_sendable(pending: deque[Message], size: int, waiting: set[str | None], receipts: Receipts) -> list[Message]:
    """
    Take the next unanswered messages, except those after a postponed one of their key. `waiting` collects such keys.
    """
    found: list[Message] = []
    while pending and len(found) < size:
        message = pending.popleft()
        if message in receipts.postponed and message.key is not None:
            waiting.add(message.key)
        elif message not in receipts and message.key not in waiting:
            found.append(message)
    return found
