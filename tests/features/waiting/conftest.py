"""
The fixture of the tests of throttles.
"""

from contextlib import ExitStack

import pytest

from tests.features.waiting.deploys import Fleet
from tests.support.internals import asking


@pytest.fixture
def fleet(queue, database, monkeypatch):
    monkeypatch.setattr(asking, "MAX_REMEMBERED", 0)  # it goes by the real clock
    with ExitStack() as stack:
        fleet = Fleet(queue, database.url, stack)
        yield fleet
        for worker in list(fleet.workers):
            fleet.stop(worker)
