"""
Encrypted arguments in a child process.
"""

import subprocess
import sys

import pytest

from sqlqueue import Queue
from tests.support.encryption import key
from tests.support.workers import PATIENCE, eventually, jobs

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


SCRIPT = """
import sys
from typing import Annotated
from sqlqueue import Queue, Sensitive, Worker

queue = Queue()

@queue.job(name="send")
def send(token: Annotated[str, Sensitive]): ...

@queue.job(name="log_in", isolated=True)
def log_in(): send.options(delay=3600).enqueue_now("s3cret")

if __name__ == "__main__":
    queue.configure(sys.argv[1], encryption_keys=[sys.argv[2]])
    log_in.enqueue_now()
    Worker(queue).run_once()
"""


def test_a_child_gets_the_keys_that_were_configured_after_the_import(queue, database, observer, tmp_path):
    (script := tmp_path / "script.py").write_text(SCRIPT)
    subprocess.run([sys.executable, script, database.url, key(1)], check=True, timeout=PATIENCE)
    assert [(row["name"], "s3cret" in row["payload"]) for row in jobs(observer, queue)] == [("send", False)]
