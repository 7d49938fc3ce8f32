"""
Encrypted arguments in a child process.
"""

import pytest

from sqlqueue import Queue
from tests.support.encryption import key
from tests.support.workers import eventually

pytestmark = [pytest.mark.slow, pytest.mark.databases("sqlite")]


def test_an_isolated_job_waits_for_its_key_without_using_its_only_attempt(host, engine):
    with Queue(engine, encryption_keys=[key(1)]) as producer, producer.begin() as session:
        id = producer.push_named(session, "send", {"token": "s3cret"}, max_attempts=1).id
    (host.folder / "keys").write_text(key(2))
    lacking = host.work("--app tests.processes.encrypting_app:queue")
    eventually(lambda: "which is not in encryption_keys" in (host.folder / "0.log").read_text())
    assert lacking.stop() == 0
    assert host.queue.get(id).attempts == 0
    (host.folder / "keys").write_text(key(1))
    host.work("--app tests.processes.encrypting_app:queue")
    assert host.notes("send") == ["s3cret"]
