"""
A Celery application and a Dramatiq broker on the queue of a test.
"""

from __future__ import annotations

from functools import partial

import dramatiq
import pytest
from celery import Celery, _state
from celery.app import trace
from celery.backends.cache import DummyClient
from dramatiq.results import Results
from dramatiq.results.backends import StubBackend

from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
from tests.support.brokers import RabbitMQ, Redis
from tests.support.servers import needed


def _running(kind):
    """Tests share the server, so each uses queues of its own."""

    @pytest.fixture(scope="session", name=kind.name)
    def fixture(tmp_path_factory):
        with kind(needed(kind.find(), kind.name, "sqlite"), tmp_path_factory.mktemp(kind.name)) as server:
            yield server

    return fixture


rabbitmq = _running(RabbitMQ)
redis = _running(Redis)


def _task(app, **options):
    """`app.task` for this application alone, which also takes a lambda."""

    def register(function):
        function.__name__ = function.__name__.strip("<>").replace("lambda", "task")
        return Celery.task(app, **{"shared": False, "lazy": False, **options})(function)

    return register


@pytest.fixture
def make_app():
    """Celery keeps the current application in global variables, which the next test must not see."""
    before, apps = (_state.default_app, _state._tls.current_app), []

    def make(main="shop", **settings):
        apps.append(app := Celery(main, backend="cache+memory://", fixups=[]))
        app.conf.update({"worker_pool": "threads", "broker_url": "amqp://unused", **settings})
        app.task = partial(_task, app)
        return app

    yield make
    for app in apps:
        trace.reset_worker_optimizations(app)
        app.close()
    _state.default_app, _state._tls.current_app = before
    _state._set_task_join_will_block(False)  # Celery's worker object sets it
    DummyClient().cache.clear()  # all memory backends of a process share it


@pytest.fixture
def app(make_app, queue):
    attach(app := make_app(), queue)
    return app


@pytest.fixture
def broker(queue, monkeypatch):
    made = SqlQueueBroker(queue)
    made.add_middleware(Results(backend=StubBackend()))
    monkeypatch.setattr(dramatiq.broker, "global_broker", made)
    return made


@pytest.fixture
def listen():
    """Connects to one of Celery's signals, and returns the list of its calls."""
    connected = []

    def connect(signal):
        calls = []
        connected.append((signal, receiver := lambda **arguments: calls.append(arguments)))
        signal.connect(receiver, weak=False)
        return calls

    yield connect
    for signal, receiver in connected:
        signal.disconnect(receiver)
