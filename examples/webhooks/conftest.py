"""
The tests of the service, as its authors would write them: in the folder `examples`,  pytest webhooks
"""

import os
import threading
from collections.abc import Iterator
from pathlib import Path
from tempfile import mkdtemp

import pytest
from flask.testing import FlaskClient

# The tests have their own database. It must be set before the application is imported.
os.environ["DATABASE_URL"] = os.environ.get("WEBHOOKS_TEST_URL", f"sqlite:///{Path(mkdtemp(), 'test.db')}")

from .app import app
from .models import Base, engine
from .receiver import Receiver


@pytest.fixture
def client() -> Iterator[FlaskClient]:
    Base.metadata.create_all(engine)  # the tables of the queue are among them
    yield app.test_client()
    Base.metadata.drop_all(engine)


@pytest.fixture
def receiver(monkeypatch: pytest.MonkeyPatch) -> Iterator[Receiver]:
    monkeypatch.setenv("ALLOW_LOOPBACK", "yes")
    with Receiver() as receiver:
        threading.Thread(target=receiver.serve_forever, args=(0.01,)).start()
        yield receiver
        receiver.wake.set()
        receiver.shutdown()
