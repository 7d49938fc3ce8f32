"""
F4, F6: each failure or cancellation pushes one job, which outlives whatever then happens to the one that has ended.
"""

from __future__ import annotations

from tests.simulation import checks
from tests.simulation.machine import Machine
from tests.simulation.system import FOLLOW_UPS, Snapshot


class FollowUps(Machine):
    def check(self, seen: Snapshot) -> None:
        super().check(seen)
        found, expected = sorted(job.headers["label"] for job in seen.follow_ups), sorted(plan.label for _, plan in self.model.follow_ups)
        assert found == expected, f"F4 the on_failure jobs are wrong: {found}, not {expected}"
        own = {"state": "waiting", "attempts": 0, "max_attempts": 9, "priority": 0, "deadline": None, "ordered_by": None, "batch": None}
        for job in seen.follow_ups:
            checks.compare("I2 an on_failure job", job.headers["label"], job, **own, headers={"label": job.headers["label"]})

    def traffic(self, steps: int) -> None:
        super().traffic(steps)
        if self.random.random() < 0.25:
            self.follow_up()

    def follow_up(self) -> None:
        if not (waiting := self.model.follow_ups):
            return
        with self.step(f"run the on_failure jobs of {waiting}"):
            for job in self.system.queue.find(queue=FOLLOW_UPS, limit=len(waiting)):
                self.system.queue.run_now(job.id)  # that of a running job is due two seconds after its cancellation
            # With the limit, the drain ends before it would repair anything.
            assert self.system.queue.drain(queues=[FOLLOW_UPS], limit=len(waiting)).counts == {"done": len(waiting)}
            while self.system.application.followed_up:
                handler = self.system.application.followed_up.pop()
                matches = [(id, plan) for id, plan in waiting if (id, plan.label) == (handler.context.failure_of, handler.label)]
                assert matches, f"F4 an on_failure job has a wrong `failure_of`: {handler.label} has {handler.context.failure_of}"
                checks.check_delivery(handler, matches[0][1], timeout=None)
                waiting.remove(matches[0])

    def wind_down(self) -> None:
        super().wind_down()
        self.follow_up()
