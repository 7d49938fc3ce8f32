"""
With `keep`, every job that leaves without failing has one record until it expires, and the result of the run that counted.
"""

from __future__ import annotations

from copy import copy
from functools import cached_property

from tests.simulation.machine import Machine
from tests.simulation.system import ALL, HOUR, Snapshot, System

KEEP_HOURS = {"plain": 2.5, "picky": 1.5, "single": 1.5, "tenant": 100.5, "both": 2.5, "transactional": 100.5}


class KeptJobs(Machine):
    _routed: System | None = None
    _compared: object = None

    @cached_property
    def keeps(self) -> bool:
        """Drawn from a copy, so that the operations of a seed stay the same."""
        return copy(self.random).random() < 0.5

    @cached_property
    def _results(self) -> dict[str, str]:
        """By label, what the latest run returns. It names the attempt at its start, which a checkpoint may refund."""
        return {}

    def check(self, seen: Snapshot) -> None:
        super().check(seen)
        for run, handler in self.handlers.items():
            if run.job.run is run:
                self._results[run.plan.label] = f"{run.plan.label}/{handler.context.attempt}"
        if self._routed is not self.system:  # after the first step, which ends no job, and after a copy
            self._routed = self.system
            for name, hours in KEEP_HOURS.items():
                self.system.queue.route(name, keep=self.keeps * hours * HOUR)
        if self.keeps and self._compared != (situation := (self.system, self.model.hour, len(self.model.finished))):
            self._compared = situation
            self._compare_records()

    def check_end(self) -> None:
        self._compare_records()
        super().check_end()

    def _compare_records(self) -> None:
        model, queue = self.model, self.system.queue
        kept = [(job, state) for job, state, hour in model.finished if model.hour - hour < self.keeps * KEEP_HOURS.get(job.plan.handler, 0)]
        found = sorted((one.id, one.headers["label"], one.state) for one in queue.finished.list(limit=ALL))
        expected = sorted((job.id, job.plan.label, state) for job, state in kept)
        assert found == expected, f"I1 the finished jobs are wrong: {found}, not {expected}"
        for job, state in kept[-1:]:
            assert state != "done" or queue.result(job.id) == self._results.get(job.plan.label), f"C7 a result is a stale run's: {job}"
