from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from sqlqueue import Queue
from tests.processes import app
from tests.processes.programs import Host
from tests.support.servers import Database


@pytest.fixture
def host(queue: Queue, database: Database, tmp_path: Path) -> Iterator[Host]:
    if sys.platform != "linux":
        pytest.skip("looks for processes in /proc")
    with closing(Host(queue, database.url, tmp_path)) as host:
        yield host


@pytest.fixture
def shop(host: Host, database: Database, monkeypatch: pytest.MonkeyPatch) -> Iterator[Queue]:
    """The queue of app.py, for a worker in this process."""
    monkeypatch.chdir(host.folder)
    app.queue.reconfigure(database.url)
    with app.queue:
        yield app.queue
