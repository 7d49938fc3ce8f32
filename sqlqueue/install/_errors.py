"""
The errors of an installation.
"""

from __future__ import annotations

from pathlib import Path

from sqlqueue.errors import SqlQueueError


class InstallError(SqlQueueError):
    """
    The tables cannot be installed here. The message says what to do.
    """


class AlreadyInstalled(InstallError):
    """
    Deprecated, and never raised: `write_revision` returns the existing revision with `is_new=False`.
    """

    def __init__(self, revision: str, path: Path, table: str) -> None:
        super().__init__(f"revision {revision} creates {table} already, nothing written: {path}")
        self.revision = revision
        self.path = path
