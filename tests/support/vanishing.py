"""
Lets a worker look as if it had vanished, and another one check on it.
"""

import time

import sqlalchemy as sa

from tests.support.internals import after, tables_of

PAY = sa.text("UPDATE silent_accounts SET balance = balance + 1")


def miss_heartbeats(observer, queue, worker, seconds):
    workers = tables_of(queue).workers
    with observer.connect() as connection:
        connection.execute(workers.update().where(workers.c.id == worker.worker.name).values(heartbeat=after(-seconds * 1_000_000)))


def watch(worker, seconds=(0, 16)):
    """Look for vanished workers, with so much time in between. A session counts as silent at once."""
    worker.services.vanished.session_silence = 0
    for pause in seconds:
        worker.now += pause
        worker.step("heartbeat")
        worker.services.vanished.run()
    time.sleep(0.3)  # a server ends a session in the background
