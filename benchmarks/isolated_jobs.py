"""
The jobs of benchmarks/isolated.py, for sqlqueue and for Celery. Each appends the times of its start and its end to a file.
"""

import os
import time
from functools import cache

from celery import Celery

from sqlqueue import Queue

queue = Queue()
app = Celery()
app.conf.update(task_ignore_result=True, task_acks_late=True)  # a job survives its worker, as ours do


@cache
def stamps() -> int:
    return os.open(os.environ["STAMPS"], os.O_APPEND | os.O_WRONLY)


def compute(steps: int) -> None:
    began = time.monotonic()
    sum(number * number for number in range(steps))
    os.write(stamps(), f"{began:19.6f} {time.monotonic():19.6f}\n".encode())


job = queue.job(name="compute")(compute)
job_with_timeout = queue.job(name="compute_with_timeout", timeout=60)(compute)
task = app.task(name="compute")(compute)
