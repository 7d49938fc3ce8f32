from __future__ import annotations

from collections.abc import Iterator

import pytest

from sqlqueue import Queue
from tests.support.apps import host_app as app
from tests.support.hosts import Host, host
from tests.support.servers import Database

__all__ = ["host"]  # a fixture


@pytest.fixture
def shop(host: Host, database: Database, monkeypatch: pytest.MonkeyPatch) -> Iterator[Queue]:
    """The queue of host_app.py, for a worker in this process."""
    monkeypatch.chdir(host.folder)
    app.queue.reconfigure(database.url)
    with app.queue:
        yield app.queue
