"""
The application of test_dramatiq_command.py. It notes what happens in the file `notes`.
"""

import asyncio
import ctypes
import os
import threading
import time
from pathlib import Path

import dramatiq
from dramatiq import middleware

from sqlqueue import Queue
from sqlqueue.dramatiq import SqlQueueBroker


def note(what):
    with Path("notes").open("a") as notes:
        notes.write(f"{what} {os.getpid()} {threading.get_ident()}\n")


def forked():
    note("fork")
    time.sleep(600)


class Hooks(dramatiq.Middleware):
    forks = (forked,)


HOOKS = "after_process_boot before_worker_boot after_worker_boot before_worker_shutdown after_worker_shutdown"
for hook in [*HOOKS.split(), "after_worker_thread_boot", "before_worker_thread_shutdown"]:
    setattr(Hooks, hook, lambda *arguments, hook=hook: note(hook))

all_notified = threading.Event()


class AfterNotifications(dramatiq.Middleware):
    def before_worker_shutdown(self, broker, worker):
        all_notified.set()


layers = [Hooks(), middleware.AsyncIO(), middleware.TimeLimit(interval=50), middleware.ShutdownNotifications(), AfterNotifications()]
if "dramatiq_prom_port" in os.environ:
    from dramatiq.middleware.prometheus import Prometheus

    layers.append(Prometheus())

url = os.environ["SHOP_URL"]
if url.startswith("redis"):
    from dramatiq.brokers.redis import RedisBroker

    dramatiq.set_broker(RedisBroker(url=url, middleware=layers))
else:
    queue = Queue(url)
    dramatiq.set_broker(SqlQueueBroker(queue, middleware=layers))

dramatiq.actor(note, actor_name="mail", queue_name="mail")
dramatiq.actor(note, actor_name="report", queue_name="reports")


@dramatiq.actor(queue_name="mail")
async def awaiting():
    await asyncio.sleep(0)
    note("awaited")


@dramatiq.actor(queue_name="mail")
def hold():
    try:
        note("held")
        while not Path("go").exists():
            time.sleep(0.01)
        note("finished")
    except middleware.Shutdown:
        note("Shutdown")
        all_notified.wait()  # Dramatiq's loop over the actors to notify fails if one of them ends meanwhile
    except middleware.Interrupt as interrupt:
        note(type(interrupt).__name__)


@dramatiq.actor(queue_name="mail")
def declare():
    dramatiq.actor(note, actor_name="late", queue_name="late").send("late")


@dramatiq.actor(queue_name="mail")
def freeze():
    ctypes.PyDLL(None).sleep(600)
