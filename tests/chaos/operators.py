"""
The operator of a chaos run. It notes each action that has taken effect, or may have, so that the checker excuses only those.
"""

import json
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from random import Random

from sqlalchemy.exc import DBAPIError

from sqlqueue import FailedJob, LockTimeout, Queue
from tests.chaos import chunks
from tests.support.internals import reencrypt_all

FOLLOW_UP = "follow-up"
"""The `on_failure` job. It has the `push` of the job that failed, so the operator leaves it alone."""


def push_of(payload: str) -> str:
    """
    What a job is known by: ids of rows that were rolled back may be used again.
    """
    arguments = json.loads(payload)
    return str(arguments.get("item", arguments)["push"])


def attempt[T](call: Callable[[], T]) -> T | None:
    """
    Returns None after a database error, when the call may or may not have taken effect.
    """
    with suppress(DBAPIError, LockTimeout):
        return call()
    return None


def insist[T](call: Callable[[], T]) -> T:
    while (answer := attempt(call)) is None:
        time.sleep(0.1)
    return answer


@dataclass
class Operator:
    queue: Queue
    dice: Random
    note: Callable[..., None]
    queues: Sequence[str]
    cleared: str
    movable: Sequence[str] = ()
    """The queues between which a retry may move jobs. They have the same workers, and none is cleared."""

    def act(self) -> None:
        weights = {self.retry: 6, self.cancel: 6, self.forget: 1, self.clear: 2, self.cancel_batch: 1, self.pause: 1, self.resume: 3}
        weights |= {self.delete: 6, self.reencrypt: 2}
        attempt(self.dice.choices(list(weights), list(weights.values()))[0])

    def reencrypt(self) -> None:
        assert not reencrypt_all(self.queue).unreadable

    def cancel(self) -> None:
        jobs = self.queue.find(state=self.dice.choice(("running", "running", "waiting", None)))
        jobs = [job for job in jobs if job.name != FOLLOW_UP]
        if not jobs or (arguments := self.queue.arguments(id := self.dice.choice(jobs).id)) is None:
            return
        if attempt(lambda: self.queue.cancel(id)) is not False:
            self.note("cancelled", which=push_of(json.dumps(arguments)))
        if self.dice.random() < 0.3 and (failed := self.queue.failed.get(id)):  # while its handler may still run
            self._retry(failed)

    def delete(self) -> None:
        jobs = self.queue.find(state=self.dice.choice(("waiting", "waiting", None)))
        jobs = [job for job in jobs if job.name not in (FOLLOW_UP, *chunks.NAMES)]
        if not jobs or (arguments := self.queue.arguments(id := self.dice.choice(jobs).id)) is None:
            return
        commit = self.dice.random() < 0.75
        deleted = attempt(lambda: self._delete(id, commit=commit))
        if commit and deleted is not False:
            self.note("deleted", push=push_of(json.dumps(arguments)), confirmed=time.time() if deleted else None)

    def _delete(self, id: int, *, commit: bool) -> bool:
        with self.queue.begin() as session:
            deleted = self.queue.delete(session, id)
            time.sleep(self.dice.uniform(0, 0.05))  # claims and handovers meet the locked row
            if not commit:
                session.rollback()
        return deleted

    def cancel_batch(self) -> None:
        if batches := self.queue.batches.list(unfinished=True, limit=5):
            batch = self.dice.choice(batches)
            if attempt(lambda: self.queue.batches.cancel(batch.id)) is not False:
                self.note("cancelled_batches", which=batch.name)

    def clear(self) -> None:
        self.note("cleared", count=attempt(lambda: self.queue.clear(self.cleared)))

    def pause(self) -> None:
        self.queue.pause(self.dice.choice(self.queues))
        self.note("pauses")

    def resume(self) -> None:
        insist(lambda: [self.queue.resume(name) for name in self.queue.paused()])

    def retry(self) -> None:
        if failed := self.queue.failed.list(limit=20):
            self._retry(self.dice.choice(failed))

    def _retry(self, job: FailedJob) -> None:
        to_queue = self.dice.choice((None, *self.movable)) if job.queue in self.movable else None
        began = time.time()
        if attempt(lambda: self.queue.failed.retry(id=job.id, to_queue=to_queue)) or insist(lambda: self._has_left(job)):
            self.note("retried", push=push_of(job.payload), began=began, reason=job.reason)

    def forget(self) -> None:
        if failed := self.queue.failed.list(limit=20):
            job = self.dice.choice(failed)
            if attempt(lambda: self.queue.failed.forget(id=job.id)) or insist(lambda: self._has_left(job)):
                self.note("forgotten", which=push_of(job.payload), reason=job.reason)

    def _has_left(self, job: FailedJob) -> bool:
        still = self.queue.failed.get(job.id)
        return still is None or still.failed_at != job.failed_at  # by now it may have failed again
