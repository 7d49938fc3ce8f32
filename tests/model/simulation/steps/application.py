"""
The handlers that follow the plan of a flow, and check what each step gives them.
"""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import BoundJob, JobContext, JoinFailed, JoinTimeout, Key, SignalTimeout
from tests.model.simulation.application import Application
from tests.model.simulation.network import EPOCH
from tests.model.simulation.steps import checks
from tests.model.simulation.steps.flows import MAX_ATTEMPTS, Flow, Step
from tests.model.simulation.tables import effects


class Declined(Exception):
    """What a step raises by plan."""


class FlowApplication(Application):
    def _register(self) -> dict[str, Any]:
        def handler(context: JobContext, label: str) -> str:
            Run(self._world, self, self._world.plans.flows[label], context).follow_plan()
            return label

        kinds = {"flow": {}, "kept": {"keep": 3600}, "limited": {"limit": 1, "limit_key": Key("limited")}}
        return {name: self.queue.job(name=name, max_attempts=MAX_ATTEMPTS, **options)(handler) for name, options in kinds.items()}

    def bind(self, flow: Flow) -> BoundJob:
        return self._handlers[flow.handler].options(**flow.options).bind(flow.label)


class Run:
    def __init__(self, world: Any, application: FlowApplication, flow: Flow, context: JobContext) -> None:
        self._world, self._application, self._flow, self._context = world, application, flow, context
        self._ended_before = [step for step in flow.steps if step.stored is not None]
        self._outcomes: dict[Step, object] = {}

    def follow_plan(self) -> None:
        world, flow = self._world, self._flow
        world.scheduler.note(f"starts {flow}, attempt {self._context.attempt}")
        world.history.reached["resumed after a retry"] += flow.was_retried and bool(self._ended_before)
        for step in flow.steps:
            try:
                outcome, is_final = ("returned", self._take(step)), True
            except SignalTimeout:
                outcome, is_final = ("timed out",), True
            except (JoinFailed, JoinTimeout) as error:
                outcome, is_final = (type(error).__name__, sorted(error.failures), error.results), isinstance(error, JoinTimeout)
            except Declined as error:
                if not step.is_caught:
                    raise
                outcome, is_final = ("raised", str(error)), False
            world.scheduler.note(f"{step.name}: {outcome}")
            world.history.reached[f"{step.kind}: {outcome[0]}"] += 1
            world.history.reached["replayed error"] += outcome[0] == "raised" and step in self._ended_before
            world.check(checks.check_outcome, step, outcome)
            self._act_on_outcomes()
            self._outcomes[step] = outcome
            if is_final:  # an error is stored only before the next step
                self._act_on_outcomes()
            world.scheduler.sleep(world.random.choice((0, 0, 0.02)) * world.random.random())
        flow.has_returned = True

    def _act_on_outcomes(self) -> None:
        self._world.check(checks.check_replay, self._outcomes)

    def _take(self, step: Step) -> object:
        context, world = self._context, self._world

        def call() -> str:
            return self._finish(step, self._begin(step))

        def write(session: Session) -> str:
            number = self._begin(step)
            session.execute(sa.insert(effects).values(label=step.name))
            return self._finish(step, number)

        match step.kind:
            case "sleep":
                return context.sleep(step.name, self._timeout(step))
            case "signal":
                world.reach(step)
                return context.wait_for(step.name, timeout=self._timeout(step))
            case "join":
                return context.join(step.name, map(self._application.bind, step.children), timeout=self._timeout(step))
            case _:
                return context.step(step.name, write if step.kind == "write" else call)

    def _timeout(self, step: Step) -> float | datetime | None:
        if step.given_as == "duration":
            return step.timeout
        now = self._world.scheduler.now
        if step.ends is None:
            step.ends = now + step.timeout
        self._world.history.reached[f"{'past' if step.ends < now else 'future'} {step.given_as}"] += 1
        # Only the database has the virtual time, so a comparison with the host's clock would be far off.
        return EPOCH + timedelta(seconds=step.ends) if step.given_as == "date" else step.ends - now

    def _begin(self, step: Step) -> int:
        world = self._world
        if step in self._ended_before:
            world.scheduler.abort(AssertionError(f"D1 {step} runs again after it has ended as {step.stored}"))
        self._act_on_outcomes()
        world.history.reached["repeated step"] += step.calls > step.failures
        number = step.calls = step.calls + 1
        if not (step.kind == "write" and self._application.is_sqlite):  # there it holds the write lock
            world.interrupt(self._flow)
            world.scheduler.sleep(world.random.choice((0, 0.003, 0.003, 0.3)) * world.random.random())
        return number

    def _finish(self, step: Step, number: int) -> str:
        if number <= step.failures:
            raise Declined(f"call {number}")
        return f"call {number}"
