"""
The jobs and the worker of benchmarks/steps.py: `python -m benchmarks.steps_jobs URL FOLDER KIND [JOBS STEPS CONCURRENCY]`.
"""

import sys
from collections.abc import Callable, Iterable
from datetime import timedelta
from pathlib import Path

from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue, Worker

from .contestants.orders import BUSINESS
from .contestants.ours import ORDER, count_statements
from .stamps import Stamps

KEY = "paid:"


def awaiting_payment(stamp: Callable[[int], None]) -> Callable[[JobContext, int], None]:
    def order(context: JobContext, number: int) -> None:
        stamp(context.wait_for(f"{KEY}{number}", timeout=timedelta(days=3)))

    return order


def run_steps(queue: Queue, stamp: Stamps, kind: str, sizes: Iterable[str]) -> None:
    count, steps, concurrency = map(int, sizes)

    def plain(number: int) -> int:
        stamp(number)
        return number

    def writing(session: Session, number: int) -> int:
        stamp(number)
        session.execute(ORDER, {"note": "an order"})
        return number

    @queue.job(name="workflow")
    def workflow(context: JobContext, first: int) -> None:
        for number in range(first, first + steps):
            context.step(f"step {number - first}", writing if kind == "writing" else plain, number)

    with queue.begin() as session:
        queue.metadata.create_all(session.connection())
        BUSINESS.create(session.connection())
        queue.push_many(session, map(workflow.bind, range(0, count * steps, steps)))
    Worker(queue, concurrency=concurrency).run()


def main(url: str, folder: str, kind: str, *sizes: str) -> None:
    queue, stamp = Queue(url), Stamps(Path(folder))
    if kind == "idle":
        count_statements(Path(folder, "counts"))
        queue.job(name="order")(awaiting_payment(stamp))
        Worker(queue).run()
    else:
        run_steps(queue, stamp, kind, sizes)


if __name__ == "__main__":
    main(*sys.argv[1:])
