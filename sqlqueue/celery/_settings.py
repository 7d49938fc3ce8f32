"""
Reads the `sqlqueue_*` settings for our Celery loader, and builds the Queue that they describe.
"""

import os
from collections.abc import Callable, Mapping
from typing import Any

from celery import Celery
from sqlqueue._database.dialects.urls import consumer_url
from sqlqueue._model.jobs.options import check_queue_name
from sqlqueue._model.text.parsing import parse_duration, parse_size
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import OptionError

__all__ = ["moved_queues", "queue_for", "read_setting"]

QUEUE_OPTIONS = ("prefix", "schema", "max_payload", "keep_failed")
PARSERS: Mapping[str, Callable[[str, str], object]] = {"max_payload": parse_size, "keep_failed": parse_duration}

_queues: dict[object, Queue] = {}


def read_setting(app: Celery, option: str) -> Any:
    """
    The variable `CELERY_SQLQUEUE_<OPTION>` unless it is empty, or else the setting `sqlqueue_<option>`.
    """
    name = f"sqlqueue_{option}"
    value = os.environ.get(_variable(option)) or app.conf.get(name, app.conf.get(name.upper()))
    return PARSERS[option](value, _variable(option)) if option in PARSERS and isinstance(value, str) else value


def moved_queues(app: Celery) -> Any:
    """
    The configured `queues` for `attach`. An empty `CELERY_SQLQUEUE_QUEUES` means none, not all.
    """
    if read_setting(app, "queue") is not None:  # ignoring this slip would move all queues
        raise OptionError("there is no setting CELERY_SQLQUEUE_QUEUE: use CELERY_SQLQUEUE_QUEUES")
    value = os.environ.get(_variable("queues"), read_setting(app, "queues"))
    if not isinstance(value, str):
        return value
    return [check_queue_name(name, f"each part of {_variable('queues')}") for name in value.replace(",", " ").split()]


def queue_for(app: Celery, url: Any) -> Queue:
    """
    The Queue for a database URL and an application's settings. Applications with equal ones share it.
    """
    options = {option: value for option in QUEUE_OPTIONS if (value := read_setting(app, option)) is not None}
    database = consumer_url(url)
    key = (database, *options.items())
    if key not in _queues:
        queue = Queue(database, **options)
        parts_of(queue).pusher.limit_name = _variable("max_payload")
        _queues.setdefault(key, queue)  # another thread may have been faster
    return _queues[key]


def _variable(option: str) -> str:
    return f"CELERY_SQLQUEUE_{option.upper()}"
