"""
Tells whether a server has closed a connection because its transaction was too slow.

Only some drivers pass PostgreSQL's error code on, and MariaDB sends none. So the transaction is timed, and after a lost
connection its times are compared with the server's limits.
"""

import math
import time
from contextlib import suppress

import sqlalchemy as sa

from sqlqueue._database.errors import error_codes

from .failover import TIMER

__all__ = ["TransactionTimer"]

TIMEOUT_STATES = ("25P03", "25P04")
MIN_LIMIT = 0.1  # seconds. The limits are not read for a transaction that was shorter
WHOLE = "transaction_timeout"
IDLE_SESSION = "idle_session_timeout"
"""Applies only outside a transaction."""
IDLE_ANYWHERE = "wait_timeout"
POSTGRESQL_LIMITS = (
    "SELECT name, setting::float / 1000 FROM pg_settings "
    f"WHERE name IN ('{WHOLE}', '{IDLE_SESSION}', 'idle_in_transaction_session_timeout')"
)
MYSQL_LIMITS = (
    f"SHOW SESSION VARIABLES WHERE Variable_name IN ('{IDLE_ANYWHERE}', 'idle_transaction_timeout', "
    "'idle_readonly_transaction_timeout', 'idle_write_transaction_timeout')"
)


class TransactionTimer:
    """
    Times the transaction that a connection is about to begin. `watch_jobs` sets the times of its statements.
    """

    __slots__ = ("_age", "_engine", "_has_timeout_code", "_is_lost", "_pause", "answered", "began", "sent")

    def __init__(self, connection: sa.Connection) -> None:
        self.began: float | None = None
        """When the first statement was sent, once it has been answered."""
        self.sent: float | None = None
        """When the running statement was sent."""
        self.answered = time.monotonic()
        """When the latest statement was answered."""
        self._engine = connection.engine
        self._age = 0.0
        self._pause = 0.0
        self._is_lost = False
        self._has_timeout_code = False
        setattr(connection, TIMER, self)

    def note_loss(self, error: BaseException) -> None:
        """
        Stop the timer, because this error of the driver has shown that the connection is lost.
        """
        if self._is_lost:
            return
        now = time.monotonic()
        self._is_lost = True
        self._has_timeout_code = error_codes(error)[1] in TIMEOUT_STATES
        self._age = now - (self.began or self.sent or now)
        self._pause = (self.sent or now) - self.answered

    def has_outlasted_limit(self) -> bool:
        """
        Whether the server's limits explain the lost connection. It may read them on another connection of the engine.
        """
        if self._has_timeout_code or max(self._age, self._pause) < MIN_LIMIT:
            return self._has_timeout_code
        limits = self._read_limits()
        if self._age >= limits.pop(WHOLE, math.inf):
            return True
        has_begun = self.began is not None
        applying = limits.keys() - {IDLE_SESSION} if has_begun else limits.keys() & {IDLE_SESSION, IDLE_ANYWHERE}
        return any(self._pause >= limits[name] for name in applying)

    def _read_limits(self) -> dict[str, float]:
        """
        The limits that are on, in seconds. There are none if the server cannot be reached, which explains the loss.
        """
        query = POSTGRESQL_LIMITS if self._engine.dialect.name == "postgresql" else MYSQL_LIMITS
        with suppress(Exception), self._engine.connect() as connection:
            return {name: float(value) for name, value in connection.exec_driver_sql(query) if float(value)}
        return {}
