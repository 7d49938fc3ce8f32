"""
sqlqueue's side of benchmarks/output.py: `python -m benchmarks.output_jobs URL write|follow`.
"""

import sys
import threading
from collections.abc import AsyncIterator

from sqlqueue import JobContext, Queue, Worker

from .output_loads import MAX_JOBS, Writers, serve_followers


def write(queue: Queue) -> None:
    writers = Writers()

    @queue.job(name="answer", max_attempts=1)
    def answer(context: JobContext) -> None:
        writers.run_job(lambda: context.step("emit", lambda: writers.emit_all(context.emit)))

    with queue.begin() as session:
        queue.metadata.create_all(session.connection())
    threading.Thread(target=Worker(queue, concurrency=MAX_JOBS).run, daemon=True).start()
    writers.serve(lambda: answer.enqueue_now().id)


def follow(queue: Queue) -> None:
    async def values(id: int) -> AsyncIterator[str]:
        async for item in queue.follow_async(id):
            yield item.value

    serve_followers(values)


if __name__ == "__main__":
    url, role = sys.argv[1:]
    (write if role == "write" else follow)(Queue(url))
