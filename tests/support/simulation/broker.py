"""
A relay's destination that misbehaves as real brokers do. It refuses a whole send for one bad message, and the faults do the rest.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from sqlqueue.relay import Message, Receipts
from tests.support.internals import send_bisecting
from tests.support.simulation import starts
from tests.support.simulation.history import MISSPELT, TOPIC_WAIT

if TYPE_CHECKING:
    from tests.support.simulation.world import World

LOST_CONFIRMS = 0.3
"""Their share while connections break."""


class Broker:
    def __init__(self, world: World) -> None:
        self._world = world

    def connect(self) -> Broker:
        return self

    def close(self) -> None:
        pass

    def send(self, messages: Sequence[Message], receipts: Receipts) -> None:
        world = self._world
        runs = world.check(starts.begin, [world.history.jobs[message.json()] for message in messages], None)
        try:
            world.scheduler.sleep(runs[0].job.next_act.seconds)
            if world.history.is_in("outage", world.scheduler.now):
                raise ConnectionError
            send_bisecting(messages, receipts, lambda part: self._attempt(part, receipts))
        finally:
            answers = {"confirmed": receipts.confirmed, "fail": receipts.refused, "unknown topic": receipts.postponed}
            starts.end(world, runs, *(next((name for name in answers if one in answers[name]), "unanswered") for one in messages))

    def _attempt(self, messages: Sequence[Message], receipts: Receipts) -> dict[Message, str]:
        world, history, now = self._world, self._world.history, self._world.scheduler.now
        if any(history.jobs[message.json()].is_bad for message in messages):
            history.reached["refused send"] += len(messages) > 1
            return dict.fromkeys(messages, "too large")
        waiting: set[str | None] = set()
        for message in messages:
            job = history.jobs[message.json()]
            if message.key is not None and message.key in waiting:
                continue
            if message.topic == MISSPELT or history.is_in("restart", now):
                history.reached["unknown topic"] += 1
                receipts.postpone(message, "unknown topic", fail_after=TOPIC_WAIT)
                waiting.add(message.key)
                continue
            world.check(starts.check_arrival, job)
            if history.is_in("breaks", now) and world.random.random() < LOST_CONFIRMS:
                history.reached["lost confirm"] += 1
                raise ConnectionResetError
            receipts.confirm(message)
        return {}
