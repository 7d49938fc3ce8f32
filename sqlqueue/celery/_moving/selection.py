"""
Selects the broker's queues for `take-over`.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import kombu
from celery.app.routes import MapRoute
from kombu.common import Broadcast

from celery import Celery
from sqlqueue._tasks.moving import Report
from sqlqueue.celery._library import CeleryLibrary
from sqlqueue.errors import OptionError

__all__ = ["TakeOver", "chosen_queues", "declaration_of"]


class TakeOver(NamedTuple):
    queues: list[str]
    is_whole: bool
    """The application leaves the broker, so tasks in all other queues count as left."""
    report: Report
    held: bool
    dry_run: bool

    def leave_other(self, queue: str, count: int = 1) -> None:
        if self.is_whole:
            advice = "If they are this application's, name their queue after the URL. Otherwise name only its queues."
            self.report.add_left(queue, "tasks for a queue that is not in the application's settings", advice, count)

    def wants(self, source: str, destinations: Sequence[str]) -> bool:
        """
        Whether to move a message from a shared place, such as a delay queue. If not, it may be reported as left.
        """
        chosen = [name for name in destinations if name in self.queues]
        if not chosen:
            self.leave_other(destinations[0] if destinations else source)
            return False
        if len(chosen) < len(destinations):
            advice = "Move those queues together, or repeat this when the tasks have reached their queues."
            self.report.add_left(chosen[0], "tasks that are also routed to a queue that stays", advice)
            return False
        return True

    def leave_arrivals(self, queue: str, count: int) -> None:
        advice = "Make sure that nothing sends to this queue on the broker any more, and repeat this."
        self.report.add_left(queue, "messages that arrived during the move", advice, max(count, 0))


def chosen_queues(library: CeleryLibrary, named: Sequence[str]) -> list[str]:
    app = library.app
    moved = library.queues
    names = named or (list(_configured(app)) if moved is None else sorted(moved))
    queues = [declaration_of(app, name) for name in names]
    for queue in queues:
        if moved is not None and queue.name not in moved:
            raise OptionError(
                f"the queue {queue.name!r} stays on the broker: "
                "first add it to attach(queues=…), or with the loader to CELERY_SQLQUEUE_QUEUES"
            )
    return list(dict.fromkeys(queue.name for queue in queues if not isinstance(queue, Broadcast)))


def declaration_of(app: Celery, name: str) -> kombu.Queue:
    try:
        return app.amqp.queues[name]
    except KeyError:  # task_create_missing_queues is off
        return app.amqp.queues.new_missing(name)


def _configured(app: Celery) -> Iterator[str]:
    """
    The queues that the application's settings and tasks name. A send may choose others.
    """
    yield from list(app.amqp.queues)
    routes = [entry.get("options") for entry in app.conf.beat_schedule.values()]
    for router in app.amqp.routes:
        if isinstance(router, MapRoute):
            routes += [*router.map.values(), *router.patterns.values()]
    for name, task in app.tasks.items():
        try:
            routes.append(app.amqp.router.route({"queue": getattr(task, "queue", None)}, name, (), {}, task))
        except Exception:  # the router needs the arguments
            routes.append(getattr(task, "queue", None))
    for route in routes:
        queue = route.get("queue") if isinstance(route, Mapping) else route
        if queue:
            yield str(getattr(queue, "name", queue))
