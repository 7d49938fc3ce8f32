"""
Tenants with rates of their own use nearly all permits of a shared rate, in virtual time.
"""

from __future__ import annotations

import pytest
from sqlalchemy.orm import Session

from sqlqueue.middleware import RateLimited
from tests.support.simulation.application import Application
from tests.support.simulation.permits.world import PermitWorld
from tests.support.simulation.workers import Worker

SHARED_RATE = 10
SECONDS = 8
JOBS = 240
LATENCY = 0.001


def world_for(tenants, rate, burst, *, is_fair):
    """Without fair keys, one tenant's jobs stand behind the other's."""

    class Tenants(Application):
        def _register(self):
            def call(tenant: int):
                self._world.starts.append(self._world.scheduler.now)

            own = RateLimited(rate, per=1, burst=burst, key=lambda context: context.arguments["tenant"])
            self.call = self.queue.job(name="call", middleware=[own, RateLimited(SHARED_RATE, per=1, key="all")])(call)
            return {"call": self.call}

    class Backlog(PermitWorld):
        application_class = Tenants

        def _committed(self, action=None):
            """The other checks know only the jobs of scenarios."""

        _audit = _committed

        def _direct(self):
            self.starts = []
            self.workers += [Worker(self, name, LATENCY, queues=(), concurrency=4, notify=True) for name in ("w1", "w2")]
            self.scheduler.sleep(1)
            call = self.application.call
            if is_fair:
                jobs = [call.options(fair_by=str(number % tenants)).bind(number % tenants) for number in range(JOBS)]
            else:
                jobs = [call.bind(number * tenants // JOBS) for number in range(JOBS)]
            with Session(self.application.engine) as session, session.begin():
                self.application.queue.push_many(session, jobs)
            self.scheduler.wait(lambda: self.starts)
            self.scheduler.sleep(SECONDS)

    return Backlog


@pytest.mark.slow
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(
    ("tenants", "rate", "burst", "is_fair"),
    [
        (20, 1, 5, False),
        *(pytest.param(*case, marks=pytest.mark.release_only) for case in ((20, 1, 1, True), (20, 1, 1, False), (10, 5, 1, False))),
        *(pytest.param(*case, marks=pytest.mark.release_only) for case in ((10, 5, 1, True), (10, 5, 5, False))),
    ],
)
def test_tenants_with_their_own_rates_use_nine_tenths_of_a_shared_one(simulate, tenants, rate, burst, is_fair):
    starts = simulate(1, world_for(tenants, rate, burst, is_fair=is_fair)).starts
    assert len(starts) - 1 >= 0.9 * SHARED_RATE * SECONDS, "R1: permits go unused"
    assert len(starts) - 1 <= SHARED_RATE * SECONDS, "R2: the shared rate is exceeded"
