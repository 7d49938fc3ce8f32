"""
The parts of a queue that a push does not need. They are imported and built on first use.
"""

from collections.abc import Callable

import sqlalchemy as sa

from sqlqueue._admin.batches import Batches
from sqlqueue._admin.controls import Controls
from sqlqueue._admin.failed.changed_retries import ChangedRetries
from sqlqueue._admin.failed.failed_jobs import FailedJobs
from sqlqueue._admin.finished_jobs import FinishedJobs
from sqlqueue._admin.jobs.failed_counts import FailedCounts
from sqlqueue._admin.output.following import Followers
from sqlqueue._admin.reports import Reports
from sqlqueue._admin.reruns import Reruns
from sqlqueue._admin.results import Results
from sqlqueue._consumer.deliveries import Deliveries
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.telemetry.event_bus import Listeners
from sqlqueue._producer.pusher import Pusher
from sqlqueue._schedules.declared import DeclaredSchedules
from sqlqueue._schedules.schedules import Schedules

__all__ = ["AdminParts", "JoinedReports"]


class AdminParts:
    """
    The objects behind a queue's reports, administration and `claim()`. Each shard has its own.
    """

    def __init__(
        self,
        database: QueueDatabase,
        registry: Registry,
        listeners: Listeners,
        pusher: Pusher,
        declared: DeclaredSchedules,
    ) -> None:
        self.deliveries: Deliveries = Deliveries(database, registry, listeners)
        self.reports: Reports = Reports(database, registry)
        self.controls: Controls = Controls(database, registry, self.deliveries.follow_up)
        self.changed_retries: ChangedRetries = ChangedRetries(database, registry, pusher.max_payload)
        self.failed: FailedJobs = FailedJobs(database, registry, self.changed_retries)
        self.failed_counts: FailedCounts = FailedCounts(database)
        self.reruns: Reruns = Reruns(database, pusher)
        self.finished: FinishedJobs = FinishedJobs(self.reports, self.reruns)
        self.results: Results = Results(database, registry)
        self.output: Followers = Followers(database)
        self.batches: Batches = Batches(database, pusher, self.results)
        self.schedules: Schedules = Schedules(database, registry, pusher, declared)


class JoinedReports:
    """
    Looks up jobs and results on the caller's connection.
    """

    def __init__(self, database: QueueDatabase, registry: Registry, connection: sa.Connection) -> None:
        joined = _JoinedDatabase(database, connection)
        self.reports: Reports = Reports(joined, registry)
        self.results: Results = Results(joined, registry)


class _JoinedDatabase(QueueDatabase):
    """
    A queue's database that reads on the caller's connection, and so sees what the caller has not committed.
    """

    def __init__(self, database: QueueDatabase, connection: sa.Connection) -> None:
        super().__init__(database.tables, session_factory=None, shard=database.shard)
        self._connection = connection

    def read[T](self, operation: Callable[[sa.Connection], T], /, *, autocommit: bool = False) -> T:
        return operation(self._connection)
