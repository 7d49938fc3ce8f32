"""
Resolves `--app` to the Queue of a Celery application or a Dramatiq broker.
"""

import re
import sys
from contextlib import suppress
from types import ModuleType
from typing import Any

from sqlqueue._queue import Queue

from .app_lookup import App, app_of, find_queues, import_value
from .errors import WrongUsage

__all__ = ["NO_LIBRARY", "import_task_app"]

NO_LIBRARY = (
    "the application has neither an attached Celery application nor a SqlQueueBroker: "
    "name its module, and use the settings with which it sends to the database, also for hand-back"
)


def import_task_app(app: re.Match[str], setting: str) -> App:
    """
    Import `--app`, which here may also be what `celery -A` or `dramatiq` takes.
    """
    value = import_value(app, setting)
    is_bare_module = isinstance(value, ModuleType) and not find_queues(value)  # first, as it resolves lazy imports
    queues = {*_celery_queues(value), *_dramatiq_queues(value)}
    if len(queues) > 1:
        raise WrongUsage(f"{setting}: its tasks use several Queues; name one application or broker as MODULE:NAME")
    if queues:
        return App(app.string, value, queues.pop())
    if is_bare_module or _is_a(value, "celery", "Celery") or _is_a(value, "dramatiq", "Broker"):
        raise WrongUsage(f"{setting}: {NO_LIBRARY}")
    return app_of(value, app, setting)


def _is_a(value: object, module: str, name: str) -> bool:
    """
    An `isinstance` that imports no library, and evaluates no lazy proxy.
    """
    return issubclass(type(value), getattr(sys.modules.get(module), name, ()))


def _celery_queues(value: Any) -> list[Queue]:
    if isinstance(value, ModuleType):
        with suppress(ImportError, AttributeError):  # Celery is not installed, or finds no application
            from celery.app.utils import find_app

            value = find_app(value.__name__)
    if not _is_a(value, "celery", "Celery"):
        return []
    value.loader.import_default_modules()  # these may attach it
    value.producer_or_acquire  # noqa: B018  # our loader attaches on this use
    # Only an attached application has our bootstep. It is chosen as for a worker, because its queue may have several.
    return [step.choose_application() for step in value.steps["worker"] if hasattr(step, "choose_application")]


def _dramatiq_queues(value: object) -> list[Queue]:
    candidates: list[Any] = [value]
    if isinstance(value, ModuleType):
        candidates += vars(value).values()
    if isinstance(value, ModuleType | None):  # a function that sets the broker up may return nothing
        candidates.append(getattr(sys.modules.get("dramatiq.broker"), "global_broker", None))
    brokers = [one for one in candidates if _is_a(one, "sqlqueue.dramatiq", "SqlQueueBroker")]
    return [broker._bridge.queue for broker in brokers]  # noqa: SLF001  # hidden from users, not from this package
