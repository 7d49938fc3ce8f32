"""
The shop with a larger limit, a job that fails, and a schedule, for workers of several releases.
"""

from shop import queue, slow, write
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext


@queue.job(name="pair", limit=2)
def pair(label: str):
    slow(label)


@queue.job(name="broken", max_attempts=3, backoff=Fixed(0))
def broken():
    raise ConnectionError


@queue.job(name="tick")
def tick(context: JobContext, session: Session, kind: str):
    write(session, f"{kind} {context.headers['scheduled_at']}")


queue.schedule("tick", tick.bind("declared"), every=1)
