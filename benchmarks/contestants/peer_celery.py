"""
Celery on Redis, with business rows in PostgreSQL. It pushes after their commit, and has no bulk push.
"""

import contextlib
import os
from collections.abc import Callable, Iterator
from functools import cached_property
from typing import Any

import celery.apps.worker
import redis

from ..mix import SLOTS, sleeping
from .base import seconds_of, serve
from .orders import place_orders
from .peers import BUSINESS, ORDER, PsycopgPeer


class CeleryPeer(PsycopgPeer):
    @cached_property
    def broker(self) -> redis.Redis:
        return redis.Redis.from_url(self.settings["redis"])

    def task(self, handler: Callable[[int], None] = lambda number: None) -> Any:
        # These variables would take precedence over the private broker.
        for name in [name for name in os.environ if name.startswith("CELERY_")]:
            del os.environ[name]
        app = celery.Celery("bench", broker=self.settings["redis"])
        # Late acknowledgement makes it at-least-once, like the other queues.
        app.conf.update(task_ignore_result=True, task_acks_late=True, worker_enable_remote_control=False)

        @app.task(name="noop")
        def noop(number: int) -> None:
            handler(number)

        return noop

    def install(self) -> None:
        self.execute(BUSINESS)

    def clear(self) -> None:
        self.execute("TRUNCATE bench_orders")
        self.broker.delete("celery", "unacked", "unacked_index")

    def is_empty(self) -> bool:
        return not self.broker.exists("celery", "unacked")

    def push_each(self, count: int) -> float:
        with self.pusher() as push:

            def push_all(numbers: range) -> None:
                for number in numbers:
                    self.execute(ORDER)
                    push(number)

            push_all(range(20))
            return seconds_of(lambda: push_all(range(count)))

    def push_each_sqlalchemy(self, count: int) -> float:
        with self.pusher() as push:
            return place_orders(self.url, count, after=push)

    def push_bulk(self, count: int) -> float:
        with self.pusher() as push:
            return seconds_of(lambda: [push(number) for number in range(count)])

    @contextlib.contextmanager
    def pusher(self) -> Iterator[Callable[[int], object]]:
        noop = self.task()
        with noop.app.producer_or_acquire() as producer:
            producer.connection.connect()
            yield lambda number: noop.apply_async((number,), producer=producer)

    def work(self, stamp: Callable[[int], None]) -> None:
        """The solo pool hands nothing between processes, which suits jobs that do nothing."""
        self.run(stamp, pool_cls="solo", concurrency=1, prefetch_multiplier=100)

    def work_mixed(self, stamp: Callable[[int], None]) -> None:
        """No job is prefetched behind a long one."""
        self.run(sleeping(stamp), pool_cls="prefork", concurrency=SLOTS, prefetch_multiplier=1)

    def run(self, handler: Callable[[int], None], **pool: Any) -> None:
        alone = {"without_gossip": True, "without_mingle": True, "without_heartbeat": True}
        self.task(handler).app.Worker(hostname=f"{os.getpid()}@bench", loglevel="WARNING", quiet=True, **alone, **pool).start()


if __name__ == "__main__":
    serve(CeleryPeer)
