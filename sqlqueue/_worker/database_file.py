"""
Notices that the file of an SQLite database has been deleted or replaced. Open connections would stay on the old one.
"""

import os

import sqlalchemy as sa

from sqlqueue._database import database_of

__all__ = ["DatabaseFile"]


class DatabaseFile:
    """
    The SQLite file that a worker has started on. A database server has none.
    """

    def __init__(self) -> None:
        self._found: tuple[str, os.stat_result] | None = None

    def find(self, connection: sa.Connection) -> None:
        path = database_of(connection.dialect).file_of(connection)
        if not (path and os.path.exists(path)):
            return
        # SQLite has resolved symbolic links, but new connections follow them again.
        given = os.path.abspath(connection.engine.url.database or path)
        is_same_file = os.path.exists(given) and os.path.samefile(given, path)
        watched = given if is_same_file else path
        self._found = watched, os.stat(path)

    @property
    def problem(self) -> str | None:
        """
        An error message if the SQLite file has been deleted or replaced, or else None.
        """
        if self._found is None:
            return None
        path, before = self._found
        try:
            is_same = os.path.samestat(os.stat(path), before)
        except FileNotFoundError:
            is_same = False
        except OSError:  # such as a network drive that is away, which statements report
            return None
        if is_same:
            return None
        return (
            f"the database file {path} has been deleted or replaced. Start the worker again, but first delete the "
            "-wal and -shm files of the old database if they are still there: they would corrupt the new one"
        )
