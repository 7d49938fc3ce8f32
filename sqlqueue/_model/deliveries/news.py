"""
The kinds of push notifications that an idle worker can get.
"""

from enum import IntEnum

__all__ = ["News"]


class News(IntEnum):
    """
    Which idle worker a push notification asks to claim, in ascending order of urgency.
    """

    NONE = 0
    FOR_ANOTHER = 1
    """A notification has named another worker, which may turn out to be full or dead."""
    FOR_ANY = 2
    """No worker was named: the job is delayed, or SQLite's file has changed."""
    FOR_US = 3
