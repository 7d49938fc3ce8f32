"""
Help for the tests of the dashboard.
"""

import sqlite3
from contextlib import contextmanager

import sqlalchemy as sa


@contextmanager
def outage():
    """Every statement of this process fails."""

    def refuse(*arguments):
        raise sa.exc.OperationalError(None, None, sqlite3.OperationalError("db.internal is down"), connection_invalidated=True)

    sa.event.listen(sa.Engine, "before_cursor_execute", refuse)
    try:
        yield
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", refuse)


def five_seconds_pass(page):
    """Let a live page refresh. Its clock has to be installed."""
    with page.expect_response(lambda response: "x-sqlqueue-refresh" in response.request.headers):
        page.clock.fast_forward(5000)
