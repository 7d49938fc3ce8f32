"""
One pattern at work: its producer, its workers and the network to their database, all in real processes.
"""

import os
import re
import signal
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from sqlalchemy import make_url

from sqlqueue import Queue
from tests.bad_days.patterns import ledger
from tests.support.async_drivers import ONE_ASYNC_DRIVER
from tests.support.network import Network
from tests.support.paths import ROOT
from tests.support.servers import free_port
from tests.support.startup import python_path
from tests.support.startup.preloaded import start_python
from tests.support.workers import PATIENCE, eventually

PATTERNS = Path(__file__).with_name("patterns")
DJANGO_MODELS = "from django.db import models\nclass Order(models.Model):\n    receipts = models.IntegerField(default=0)\n"


class Shop(ExitStack):
    """
    Args:
        patience: seconds after which a job counts as stuck.
    """

    def __init__(self, pattern, database, folder, release, *, lease, patience=PATIENCE):
        super().__init__()
        self.pattern, self.database, self.folder = pattern, database, folder
        self._release, self._lease, self._patience = release, lease, patience
        self.orders = []
        self.has_server = database.name != "sqlite"
        self.network = self.enter_context(Network(database.url)) if self.has_server else None
        self.queue = self.enter_context(Queue(database.url))
        self.worker = None
        (folder / "ledger.txt").touch()
        self._log = self.enter_context((folder / "log.txt").open("a"))
        self.callback(lambda: print(self.log))  # pytest shows it after a failure
        self._copy_recipe()
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self._producer = self._start("producer", pattern.module, pattern.job, url=database.url, **pipes)
        self.push()

    @property
    def log(self):
        return (self.folder / "log.txt").read_text()

    def await_log(self, text, times=1):
        eventually(lambda: len(re.findall(text, self.log)) >= times, f"the log has {text!r}")

    def push(self, *orders):
        self.orders += orders
        print(*orders, file=self._producer.stdin, flush=True)
        assert self._producer.stdout.readline() == "pushed\n"

    # --- workers

    def start_worker(self, module=None):
        module = module or self.pattern.module
        url = self.network.url if self.has_server else self.database.url
        if module == "with_fastapi":
            command = ("uvicorn", f"{module}:app", "--port", str(free_port()))
        else:
            # One slot for each job that is held, so that later jobs get the threads of those.
            options = ("--concurrency", "2" if self.has_server else "1", "--lease", str(self._lease), "--poll-max", "0.1")
            command = ("sqlqueue", "work", "--app", f"{module}:queue", *options)
        self.worker = self._start(*command, url=url, stdout=self._log)

    def stop_worker(self, number=signal.SIGTERM):
        self.worker.send_signal(number)
        self.worker.wait(PATIENCE)

    # --- jobs

    def hold_halfway(self, order):
        """Push an order, and wait until its job has done half of its work."""
        (self.folder / f"hold-{order}").touch()
        self.push(order)

        def is_halfway():
            assert self.queue.find(), f"order {order} has ended before it was halfway"
            return (order, 0) in ledger.notes("halfway", self.folder)

        eventually(is_halfway)

    def release(self, *orders, fails=False):
        for order in orders:
            if fails:
                (self.folder / f"fail-{order}").touch()
            (self.folder / f"hold-{order}").unlink(missing_ok=True)

    def finish(self, but=0):
        """Wait until only so many jobs are left. A list takes two statements, so it can miss a job and the one that this has pushed."""
        deadline = time.monotonic() + self._patience
        while len(left := self.queue.find()) > but or not (but or self.queue.wait_empty(0)):
            assert time.monotonic() < deadline, f"jobs are stuck: {left}"
            self._hurry()
            time.sleep(0.05)

    def _hurry(self):
        """Skip the backoffs. The days call this only while the database works, so no attempt is wasted by it."""
        for job in (*self.queue.find(state="retrying"), *self.queue.find(state="delayed")):
            self.queue.run_now(job.id)

    # --- processes

    def _start(self, module, *arguments, url, **streams):
        async_url = make_url(url).difference_update_query(["ssl_disabled"])
        async_url = async_url.set(drivername=f"{async_url.get_backend_name()}+{ONE_ASYNC_DRIVER[self.database.name][0]}")
        async_url = async_url.render_as_string(hide_password=False)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("SQLQUEUE_")} | {
            "PYTHONPATH": python_path(self._release.packages, PATTERNS),
            "DATABASE_URL": async_url if self.pattern.module == "with_fastapi" else url,
            "SYNC_DATABASE_URL": url,
            "ASYNC_DATABASE_URL": async_url,
            "LEASE": str(self._lease),
        }
        process = start_python("-m", module, *arguments, cwd=self.folder, env=environment, stderr=self._log, **streams)
        self.enter_context(process)
        self.callback(process.kill)
        return process

    def _copy_recipe(self):
        page = self.pattern.section.partition("#")[0]
        if self.pattern.module not in ("with_fastapi", "with_flask", "with_pyramid", "with_django"):
            return
        (self.folder / "shop").mkdir()
        (self.folder / "shop/models.py").write_text(DJANGO_MODELS)  # the other pages have their own
        text = (ROOT / "docs" / page).read_text()
        for name, code in re.findall(r"^```python\n# (\S+\.py)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
            (self.folder / name).write_text(code)
