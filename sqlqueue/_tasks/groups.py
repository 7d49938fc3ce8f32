"""
The message groups of SQS's FIFO queues, as order keys. A group belongs to one queue, and an order key to none.
"""

from sqlqueue._model.key_kinds import PLAIN_KEY, digest

__all__ = ["group_in", "is_fifo", "order_key"]


def is_fifo(queue: str) -> bool:
    return queue.endswith(".fifo")


def order_key(queue: str, group: str) -> str:
    key = f"{queue}/{group}"
    return key if PLAIN_KEY.fullmatch(key) else f"{queue}/{digest(group)}"  # so that it is stored with its queue


def group_in(queue: str, key: str) -> str | None:
    """
    The group in a stored order key. None if the key is not that of a group of this queue.
    """
    return key.removeprefix(f"{queue}/") if is_fifo(queue) and key.startswith(f"{queue}/") else None
