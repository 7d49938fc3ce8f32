"""
Celery's events have no broker to go to, so they are dropped with a warning.
"""

from typing import Any, ClassVar

from celery.events.dispatcher import EventDispatcher

from celery import Celery
from sqlqueue._model.logs import log

__all__ = ["NO_EVENTS", "drop_events"]

NO_EVENTS = "there are no events for Flower: use the dashboard («sqlqueue web»), the metrics, or queue.on(…)"


class Dispatcher(EventDispatcher):  # type: ignore[misc]  # Celery has no types
    DISABLED_TRANSPORTS = frozenset({"sqlqueue"})
    warned: ClassVar[set[str]]

    def publish(self, type: str, /, *arguments: object, **fields: object) -> None:
        source = "task_send_sent_event" if type == "task-sent" else "send_event()"
        if source not in self.warned:
            self.warned.add(source)
            log.warning("%s has no effect: %s", source, NO_EVENTS)

    send = publish


def drop_events(app: Celery) -> None:
    dispatcher = app.subclass_with_self(Dispatcher, reverse="events.Dispatcher", warned=set())

    def default_dispatcher(hostname: str | None = None, *arguments: object, **options: object) -> Any:
        return dispatcher(hostname=hostname)  # Celery's own would connect

    app.events.Dispatcher = dispatcher
    app.events.default_dispatcher = default_dispatcher
