"""
The tests of the agent, as its authors would write them: in the folder `examples`,  pytest agent
"""

import os
from collections.abc import Iterator
from pathlib import Path
from tempfile import mkdtemp

import pytest
from fastapi.testclient import TestClient

# The tests have their own database, and the test model. These must be set before the modules are imported.
os.environ["DATABASE_URL"] = os.environ.get("AGENT_TEST_URL", f"sqlite+aiosqlite:///{Path(mkdtemp(), 'test.db')}")
os.environ["MODEL"] = ""
os.environ["SECONDS_PER_WORD"] = "0"

from .app import app
from .models import Base, queue


@pytest.fixture
def client() -> Iterator[TestClient]:
    with TestClient(app) as client:
        yield client
    with queue.begin() as session:
        for table in reversed(Base.metadata.sorted_tables):  # the tables of the queue are among them
            session.execute(table.delete())
