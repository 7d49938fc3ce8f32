import pytest

from sqlqueue import Fixed, Queue


@pytest.fixture
def shop(queue, database):
    """With a URL, so that it can open async sessions, and without a backoff."""
    with Queue(database.url, backoff=Fixed(0)) as shop:
        yield shop
