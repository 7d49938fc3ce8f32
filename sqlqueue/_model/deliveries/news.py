"""
What an idle worker can hear about pushes.
"""

from __future__ import annotations

from enum import IntEnum

__all__ = ["News"]


class News(IntEnum):
    """
    Who is expected to look for a new job. The most urgent kind comes last.
    """

    NONE = 0
    FOR_ANOTHER = 1
    """A notification has named another worker, which may turn out to be full or dead."""
    FOR_ANY = 2
    """No worker was named: the job is delayed, its producer is older than 0.6, or SQLite's file has changed."""
    FOR_US = 3
