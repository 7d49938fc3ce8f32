"""
A Celery application that depends on what its worker does around tasks. It uses Redis if SHOP_BROKER is set, and otherwise sqlqueue.

It writes to files in the current directory. SHOP_SETTINGS has further settings, and SHOP_USES names optional parts.
"""

import asyncio
import ctypes
import json
import logging.config
import os
import signal
import subprocess
import threading
import time
from contextlib import asynccontextmanager
from pathlib import Path

from celery import Celery, bootsteps, chord, signals
from celery.exceptions import SoftTimeLimitExceeded, WorkerShutdown
from celery.utils.log import get_task_logger

USES = os.environ.get("SHOP_USES", "").split()
LOOPS = []
if "django" in USES:
    os.environ["DJANGO_SETTINGS_MODULE"] = __name__
    DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "django.db"}}

app = Celery("shop", broker=os.environ.get("SHOP_BROKER", "memory://"), backend=os.environ.get("SHOP_BACKEND", f"file://{Path.cwd()}"))
app.conf.update(json.loads(os.environ.get("SHOP_SETTINGS", "{}")))
if "SHOP_BROKER" not in os.environ:
    from sqlqueue import Queue
    from sqlqueue.celery import attach

    @asynccontextmanager
    async def lifespan():
        LOOPS.append(asyncio.get_running_loop())
        yield

    queue = Queue(os.environ["SQLQUEUE_URL"], lifespan=lifespan)
    attach(app, queue)
    if "native" in USES:
        queue.job(name="native")(lambda: note("ran", "native"))

seen_signals = []


def note(name, value):
    with Path(f"{name}.notes").open("a") as file:
        file.write(f"{value}\n")


def note_signal(signal, **arguments):
    seen_signals.append(signal.name)
    note(signal.name, arguments.get("how") or os.getpid())
    note("signals", signal.name)


for name in signals.__all__:
    if name.startswith(("celeryd_", "worker_", "heartbeat_", "after_setup_")):
        getattr(signals, name).connect(note_signal)


@signals.after_setup_task_logger.connect
def add_handler(logger, **arguments):
    logger.addHandler(logging.FileHandler("task_log.notes"))


@signals.celeryd_init.connect
def start_sentry(**arguments):
    if "sentry" in USES:
        import sentry_sdk
        from sentry_sdk.integrations.celery import CeleryIntegration

        from tests.support.sentry_transport import Collecting

        sentry_sdk.init(transport=Collecting(), integrations=[CeleryIntegration()], auto_enabling_integrations=False)


@signals.heartbeat_sent.connect
def stop_when_told(**arguments):
    if Path("stop").exists():
        Path("stop").unlink()
        raise WorkerShutdown(0)


if "dictConfig" in USES:
    LOGGING = {"version": 1, "handlers": {"all": {"class": "logging.StreamHandler"}}}
    LOGGING["handlers"]["none"] = {"class": "logging.NullHandler"}
    LOGGING["root"] = {"handlers": ["all" if "root" in USES else "none"], "level": "INFO"}
    LOGGING["loggers"] = (
        {} if "root" in USES else {"celery.worker": {"handlers": ["all"], "level": "CRITICAL" if "quiet" in USES else "INFO"}}
    )
    signals.setup_logging.connect(lambda **arguments: logging.config.dictConfig(LOGGING), weak=False)


class Probe(bootsteps.StartStopStep):
    requires = ("celery.worker.components:Timer", "celery.worker.components:Pool")

    def start(self, worker):
        note("step", f"start {worker.pool.limit}")
        worker.timer.call_repeatedly(0.1, note, ("ticks", worker.hostname))

    def stop(self, worker):
        note("step", "stop")


if "bootstep" in USES:
    app.steps["worker"].add(Probe)

if "pool_call" in USES:

    @signals.worker_ready.connect(weak=False)
    def call_the_pool(sender, **arguments):
        try:
            sender.controller.pool.apply_async(os.getpid)
        except Exception as error:
            note("pool_call", f"{type(error).__name__}: {error}")


@app.task(name="about", bind=True)
def about(self):
    get_task_logger("shop").info("a line of the task")
    print("a printed line")
    in_main_thread = threading.current_thread() is threading.main_thread()
    return {"pid": os.getpid(), "signals": seen_signals, "hostname": self.request.hostname, "in_main_thread": in_main_thread}


@app.task(name="mark")
def mark(label, seconds=0.0):
    note("ran", label)
    time.sleep(seconds)
    note("ran", "end")


def wait():
    try:
        note("waiting", os.getpid())
        while not Path("go").exists():
            time.sleep(0.01)
    finally:
        note("finally", os.getpid())
    return "finished"


if "slow_beat" in USES:
    signals.beat_init.connect(lambda **arguments: wait(), weak=False)

app.task(name="wait")(wait)
app.task(name="wait_late", acks_late=True, reject_on_worker_lost=True)(wait)


@app.task(name="block")
def block():
    try:
        note("waiting", os.getpid())
        time.sleep(60)
    finally:
        note("finally", os.getpid())


@app.task(name="start_chord")
def start_chord():
    chord([mark.si("member")], mark.si("body")).delay()


@signals.before_task_publish.connect
def hold_body(body, **arguments):
    if "body" in body[0]:
        wait()


@app.task(name="sleep")
def sleep(is_stubborn=False):
    while True:
        try:
            time.sleep(60)
        except SoftTimeLimitExceeded:
            if not is_stubborn:
                return "tidied"


@app.task(name="nap", bind=True, default_retry_delay=0)
async def nap(self, seconds, is_stubborn=False):
    if not self.request.retries:
        raise self.retry()
    while True:
        try:
            await asyncio.sleep(seconds)
            return [self.request.id, [asyncio.get_running_loop()] == LOOPS]
        except SoftTimeLimitExceeded:
            if not is_stubborn:
                return "tidied"


@app.task(name="nested")
async def nested():
    return nap.apply((0,), retries=1).get(disable_sync_subtasks=False)[1]


@app.task(name="freeze", acks_late=True)
def freeze():
    if not Path("go").exists():
        note("waiting", subprocess.Popen(["sleep", "60"]).pid)
        ctypes.PyDLL(None).sleep(60)
    return "finished"


@app.task(name="crash", bind=True, default_retry_delay=0)
def crash(self):
    if not self.request.retries:
        os.kill(os.getpid(), signal.SIGKILL)
    return self.request.retries


@app.task(name="stop_worker")
def stop_worker():
    os.kill(os.getppid(), signal.SIGTERM)


@app.task(name="handle_sigterm")
def handle_sigterm():
    signal.signal(signal.SIGTERM, lambda *arguments: note("handled", "SIGTERM"))
    wait()


@app.task(name="fail")
def fail():
    raise KeyError("lost")


@app.task(name="lose_connection")
def lose_connection():
    from django.db import connection

    connection.cursor().execute("SELECT 1")
    connection.connection.close()
    return "queried"
