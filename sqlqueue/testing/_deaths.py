"""
`worker_dies`: lets the worker of a drain die, as a killed one would.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Literal, get_args

from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.jobs.job import Job
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import OptionError

__all__ = ["Death", "WorkerDied", "dies_now", "worker_dies"]


Stage = Literal["before_run", "before_settle"]


class Death:
    """
    The death of a worker that a test has asked for.
    """

    def __init__(self, queue: Queue, at: Stage, name: str | None) -> None:
        self.at = at
        """When the worker dies, as given to `worker_dies`."""
        self.died: bool = False
        """The worker has died."""
        self._queue = queue
        self._name = name

    def applies_to(self, queue: Queue, at: Stage, name: str) -> bool:
        is_our_queue = self._queue in (queue, parts_of(queue).root)
        return not self.died and is_our_queue and self.at == at and self._name in (None, name)


class WorkerDied(BaseException):
    """
    Rolls back the transaction of a handler whose worker dies.
    """


@contextmanager
def worker_dies(
    queue: Queue, *, at: Stage = "before_settle", job: Job[..., object] | str | None = None
) -> Iterator[Death]:
    """
    Let the next delivery of `queue.drain` end as if its worker had been killed. The drain ends there.

    The job stays in the table under its lease, as a killed worker leaves it. Move the clock past the lease, and the job
    runs again with its next attempt. So a test can show that its handler may run twice.

    Args:
        at: "before_settle": the handler has run, and its outcome is not written yet. The transaction of a transactional
            handler is rolled back. "before_run": the job is claimed, and its handler is not called.
        job: the job whose worker dies. Without it, the worker dies at the first job.

    Raises:
        AssertionError: at the end of the block, if no worker has died.

    Example:
        ```python
        with worker_dies(queue):
            queue.drain()
        Clock(queue).advance(minutes=2)
        queue.drain()
        assert mails_sent == 1
        ```
    """
    if at not in get_args(Stage):
        raise OptionError(f"at must be {' or '.join(map(repr, get_args(Stage)))}, got {at!r}")
    death = Death(queue, at, job.name if isinstance(job, Job) else job)
    parts_of(queue).deaths.append(death)
    try:
        yield death
    finally:
        parts_of(queue).deaths.remove(death)
    if not death.died:
        raise AssertionError("no worker died: queue.drain() was not called in the block, or no such job was due")


def dies_now(queue: Queue, at: Stage, delivery: Delivery) -> bool:
    """
    Whether a `worker_dies` block kills this delivery's worker now. Each block does so once.
    """
    for death in parts_of(queue).deaths:
        if death.applies_to(queue, at, delivery.name):
            death.died = True
            return True
    return False
