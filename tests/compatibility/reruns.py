"""
A kept job that one release runs and another pushes again.
"""

from shop import queue

from sqlqueue import JobContext, Retry

seen = []


@queue.job(name="look", keep=600)
def look(context: JobContext, value):
    seen.append([context.attempt, repr(value), context.headers["tenant"]])
    if context.attempt == 1:
        raise Retry(delay=0)


def push():
    look.options(headers={"tenant": "north"}, ordered_by="a key").enqueue_now(7)


def run():
    queue.drain()
    return seen


def origins():
    return [[job.id, job.rerun_of] for job in queue.finished.list()]
