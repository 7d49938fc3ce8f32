"""
A relay's message before its push.
"""

import uuid

from sqlqueue._model.arguments.serialization import to_json

from .chunked import ITEM
from .job import BoundJob
from .stored_keys import Spellings

__all__ = ["MESSAGE_PATTERN", "NO_ID", "BoundMessage"]

NO_ID = str(uuid.UUID(int=0))
ID_START = to_json({ITEM: {"id": NO_ID}}).index(NO_ID)
MESSAGE_PATTERN = f'{{"{ITEM}":{{"id":"{NO_ID.replace("0", "_")}","topic":"%,"body":%'
"""For LIKE. It matches the payload of a message, so that a process without the application can recognize a relay."""


class BoundMessage(BoundJob):
    """
    A relay's bound message, which gets a new id at each push.

    A schedule pushes one bound message many times. With a single id, receivers would drop all but the first.
    """

    __slots__ = ()

    def for_push(self) -> BoundJob:
        return BoundMessage(self.name, self._payload_with(str(uuid.uuid4())), self.options, self.pusher)

    def spellings(self) -> Spellings:
        # For unique=True, equal messages must have equal keys.
        return BoundJob(self.name, self._payload_with(NO_ID), self.options, self.pusher).spellings()

    def _payload_with(self, id: str) -> str:
        return self.payload[:ID_START] + id + self.payload[ID_START + len(id) :]
