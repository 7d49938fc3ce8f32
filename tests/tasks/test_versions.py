"""
A worker says at its start if its library has a minor version that sqlqueue was not tested with.
"""

import dramatiq
import pytest

from tests.support.workers import eventually, working

pytestmark = pytest.mark.any_database


@pytest.mark.usefixtures("app", "broker")
@pytest.mark.parametrize(("celery_version", "dramatiq_version", "warnings"), [("5.7.99", "2.2.99", 0), ("5.70.0rc1", "9.0.0", 1)])
def test_a_worker_warns_once_for_each_library(queue, caplog, monkeypatch, *, celery_version, dramatiq_version, warnings):
    monkeypatch.setattr("celery.__version__", celery_version)
    monkeypatch.setattr("dramatiq.__version__", dramatiq_version)
    with working(queue):
        eventually(queue.workers)
    assert [caplog.text.count(f"not tested with {library}") for library in ("Celery", "Dramatiq")] == [warnings] * 2


def test_dramatiqs_own_worker_warns_too(broker, caplog, monkeypatch):
    monkeypatch.setattr("dramatiq.__version__", "9.0.0")
    dramatiq.actor(actor_name="any")(lambda: None)
    worker = dramatiq.Worker(broker)
    worker.start()
    worker.stop()
    assert caplog.text.count("not tested with Dramatiq 9.0.0") == 1
