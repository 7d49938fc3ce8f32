"""
A lock timeout for concurrent index builds behind a pooler.

Such a build runs outside a transaction, so SET LOCAL does not reach it. A plain SET may reach another session of the
server, and would stay there for other clients. So a second connection watches the build, and cancels it.
"""

import logging
import secrets
import threading
import time
from typing import Any

import sqlalchemy as sa

from . import _locking

CHECKS = 12  # within `PATIENCE`

WAITS = """
    SELECT pid, concat_ws(' ', query_start, locktype, relation, virtualxid, transactionid) AS wait,
        pg_backend_pid() = ANY(pg_blocking_pids(pid)) AS is_for_watch
    FROM pg_stat_activity JOIN pg_locks USING (pid) WHERE NOT granted AND starts_with(query, :tag)"""
CANCEL = f"SELECT pg_cancel_backend(pid) FROM ({WAITS}) AS waits WHERE wait = :wait"

_logger = logging.getLogger("sqlqueue")


class LockWatch:
    """
    Inside its `with` block, cancels a statement that begins with `tag` and has waited for one lock for too long.

    Args:
        connection: the idle one that holds the migration's lock. The pool may have no room for a third.
    """

    def __init__(self, connection: sa.Connection) -> None:
        self.tag = f"/* sqlqueue {secrets.token_hex(8)} */ "
        self.has_cancelled = False
        self._connection = connection
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, name="sqlqueue-migration", daemon=True)
        self._was_in_the_way = False

    def __enter__(self) -> None:
        self._thread.start()

    def __exit__(self, *error: object) -> None:
        self._ended.set()
        self._thread.join()

    def wants_restart(self) -> bool:
        """
        Whether the last index build was cancelled only because it waited for our monitoring connection. Resets that.

        A build that has seen a monitoring query's snapshot would wait until that connection's transaction ends.
        """
        if not self._was_in_the_way:
            return False
        self._was_in_the_way = False
        self.has_cancelled = False
        return True

    def _run(self) -> None:
        first_seen: dict[str, float] = {}
        try:
            while not self._ended.wait(_locking.PATIENCE / CHECKS):
                for row in self._query(WAITS):
                    since = first_seen.setdefault(row.wait, time.monotonic())
                    if row.is_for_watch or time.monotonic() - since >= _locking.PATIENCE:
                        self._was_in_the_way = row.is_for_watch
                        self.has_cancelled = True
                        self._query(CANCEL, wait=row.wait)
        except sa.exc.SQLAlchemyError as error:
            reason = str(getattr(error, "orig", error)).partition("\n")[0]
            _logger.warning("the index build cannot be watched, so it waits for older transactions: %s", reason)

    def _query(self, query: str, **values: str) -> list[Any]:
        # Without the savepoint an error would end the migration's lock. Releasing it also ends the query's snapshot.
        with self._connection.begin_nested():
            self._connection.exec_driver_sql("SELECT pg_stat_clear_snapshot()")
            return list(self._connection.execute(sa.text(query), {"tag": self.tag, **values}))
