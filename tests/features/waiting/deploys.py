"""
Stepped workers of an application with throttled jobs, which a test starts and stops.
"""

from __future__ import annotations

from sqlqueue import Queue
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.support.stepped import SteppedWorker

HOUR = 3600


def hourly(count=1, **options):
    return RateLimited(count, per=HOUR, **options)


class Fleet:
    """Deploys of one application on one database. `started` has the labels of the jobs whose handlers were called."""

    def __init__(self, queue, url, stack):
        self.queue, self.started, self.workers = queue, [], []
        self._url, self.stack = url, stack

    def deploy(self, *middleware, queues=None, others=(), name="job", settings=(), **options):
        """Start a worker with these `settings`, whose job has this middleware. `others` has that of further jobs, by name."""
        queue = self.stack.enter_context(Queue(self._url))

        def job(label: str):
            self.started.append(label)
            if label == "broken":
                raise ConnectionError

        for each, layers in {name: middleware, **dict(others)}.items():
            queue.job(name=each, middleware=list(layers), **options)(job)
        worker = SteppedWorker(queue, queues, name=f"worker-{len(self.started)}-{id(queue)}", **dict(settings))
        self.workers.append(worker.__enter__())
        return worker

    def stop(self, worker):
        self.workers.remove(worker)
        worker.__exit__(None)

    def push(self, *labels, name="job", **options):
        with self.queue.begin() as session:
            return [self.queue.push_named(session, name, {"label": label}, **options).id for label in labels]

    def work(self, seconds=0.3):
        """Returns the jobs that start while so much time passes for the workers, and none for the database."""
        before = len(self.started)
        for _ in range(max(round(seconds / 0.3), 1)):
            for worker in self.workers:
                worker.advance(0.3)
        return self.started[before:]

    def wait(self, seconds=HOUR):
        """Let time pass for everybody. No repair runs, so the jobs that are returned were woken by a timer."""
        Clock(self.queue).advance(seconds)
        for worker in self.workers:
            worker.now += seconds
            worker.stalled |= {"maintenance", "heartbeat"}
        return self.work()

    def repair(self):
        """Five seconds in which the workers repair. Returns the jobs that start."""
        for worker in self.workers:
            worker.stalled -= {"maintenance"}
        return self.work(5)

    def state(self, id):
        job = self.queue.lookup(id)
        return job.state, job.attempts


def labels(prefix, count):
    return [f"{prefix}{number}" for number in range(count)]
