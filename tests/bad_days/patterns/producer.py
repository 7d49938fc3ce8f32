"""
`python -m producer MODULE JOB` creates the tables, and then pushes that job for the orders on each line of its input.
"""

import sys
from importlib import import_module

import sqlalchemy as sa
from ledger import Base, url

application = import_module(sys.argv[1])
job = getattr(application, sys.argv[2])
engine = sa.create_engine(url())
Base.metadata.create_all(engine)
application.queue.metadata.create_all(engine)
engine.dispose()
for line in sys.stdin:
    for order in map(int, line.split()):
        push = job.delay if hasattr(job, "delay") else job.enqueue_now
        push(order)
    print("pushed", flush=True)
