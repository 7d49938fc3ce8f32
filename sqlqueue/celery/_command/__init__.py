"""
`celery worker` on sqlqueue.

Celery's own worker object reads the flags, sets up logging, sends Celery's signals, runs the bootsteps and handles OS
signals. Only its pool and its consumer are replaced.

    pool.py        forks the template at the point where Celery would fork its children
    consumer.py    runs our worker until Celery or that worker wants to end
    main_loop.py   keeps Celery's thread meanwhile, and passes its shutdown on
    options.py     turns the flags into that worker's options
    spawning.py    lets a child that is not forked find the application
"""

from typing import Any

from sqlqueue._model.logs import log
from sqlqueue._queue import parts_of
from sqlqueue._tasks.bridge import each_shard
from sqlqueue.celery._differences import check_any_worker, check_consumer_steps, consumer_extensions
from sqlqueue.celery._library import CeleryLibrary
from sqlqueue.celery._logs import log_like_celerys_worker
from sqlqueue.cli.hosted import set_up_loggers
from sqlqueue.errors import NotConfigured

from .consumer import Consumer
from .options import check_flags, read_setup
from .pool import pool_like

__all__ = ["hand_over"]


def hand_over(controller: Any, library: CeleryLibrary) -> None:
    """
    Make Celery's worker object create our pool and our consumer.
    """
    if hasattr(controller, "setup_logging"):  # the worker of a test leaves logging alone
        log_like_celerys_worker()  # first, as it decides which level our loggers inherit
        set_up_loggers()
    keeps_broker = library.queues is not None
    check_consumer_steps(library.app, keeps_broker=keeps_broker)
    wants_events = controller.task_events
    check_any_worker(library.app, library.queues, has_schedules=library.has_schedules, wants_events=wants_events)
    if problems := "; ".join(consumer_extensions(library.app)):
        if not keeps_broker:
            raise NotConfigured(problems)
        log.warning("this applies to the queues in the database: %s", problems)
    check_flags(controller, has_schedules=library.has_schedules, keeps_broker=keeps_broker)
    setup = read_setup(controller)
    consumer = Consumer(controller, library, setup)
    controller.task_events = False
    controller.use_eventloop = False
    controller.pool_cls = pool_like(controller.pool_cls, consumer.prepare)
    controller.consumer_cls = consumer.attach
    controller.wait_for_soft_shutdown = consumer.wait_for_soft_shutdown
    if hasattr(controller, "ensure_started"):  # the worker of Celery's test fixture
        # Raise if the tables are old or missing, for which the worker would wait.
        for shard in each_shard(library.bridge.queue):
            parts_of(shard).database.refuse_old_tables()
        library.bridge.queue.workers()
        controller.ensure_started = consumer.ensure_started
