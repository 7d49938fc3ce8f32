"""
Unique jobs that one release pushes and another runs.
"""

from shop import queue

from sqlqueue import JobContext

OPTIONS = [{}, {"headers": {"a": "b"}}, {"unique_until": "started"}]
seen = []


@queue.job(name="look")
def look(context: JobContext, number: int):
    duplicate = look.options(unique=str(number), queue="later").enqueue_now(number)
    seen.append([dict(context.headers), duplicate.created])


def push(on_conflict):
    for number, options in enumerate(OPTIONS):
        look.options(unique=str(number), on_conflict=on_conflict, **options).enqueue_now(number)


def push_plain():
    for number in range(len(OPTIONS)):
        look.options(unique=str(number)).enqueue_now(number)


def run():
    """The headers of each job, and whether its key was free while it ran."""
    queue.drain(queues="default").assert_all_done()
    return seen
