"""
Checkpoints: a cursor follows its job wherever it goes, and only the delivery that has the job can move it.
"""

from __future__ import annotations

import json
from functools import partial
from typing import Any

from tests.simulation.machine import Machine
from tests.simulation.state import Run
from tests.simulation.system import FOLLOW_UPS, Snapshot


class Checkpoints(Machine):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.cursors: dict[str, int] = {}
        """By label, so a replaced job has none."""
        self._known: set[Run] = set()
        self._leased: dict[str, Run] = {}
        """Runs that were not settled, by label. A job that has been parked since then still counts as abandoned."""
        self._refundable: set[Run] = set()
        """Runs that took over an abandoned job, and have not moved its cursor yet."""

    def check(self, seen: Snapshot) -> None:
        super().check(seen)
        for run in self.handlers.keys() - self._known:
            self._known.add(run)
            assert self.handlers[run].context.cursor == self.cursors.get(run.plan.label), f"a job resumes at a wrong cursor: {run.job}"
            if run.plan.label in self._leased:
                self._refundable.add(run)
        displaced = {label: run for label, run in self._leased.items() if run.displaced}
        self._leased = {job.plan.label: run for job in self.model.jobs if (run := job.run or displaced.get(job.plan.label))}
        for table in ("jobs", "failed_jobs") if self.cursors else ():
            for row in self.system.rows(table):
                label = json.loads(row.payload)["label"]
                cursor = None if row.queue == FOLLOW_UPS else self.cursors.get(label)
                assert json.loads(row.checkpoint or "null") == cursor, f"a row has a wrong cursor: {label}"

    def traffic(self, steps: int) -> None:
        super().traffic(steps)
        if self.random.random() < 0.4:  # as an operation of its own it would be too rare
            self.checkpoint()

    def checkpoint(self) -> None:
        for run in [run for run in self.handlers if not run.displaced]:
            handler, is_ours = self.handlers[run], run.job.run is run
            with self.step(f"{run.job} checkpoints"):
                goes_on = self.system.call(handler, partial(returns, handler.context.checkpoint, self.model.step))
                assert goes_on == is_ours, "C7 a checkpoint is fenced wrongly"
                if is_ours:
                    self.cursors[run.plan.label] = self.model.step
                    run.job.attempts -= run in self._refundable
                    self._refundable.discard(run)
            if not is_ours:
                self.finish(run, "done")


def returns(checkpoint: Any, cursor: int) -> bool:
    try:
        checkpoint(cursor)
    except Exception:
        raise
    except BaseException:  # what ends the handler
        return False
    return True
