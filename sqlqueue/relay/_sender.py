"""
Sends a chunk of messages, and backs off while the broker is in trouble.
"""

import time
from collections.abc import Callable, Mapping, Sequence

from sqlqueue._model.deliveries.outcomes import Outcome
from sqlqueue._model.jobs.chunked import ItemOutcomes
from sqlqueue._model.retry_or_fail import wait_for_broker
from sqlqueue._model.runs.held_job import HeldJob

from ._answers import redacted, sort_out, time_limited
from ._backpressure import Backpressure
from ._destination import Destination, Message, Receipts
from ._pool import PublisherPool

__all__ = ["Sender"]

STEP_BACK = 0.01  # seconds by which a message falls behind the others of its chunk


class Sender:
    """
    Publishes a relay's chunks in a worker.
    """

    def __init__(
        self, name: str, destination: Destination, *, size: int, connections: int, backoff: Callable[[int], float]
    ) -> None:
        self.captured: list[Message] | None = None
        """Takes the messages in place of the broker."""
        self.supports_tombstones: bool = getattr(destination, "supports_tombstones", False) is True
        self._size = size
        self._pool = PublisherPool(destination)
        self._backpressure = Backpressure(name, connections, backoff)

    @property
    def is_backing_off(self) -> bool:
        return self.captured is None and self._backpressure.is_backing_off

    def shorten_pause(self, seconds: float, /) -> None:
        self._backpressure.shorten_pause(seconds)

    def close(self) -> None:
        self._pool.close()

    def send(self, jobs: Mapping[Message, HeldJob]) -> ItemOutcomes:
        """
        Publish a chunk, and return the outcomes of the messages that are not done.

        Raises:
            Release: nothing was sent.
        """
        messages = list(jobs)
        if (captured := self.captured) is not None:
            captured.extend(messages)
            return ItemOutcomes()
        with self._backpressure.admit():
            began = time.monotonic()
            receipts = Receipts()
            was_down = self._backpressure.is_down
            error = self._publish(messages, receipts)
            outcomes, waiting = sort_out(messages, receipts)
            if receipts.fail_after:
                waiting_jobs = {message: jobs[message] for message in waiting}
                outcomes |= time_limited(waiting_jobs, receipts, uptime=self._backpressure.uptime)
                for message in waiting:
                    if message in receipts.fail_after and outcomes[message].failure is None:
                        self._backpressure.warn(redacted(receipts.postponed[message]), is_down=False)
                        break
            left = {message: jobs[message] for message in waiting if message not in outcomes}
            if left:
                made_progress = len(left) < len(messages)
                reasons = (receipts.postponed[message] for message in left if message in receipts.postponed)
                delay = self._backpressure.failed(
                    redacted(error or next(reasons, "the destination did not confirm them")),
                    began=began,
                    is_down=error is not None,
                    made_progress=made_progress,
                    share=len(left) / self._size,
                )
                outcomes |= _released(left, delay, has_raised=error is not None, after_probe=was_down and made_progress)
            else:
                self._backpressure.succeeded()
        return ItemOutcomes((index, outcomes[message]) for index, message in enumerate(messages) if message in outcomes)

    def _publish(self, messages: Sequence[Message], receipts: Receipts) -> str | None:
        """
        Send messages, and record the answers. Returns the error's text if the broker is unavailable.
        """
        for message in messages:
            if message.is_tombstone and not self.supports_tombstones:  # its producer has another destination
                receipts.refuse(message, "the destination does not support tombstones")
        if receipts.refused:
            messages = [message for message in messages if message not in receipts]
            if not messages:
                return None
        try:
            with self._pool.borrow() as publisher:
                # A frozen broker may store every try once it wakes up. Probing with one message keeps those duplicates
                # few.
                if self._backpressure.is_down:
                    probe, *messages = messages
                    publisher.send([probe], receipts)
                    if probe not in receipts:
                        return None
                    if probe in receipts.postponed and probe.key is not None:
                        messages = [message for message in messages if message.key != probe.key]
                if messages:
                    publisher.send(messages, receipts)
        except Exception as error:
            return f"{type(error).__name__}: {error}"
        return None


def _released(
    left: Mapping[Message, HeldJob], delay: float, *, has_raised: bool, after_probe: bool
) -> dict[Message, Outcome]:
    """
    The outcomes of the messages that have to be sent again.

    An exception counts as an outage, but one message may cause it every time. So the first is delayed more, and another
    is sent alone to probe the broker. If a probe has succeeded and the rest has not, the next sends are smaller.
    """
    first = next(iter(left))
    outcomes = {}
    for message, job in left.items():
        goes_back = has_raised and (message.key or message) == (first.key or first)
        outcomes[message] = wait_for_broker(job.delivery, delay + STEP_BACK * goes_back)
        if has_raised:  # the wait for a topic starts anew, also for a worker that has not seen this outage
            job.learn(refused_at=0, max_call=(len(left) + 1) // 2 if after_probe else job.findings.max_call)
    return outcomes
