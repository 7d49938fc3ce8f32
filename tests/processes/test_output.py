"""
V2, V3: the output of jobs in other processes, which are killed or frozen halfway.
"""

import os
import signal

import pytest

from tests.support.hosts import frozen
from tests.support.output import shown, told
from tests.support.workers import PATIENCE

pytestmark = pytest.mark.slow

RESTARTED = ["asking", "Hel", ("restart", None, None), ("restart", "ask", None), "asking", "Hel", "lo"]


def first_items(follower, count):
    return [next(follower) for _ in range(count)]


@pytest.mark.parametrize("name", ["answer", "answer_isolated"])
def test_a_follower_is_told_to_start_over_when_the_process_is_killed(host, name):
    host.work("--lease 2").await_workers()
    id = host.push(name)
    follower = host.queue.follow(id, logs=True, timeout=PATIENCE)
    seen = first_items(follower, 3)
    assert (seen[2].step, seen[2].value["message"]) == ("ask", "halfway")
    os.kill(int(host.notes("answer")[0]), signal.SIGKILL)
    (host.folder / "go").touch()
    host.work("--lease 2")
    items = [item for item in (*seen, *follower) if item.kind != "log"]
    assert [item.kind for item in items] == ["value"] * 2 + ["restart"] * 2 + ["value"] * 3
    assert shown(items) == ["asking", "Hel", "lo"]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_worker_that_thaws_adds_nothing(host):
    first = host.work("--lease 2")
    id = host.push("answer")
    follower = host.queue.follow(id, logs=True, timeout=PATIENCE)
    first_items(follower, 3)
    with frozen(first.process.pid):
        (host.folder / "go").touch()
        host.work("--lease 2")
        assert told(host.queue.follow(id, timeout=PATIENCE)) == RESTARTED
    assert first.stop() == 0
    assert told(host.queue.follow(id)) == RESTARTED
