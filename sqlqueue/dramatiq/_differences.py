"""
What the command `dramatiq` does for an application, and `sqlqueue work` or our `Worker` does not.
"""

from collections.abc import Iterator

from dramatiq.broker import Broker

from sqlqueue._model.jobs.tasks import Process
from sqlqueue._model.logs import log

__all__ = ["report_differences"]


def report_differences(broker: Broker, process: Process) -> None:
    for difference in _differences(broker, process):
        log.warning("%s. For Dramatiq's behaviour, run «dramatiq MODULE»", difference)


def _differences(broker: Broker, process: Process) -> Iterator[str]:
    for layer in broker.middleware:
        if layer.forks:
            yield f"the processes that {type(layer).__name__} forks are not started here"
    if not process.has_weights and len(process.queues or broker.queues) > 1:
        yield "queues without weights are not served round-robin here, so a backlog in one delays the others"
