"""
What Dramatiq's brokers and its command do for an application, and we do in another way or not at all.
"""

import os
from collections.abc import Iterable, Iterator

from dramatiq.broker import Broker

from sqlqueue._model.jobs.tasks import Process
from sqlqueue._model.logs import log
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import OptionError

__all__ = ["refuse_options", "report_differences"]

REMEDIES = {
    "dead_message_ttl": "Queue(keep_failed=…) deletes failed messages",
    "heartbeat_timeout": "the worker option --lease says when a worker counts as dead",
    "max_priority": "broker_priority works without it",
    "namespace": "Queue(prefix=…) gives an application its own tables",
}
TTL_VARIABLE = "dramatiq_dead_message_ttl"


def refuse_options(queue: object, options: Iterable[str]) -> None:
    for name in options:
        remedy = REMEDIES.get(name, "the Queue connects to the database")
        raise OptionError(f"SqlQueueBroker has no option {name}: remove it, as {remedy}")
    if TTL_VARIABLE in os.environ and isinstance(queue, Queue) and parts_of(queue).keep_failed is None:
        raise OptionError(f"the variable {TTL_VARIABLE} deletes no failed message here: give the Queue keep_failed=…")


def report_differences(broker: Broker, process: Process) -> None:
    for difference in _differences(broker, process):
        log.warning("%s. For Dramatiq's behaviour, run «dramatiq MODULE»", difference)


def _differences(broker: Broker, process: Process) -> Iterator[str]:
    for layer in broker.middleware:
        if layer.forks:
            yield f"the processes that {type(layer).__name__} forks are not started here"
    if not process.has_weights and len(process.queues or broker.queues) > 1:
        yield "queues without weights are not served round-robin here, so a backlog in one delays the others"
