"""
Fixtures for pytest, which finds them by itself where sqlqueue is installed.

Say in `conftest.py` which queue they are for:

    @pytest.fixture
    def sqlqueue_queue():
        return shop.queue
"""

from __future__ import annotations  # pytest reads the fixtures' signatures, which would resolve the lazy imports

from collections.abc import Iterator

import pytest

lazy from sqlqueue._queue import Queue

lazy from . import Clock, InlineRuns, Pushes

__all__ = ["pushed", "ran_inline", "sqlqueue_clock", "sqlqueue_queue"]


@pytest.fixture
def sqlqueue_queue() -> Queue:
    """The queue that the fixtures of sqlqueue use. Override it in conftest.py."""
    raise pytest.UsageError("override the fixture sqlqueue_queue in your conftest.py, and let it return your Queue")


@pytest.fixture
def pushed(sqlqueue_queue: Queue) -> Iterator[Pushes]:
    """Records what the test pushes, and writes nothing."""
    with sqlqueue_queue.fake() as pushes:
        yield pushes


@pytest.fixture
def ran_inline(sqlqueue_queue: Queue) -> Iterator[InlineRuns]:
    """
    Runs jobs right after the commit of their push, and lists how they ended.

    The test fails at its end if a handler has raised.
    """
    with sqlqueue_queue.inline() as runs:
        yield runs


@pytest.fixture
def sqlqueue_clock(sqlqueue_queue: Queue) -> Clock:
    """
    Lets time pass for the committed jobs in the queue's database: `sqlqueue_clock.advance(hours=1)`.

    In a test that is rolled back, use `Clock(queue, connection)` instead.
    """
    return Clock(sqlqueue_queue)
