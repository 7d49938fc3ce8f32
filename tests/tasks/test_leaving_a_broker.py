"""
Under steady sends, an application moves one queue, then the other, and goes back, by the steps of the recipe.
"""

from __future__ import annotations

import os
import re
import signal
import time
from collections import Counter
from contextlib import ExitStack, suppress

import pytest

from tests.support.brokers import RabbitMQ, Redis
from tests.support.hosts import descendants_of, host  # noqa: F401  # a fixture
from tests.support.paths import ROOT
from tests.support.workers import eventually

pytestmark = [pytest.mark.release_only, pytest.mark.databases("postgresql")]

MODULE = "tests.tasks.moving_shop"
RECIPE = ROOT / "docs/recipes/leaving-a-broker.md"


class Deployment:
    def __init__(self, host, monkeypatch, database, *, has_kills):  # noqa: F811
        self.host = host
        self._setenv = monkeypatch.setenv
        self._database = database
        self._has_kills = has_kills
        self._sender = None

    def configure(self, queues):
        self._setenv("CELERY_LOADER", "sqlqueue.celery.loader:Loader")
        self._setenv("CELERY_SQLQUEUE_URL", self._database.url)
        self._setenv("CELERY_SQLQUEUE_QUEUES", queues)

    def start_worker(self, queues):
        flags = f"-Q {queues} -n w{time.monotonic_ns()}@shop -l info --without-gossip --without-mingle"
        worker = self.host.python("-m", "celery", "-A", MODULE, "worker", *flags.split())
        worker.await_log(r"@shop ready\.")
        return worker

    def restart(self, worker, queues):
        successor = self.start_worker(queues)
        assert worker.stop() == 0
        return successor

    def deploy_sender(self):
        successor = self.host.python("-m", MODULE)
        successor.await_log("sending", 6)
        self.stop_sender()
        self._sender = successor

    def stop_sender(self):
        assert self._sender is None or self._sender.stop() == 0

    def run(self, code):
        program = self.host.python("-u", "-c", code)
        assert program.wait() == 0, program.log
        return program.log

    def carry_revocations_over(self):
        (code,) = re.findall(r'python -c "(.*)"', RECIPE.read_text())
        self.run(code.replace("billing", MODULE))

    def await_idle_worker(self):
        self.run(f"from {MODULE} import app\nwhile any(app.control.inspect(limit=1, timeout=30).active().values()): pass")

    def move(self, command, *arguments, may_kill=True):
        def start():
            return self.host.python("-u", "-m", "sqlqueue", command, "--app", MODULE, "env:SHOP_BROKER", *arguments)

        if self._has_kills and may_kill:
            self._kill_midway(start())
        eventually(lambda: start().wait() == 0, f"{command} leaves nothing")

    def _kill_midway(self, mover):
        """As soon as it has moved a task of the backlog."""
        before = self._backlog()
        while self._backlog() == before and mover.process.poll() is None:
            time.sleep(0.005)
        assert mover.stop(signal.SIGKILL) == -signal.SIGKILL

    def _backlog(self):
        return len(self.host.queue.find(name="backlog", limit=1000))

    def notes(self, name):
        return [(label, float(moment)) for label, moment in map(str.split, self.host.notes(name))]


def kill(worker):
    for pid in (worker.process.pid, *descendants_of(worker.process.pid)):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    worker.wait()


@pytest.fixture(params=["redis", "rabbitmq", "quorum"])
def brokers(request, tmp_path, monkeypatch):
    """Servers of its own, because the commands look at all queues."""
    with ExitStack() as stack:

        def url_of(kind):
            program = kind.find() or pytest.skip(f"{kind.name} is not installed")
            return stack.enter_context(kind(program, tmp_path / kind.name)).url

        redis = url_of(Redis)
        monkeypatch.setenv("SHOP_BACKEND", f"{redis}/1")
        monkeypatch.setenv("SHOP_BROKER", redis if request.param == "redis" else url_of(RabbitMQ))
        monkeypatch.setenv("SHOP_QUORUM", "yes" * (request.param == "quorum"))
        yield


@pytest.mark.usefixtures("brokers")
@pytest.mark.parametrize("has_kills", [False, True], ids=["calm", "kills"])
def test_two_queues_move_in_turn_and_go_back(host, monkeypatch, database, has_kills):  # noqa: F811
    shop = Deployment(host, monkeypatch, database, has_kills=has_kills)
    both = shop.start_worker("mail,pdf")
    shop.run(f"from {MODULE} import *; send_backlog()")
    shop.deploy_sender()

    shop.configure("mail")
    mail = shop.start_worker("mail")
    shop.deploy_sender()
    assert shop.run(f"from {MODULE} import app; print('nodes:', len(app.control.ping(limit=2, timeout=30)))").endswith("nodes: 2\n")
    shop.carry_revocations_over()
    old_pdf = shop.restart(both, "pdf")
    shop.move("take-over", "mail")

    shop.configure("mail,pdf")
    pdf = shop.start_worker("pdf")
    shop.deploy_sender()
    shop.carry_revocations_over()
    mail = shop.restart(mail, "mail")
    kill(old_pdf) if has_kills else old_pdf.stop()
    shop.move("take-over", "pdf", *["--held"] * has_kills)

    shop.configure("")
    both = shop.start_worker("mail,pdf")
    shop.deploy_sender()
    shop.move("hand-back", "mail", "pdf")
    assert (mail.stop(), pdf.stop()) == (0, 0)
    shop.move("hand-back", may_kill=False)
    shop.stop_sender()

    due = dict(shop.notes("sent"))
    later = {label for label in due if label.startswith("tomorrow")}
    with suppress(AssertionError):  # the comparison below names what is missing
        eventually(lambda: due.keys() - later <= dict(shop.notes("ran")).keys())
    shop.await_idle_worker()  # a quorum queue may drop an acknowledgement that Celery sends as it closes its channel
    assert both.stop() == 0
    runs = shop.notes("ran")
    assert dict(runs).keys() == due.keys() - later
    assert [label for label, moment in runs if moment < due[label]] == []
    assert has_kills or [label for label, count in Counter(label for label, _ in runs).items() if count > 1] == []
    assert (host.queue.find(), host.queue.failed.list()) == ([], [])

    shop.configure("mail,pdf")  # to see what the broker still has
    shop.move("take-over", may_kill=False)
    records = [host.queue.lookup(job.id) for job in host.queue.find(limit=10_000)]
    waiting = [(job.task_id, job.available_at.timestamp()) for job in records]
    assert dict(waiting).keys() == later
    assert has_kills or len(waiting) == len(later)
    assert [label for label, moment in waiting if not 0 <= moment - due[label] < 60] == []
    print(f"{len(runs)} runs of {len(due) - len(later)} tasks, and {len(waiting)} messages of {len(later)} for tomorrow")
