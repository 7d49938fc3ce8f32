"""
The producer and the watcher of the outage scenario. Both connect directly.
"""

from __future__ import annotations

import json
import math
import time

import sqlalchemy as sa

from tests.chaos.network_checker import Note
from tests.chaos.network_jobs import effects
from tests.chaos.outage_checker import Job
from tests.chaos.outage_jobs import build_application
from tests.support.internals import tables_of


class Load:
    """Pushes jobs, and keeps what is known of each."""

    def __init__(self, url, folder):
        self.engine = sa.create_engine(url, isolation_level="READ COMMITTED")
        self.queue, self._celery = build_application(self.engine)
        self.jobs = {}
        self.rows = []
        """The jobs table at the last `watch`."""
        self._tables = tables_of(self.queue)
        self._folder = folder
        self._read = {}
        effects.create(self.engine)
        self._tables.metadata.create_all(self.engine)

    def close(self):
        self.queue.close()
        self.engine.dispose()

    def push(self, kind, until=None, key=None, queue="default", count=1):
        arguments = {"until": until, "key": key}
        options = {"ordered_by": key} if kind.endswith("ordered") else {}
        with self.queue.begin() as session, self.queue.joining(session):
            for _ in range(count):
                if kind in self._celery.tasks:
                    self._celery.tasks[kind].delay(**arguments)
                    job_id = session.scalar(sa.select(sa.func.max(self._tables.jobs.c.id)))  # nobody else pushes before the outage
                else:
                    job_id = self.queue.push_named(session, kind, arguments, queue=queue, **options).id
                self.jobs[job_id] = Job(job_id, kind, key)

    def watch(self):
        jobs = self._tables.jobs.c
        with self.engine.connect() as connection:
            self.rows = connection.execute(sa.select(jobs.id, jobs.name, jobs.reserved_until)).all()
        present = {row.id for row in self.rows}
        for job in self.jobs.values():
            if job.gone == math.inf and job.id not in present:
                job.gone = time.time()
        for journal in self._folder.glob("*.journal"):
            lines = journal.read_text().split("\n")[:-1]  # the last one may be incomplete
            for line in lines[self._read.get(journal, 0) :]:
                facts = json.loads(line)
                self.jobs[facts.pop("job")].notes.append(Note(**facts))
            self._read[journal] = len(lines)

    def leased(self, kind):
        return sum(row.name == kind and row.reserved_until is not None for row in self.rows)

    def collect(self):
        self.watch()
        with self.engine.connect() as connection:
            for job_id in connection.scalars(sa.select(effects.c.job)):
                self.jobs[job_id].effects += 1
            for row in connection.execute(sa.select(self._tables.failed)):
                job = self.jobs.setdefault(row.id, Job(row.id, row.name, gone=time.time()))  # a worker may have pushed it
                job.failure = f"{row.reason}: {row.error_message}"
        return list(self.jobs.values())
