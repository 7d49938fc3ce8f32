"""
Lets a spawned child process of `celery worker` import the application from `-A`.
"""

from collections.abc import Callable, Sequence
from functools import partial

import click
from celery.app.utils import find_app

from celery import Celery
from sqlqueue._queue import Queue
from sqlqueue.celery._differences import OWN_STEP
from sqlqueue.errors import RegistrationError

__all__ = ["queue_factory"]


def queue_factory(app: Celery) -> Callable[[], Queue] | None:
    """
    A function that loads the Queue in a child. None without `-A`, as in `app.worker_main()`: it must then be a global.
    """
    context = click.get_current_context(silent=True)
    path = None if context is None else context.find_root().params.get("app")
    if not isinstance(path, str):
        return None
    return partial(_load, path, [module for module in app.conf.include if module != "__main__"])


def _load(path: str, modules: Sequence[str]) -> Queue:
    app = find_app(path)
    app.conf.include = tuple(modules)
    app.loader.init_worker()
    for step in app.steps["worker"]:
        if str(step) == OWN_STEP:
            queue: Queue = step.choose_application()
            return queue
    raise RegistrationError(f"importing {path} does not attach it to a queue")
