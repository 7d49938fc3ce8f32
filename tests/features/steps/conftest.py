from __future__ import annotations

import pytest
import sqlalchemy as sa

from sqlqueue import Fixed, Queue
from sqlqueue.testing import Clock
from tests.support.steps import ENTRIES


@pytest.fixture
def shop(queue, database):
    """With a URL, so that it can open async sessions, and without a backoff."""
    with Queue(database.url, backoff=Fixed(0)) as shop:
        yield shop


@pytest.fixture
def clock(shop):
    return Clock(shop)


@pytest.fixture
def written(queue, observer):
    """Reads what steps have committed."""

    def read():
        with observer.connect() as connection:
            return sorted(connection.scalars(sa.select(ENTRIES.c.entry)))

    ENTRIES.create(observer)
    yield read
    ENTRIES.drop(observer)
