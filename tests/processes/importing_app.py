"""
An application with a job of each kind. Each process notes the modules of sqlqueue that it imports after its start.
"""

import os
import sys
from datetime import timedelta

from sqlalchemy.orm import Session

import sqlqueue
from sqlqueue import JobContext, Queue, batch, chain
from sqlqueue.middleware import RateLimited

queue = Queue(os.environ["SQLQUEUE_URL"], keep=60, keep_failed=60)


def note(name, line):
    with open(f"{name}.notes", "a") as file:
        file.write(f"{line}\n")


class LateImports:
    @staticmethod
    def find_spec(name, path, target=None):
        if name.startswith("sqlqueue."):
            note("imported", name)


@queue.job(name="plain")
def plain() -> int:
    return 1


@queue.job(name="awaiting", timeout=60)
async def awaiting() -> None:
    await queue.stats_async()


@queue.job(name="failing", max_attempts=2, backoff=lambda attempt: 0, on_failure=plain)
def failing() -> None:
    raise ValueError


@queue.job(name="limited", limit=1, middleware=[RateLimited(100, per=1)])
def limited() -> None: ...


@queue.job(name="scheduled", schedule=timedelta(seconds=1))
def scheduled() -> None:
    note("scheduled", "ran")


@queue.job(name="sending")
def sending(session: Session) -> None:
    failing.push(session)
    queue.once(session, "key")
    queue.signal(session, "signal")
    queue.post(session, "mailbox")
    for key in ("first", "second"):
        pushed = plain.options(unique="moved", on_conflict="replace", ordered_by=key, delay=600).push(session)
    assert queue.delete(session, pushed.id)
    queue.schedules.set(session, "stored", "0 3 * * *", plain.bind())


@queue.job(name="administering")
def administering() -> None:
    id = plain.options(delay=600).enqueue_now().id
    assert queue.cancel(id)
    assert isinstance(queue.failed.get(id), sqlqueue.FailedJob)
    assert queue.result(queue.finished.list(name="plain")[0].id) == 1


@queue.job(name="everything")
def everything(context: JobContext) -> None:
    keyed = [plain.options(**options).bind() for options in ({"unique": True}, {"ordered_by": "key"}, {"ordered_by": "key"})]
    members = batch([*keyed, limited.bind(), limited.bind(), awaiting.bind()])
    context.step("push", lambda: chain(members, administering.bind(), sending.bind()).enqueue_now().id)
    context.wait_for("signal", timeout=600)
    note("done", "everything")


if __name__ == "__main__":  # an embedded worker, without the imports of the command line
    worker = sqlqueue.Worker(queue)
    sys.meta_path.insert(0, LateImports)
    worker.run()
else:
    sys.meta_path.insert(0, LateImports)
