"""
The no-op task of benchmarks/tasks.py. The environment chooses its library, and whether Redis or sqlqueue stores its messages.

`python -m benchmarks.tasks_noop COUNT` sends the backlog.
"""

import os
import sys
from contextlib import ExitStack
from pathlib import Path

from .stamps import Stamps

redis_url = os.environ.get("REDIS_URL")
stamp = Stamps(Path(os.environ["STAMPS"]))
if "LARGE" in os.environ:
    import psycopg  # noqa: F401  # an application that has a database
    import sqlalchemy.orm  # noqa: F401

    ballast = [os.urandom(1000) for _ in range(135_000)]  # with the imports, 200 MB
if not redis_url:  # the library's own worker must not pay for our imports
    from sqlqueue import Queue

    queue = Queue(os.environ["SQLQUEUE_URL"])


def noop(number: int) -> None:
    stamp(number)


if os.environ["LIBRARY"] == "celery":
    from celery import Celery

    app = Celery(broker=redis_url)
    app.conf.update(worker_pool=os.environ["POOL"], task_acks_late="ACKS_LATE" in os.environ)
    send = app.task(name="noop")(noop).delay
    if not redis_url:
        from sqlqueue.celery import attach

        attach(app, queue)
else:
    import dramatiq

    if redis_url:
        from dramatiq.brokers.redis import RedisBroker

        dramatiq.set_broker(RedisBroker(url=redis_url))
    else:
        from sqlqueue.dramatiq import SqlQueueBroker

        dramatiq.set_broker(SqlQueueBroker(queue))
    send = dramatiq.actor(noop).send

if __name__ == "__main__":
    with ExitStack() as stack:
        if not redis_url:  # one commit, to save time
            stack.enter_context(queue.joining(stack.enter_context(queue.begin())))
        for number in range(int(sys.argv[1])):
            send(number)
