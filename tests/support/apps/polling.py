"""
A queue with a unique job that polls. It is a `queue_factory`, so that the job can be isolated.
"""

from sqlqueue import Queue


def polling_queue(url: str, *, isolated: bool) -> Queue:
    queue = Queue(url)

    @queue.job(name="poll", unique="k", isolated=isolated)
    def poll(left: int) -> None:
        if left:
            poll.options(delay=60).enqueue_now(left - 1)

    return queue
