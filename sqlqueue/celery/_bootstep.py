"""
The bootstep through which Celery's own worker hands over to sqlqueue. See `_command/`.
"""

import logging
from typing import Any

from celery.utils.nodenames import worker_direct
from celery.utils.text import str_to_list

from celery import bootsteps
from sqlqueue._queue import Queue

from ._applications import Applications
from ._control import check_settings
from ._differences import OWN_STEP
from ._library import CeleryLibrary
from ._processes import FLAGS

__all__ = ["bootstep_for"]


def bootstep_for(applications: Applications, library: CeleryLibrary) -> type:
    class HandOver(bootsteps.Step):  # type: ignore[misc]  # Celery has no types
        name = OWN_STEP

        def __init__(self, controller: Any, **options: object) -> None:
            # Celery constructs all steps after its init signals, and before any step creates its component.
            check_settings(library.app, keeps_broker=library.queues is not None)
            if library.queues is not None and not _names_only(controller, library.queues):
                _report_moved_queues(controller, library.queues)
                return
            from ._command import hand_over  # a process that only sends does not import the worker

            self.choose_application()
            hand_over(controller, library)

        @staticmethod
        def choose_application() -> Queue:
            applications.choose(library)
            return library.bridge.queue

    return HandOver


def _names_only(controller: Any, moved: frozenset[str]) -> bool:
    """
    Whether Celery's worker has `-Q` with only queues that are in the database.
    """
    if (flags := getattr(controller, FLAGS, None)) is not None:
        named = str_to_list(flags.get("queues"))
    else:  # the worker of a test sends no signal with its flags
        named = set(controller.app.amqp.queues.consume_from) - {worker_direct(controller.hostname).name}
    return bool(named) and moved.issuperset(named)


def _report_moved_queues(controller: Any, moved: frozenset[str]) -> None:
    if names := ",".join(sorted(moved.intersection(controller.app.amqp.queues.consume_from))):
        logging.getLogger("celery.worker").warning(  # the application may configure only Celery's loggers
            "this worker takes tasks only from the broker, but new tasks for %s go to the database. "
            "They need a worker of their own: start one with «-Q %s»",
            names,
            names,
        )
