"""
Attaches a Celery application by configuration alone.

An application is attached when it first needs its broker, and not when its settings are read. Until then the URL may
change, and the program may call `attach` itself.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from celery.app.amqp import AMQP
from celery.app.control import Control
from celery.loaders import default

from celery import Celery

from .._database.dialects.urls import BROKER_SCHEME, consumer_url
from .._queue import Queue
from ..errors import NotConfigured
from . import ATTACHED, attach

if TYPE_CHECKING:  # Celery has no types, and a public class needs a known base

    class AppLoader:
        app: Any

        def read_configuration(self, *arguments: Any, **options: Any) -> Any: ...
        def init_worker(self) -> None: ...

else:
    from celery.loaders.app import AppLoader

__all__ = ["Loader"]

_queues: dict[object, Queue] = {}
_attaching = threading.RLock()


class Loader(AppLoader):
    """
    Attaches each application whose broker URL is a database URL with `sqlqueue+` in front. Others are left alone.

    The settings `sqlqueue_prefix` and `sqlqueue_schema` are passed to `Queue`, and `sqlqueue_first_priority` to
    `attach`. Environment variables such as `CELERY_SQLQUEUE_PREFIX` override them.

    Example:
        ```sh
        export CELERY_LOADER=sqlqueue.celery.loader:Loader
        export CELERY_BROKER_URL=sqlqueue+postgresql://localhost/shop
        sqlqueue migrate --url env:CELERY_BROKER_URL
        celery -A shop worker
        ```
    """

    def read_configuration(self, *arguments: Any, **options: Any) -> Any:
        if self.app.main == "default" and not self.app.set_as_current:  # Celery has made it, for want of -A
            return default.Loader(self.app).read_configuration()
        return super().read_configuration(*arguments, **options)

    def init_worker(self) -> None:
        super().init_worker()  # first, as the modules of the tasks may set the URL or call `attach`
        _attach_by_url(self.app)


def _attach_by_url(app: Celery) -> bool:
    """
    Attach an application if its loader and its URL ask for that. Returns whether it is attached.
    """
    if hasattr(app, ATTACHED):
        return True
    if not isinstance(app.loader, Loader):
        return False
    urls = {str(app.conf.broker_read_url), str(app.conf.broker_write_url)}
    if not any(url.startswith(BROKER_SCHEME) for url in urls):
        return False
    if len(urls) > 1:
        raise NotConfigured("on sqlqueue, broker_read_url and broker_write_url cannot differ: set only broker_url")
    url = consumer_url(urls.pop())
    names = {option: value for option in ("prefix", "schema") if (value := _setting(app, option)) is not None}
    first_priority = _setting(app, "first_priority")
    key = (url, *names.items())
    with _attaching:
        if key not in _queues:
            _queues[key] = Queue(url, **names)
        if not hasattr(app, ATTACHED):
            attach(app, _queues[key], first_priority=first_priority)
    return True


def _setting(app: Celery, option: str) -> Any:
    name = f"sqlqueue_{option}"
    return os.environ.get(f"CELERY_{name.upper()}") or app.conf.get(name, app.conf.get(name.upper()))


class _AttachOnUse:
    """
    Wraps an attribute through which one of Celery's classes reaches the broker.

    It has to be on the class. Celery creates the loader when it first reads a setting, which may be halfway through
    making `app.control`, too late to replace that object.

    Args:
        replacement: gets what an attached application has in place of the attribute.
    """

    def __init__(self, original: Any, replacement: Callable[[Celery], object]) -> None:
        self._original = original
        self._replacement = replacement

    def __get__(self, instance: Any, owner: type | None = None) -> Any:
        if instance is not None:
            app = instance if isinstance(instance, Celery) else instance.app
            if _attach_by_url(app):
                return self._replacement(app)
        bind = getattr(self._original, "__get__", None)
        return self._original if bind is None else bind(instance, owner)


def _wrap_celery() -> None:
    Celery.producer_or_acquire = _AttachOnUse(Celery.producer_or_acquire, attrgetter("producer_or_acquire"))
    AMQP.Connection = _AttachOnUse(AMQP.Connection, attrgetter("amqp.Connection"))
    for name in ("broadcast", "discard_all", "purge", "revoke_by_stamped_headers"):
        setattr(Control, name, _AttachOnUse(getattr(Control, name), attrgetter(f"control.{name}")))


_wrap_celery()
