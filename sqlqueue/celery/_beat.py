"""
Turns Celery's `beat_schedule` into sqlqueue schedules.

Each pushes a small job that lets Celery's scheduler send the task, in the transaction that completes that job. So the
task is sent once for each due time, with its signals, its lazy arguments and an id of its own.
"""

from collections.abc import Set
from itertools import groupby

from sqlalchemy import Connection

from celery import Celery, beat, schedules
from sqlqueue._model.jobs.job import Job
from sqlqueue._model.jobs.options import NO_PUSH_OPTIONS
from sqlqueue._queue import parts_of
from sqlqueue._schedules.rules import Rule, cron_rule, interval_rule
from sqlqueue._schedules.values import Schedule
from sqlqueue._tasks.bridge import Bridge
from sqlqueue._tasks.text import job_name
from sqlqueue.errors import NotConfigured, OptionError

__all__ = ["Beat"]

PRIORITY = 100  # or the task would wait twice behind a backlog
USE_BEAT = "leave out schedules=True, and run «celery beat»"


class Beat:
    def __init__(self, app: Celery, bridge: Bridge) -> None:
        self._app = app
        self._bridge = bridge
        self._scheduler: beat.Scheduler | None = None

    def _register_tick(self) -> Job[..., None]:
        queue = self._bridge.queue

        @queue.job(
            name="sqlqueue.celery.beat",
            priority=PRIORITY,
            isolated=False,
            on_deadline="discard",
            keep=0,
            retry_on=Exception,
        )
        def tick(connection: Connection, entry: str) -> None:
            assert self._scheduler is not None
            with queue.joining(connection):
                self._scheduler.apply_async(self._scheduler.schedule[entry], advance=False)

        return tick

    def declare(self) -> None:
        """
        Register the entries of `beat_schedule` as schedules.

        Raises:
            NotConfigured: an entry needs Celery's own scheduler.
        """
        conf = self._app.conf
        parts = parts_of(self._bridge.queue)
        if self._scheduler is not None and self._scheduler.schedule.keys() >= conf.beat_schedule.keys():
            return
        if not str(conf.beat_scheduler).startswith("celery.beat"):
            raise NotConfigured(f"sqlqueue cannot read the schedules of a custom beat_scheduler: {USE_BEAT}")
        if parts.shards and self._bridge.default_shard is None:
            raise OptionError(
                "default_shard: with shards, schedules=True needs one, or each task would be sent on all of them"
            )
        sender = self._register_tick()
        scheduler = beat.Scheduler(self._app, lazy=True)
        scheduler.setup_schedule()
        for name, entry in scheduler.schedule.items():
            task = self._app.tasks.get(entry.task)
            options = {"queue": getattr(task, "queue", None), **entry.options}
            queue = self._app.amqp.router.route(dict(options), entry.task, entry.args, entry.kwargs, task).get("queue")
            route = parts.registry.routed(job_name(entry.task), NO_PUSH_OPTIONS)
            usual = conf.task_default_queue
            uses_default = queue is None or queue.name == usual
            chosen = (route.queue or usual) if uses_default else queue.name
            expires = options.get("expires", getattr(task, "expires", None))
            job = sender.options(deadline=expires) if isinstance(expires, int | float) else sender
            tick = job.options(queue=chosen).bind(name)
            catch_up = conf.beat_cron_starting_deadline is None or not isinstance(entry.schedule, schedules.crontab)
            shard = options.get("shard") or route.shard or self._bridge.default_shard
            rule = self._rule(name, entry.schedule)
            made = Schedule(job_name(name), rule, lambda tick=tick: tick, catch_up, shard=shard)  # type: ignore[misc]
            parts.schedules.add(made, may_be_late=False)
        self._scheduler = scheduler

    def _rule(self, name: str, when: schedules.BaseSchedule) -> Rule:
        conf = self._app.conf
        if type(when) is schedules.schedule:
            return interval_rule(name, when.run_every)
        if type(when) is not schedules.crontab or when.nowfun is not None:
            raise NotConfigured(f"schedule {name} is neither an interval nor a plain crontab: {USE_BEAT}")
        if not (conf.timezone or conf.enable_utc):
            raise NotConfigured(f"schedule {name}: workers may differ in their local time, so set Celery's timezone")
        fields = [
            _field(when.minute, 60),
            _field(when.hour, 24),
            _field(when.day_of_month, 31),
            _field(when.month_of_year, 12),
        ]
        weekdays = "*" if len(when.day_of_week) == 7 else ",".join(map(str, sorted(when.day_of_week)))
        both = "&" if "*" not in (fields[2], weekdays) else ""
        return cron_rule(name, f"{' '.join(fields)} {both}{weekdays}", conf.timezone or "UTC")


def _field(values: Set[int], count: int) -> str:
    if len(values) == count:
        return "*"
    consecutive = groupby(enumerate(sorted(values)), lambda pair: pair[1] - pair[0])
    runs = [[value for _, value in run] for _, run in consecutive]
    return ",".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)
