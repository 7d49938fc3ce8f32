"""
The no-op task of benchmarks/tasks.py. The environment chooses its library, and whether Redis or sqlqueue stores its messages.

`python -m benchmarks.tasks_noop COUNT` sends the backlog.
"""

from __future__ import annotations

import os
import sys
from contextlib import ExitStack
from pathlib import Path

from sqlqueue import Queue

from .stamps import Stamps

queue = Queue(os.environ.get("SQLQUEUE_URL"))
redis_url = os.environ.get("REDIS_URL")
stamp = Stamps(Path(os.environ["STAMPS"]))


def noop(number: int) -> None:
    stamp(number)


if os.environ["LIBRARY"] == "celery":
    from celery import Celery

    from sqlqueue.celery import attach

    app = Celery(broker=redis_url)
    app.conf.update(worker_pool=os.environ["POOL"], task_acks_late="ACKS_LATE" in os.environ)
    send = app.task(name="noop")(noop).delay
    if not redis_url:
        attach(app, queue)
else:
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    from sqlqueue.dramatiq import SqlQueueBroker

    dramatiq.set_broker(RedisBroker(url=redis_url) if redis_url else SqlQueueBroker(queue))
    send = dramatiq.actor(noop).send

if __name__ == "__main__":
    with ExitStack() as stack:
        if not redis_url:  # one commit, to save time
            stack.enter_context(queue.joining(stack.enter_context(queue.begin())))
        for number in range(int(sys.argv[1])):
            send(number)
