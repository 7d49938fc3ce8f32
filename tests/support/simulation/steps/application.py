"""
The jobs that follow the plan of a flow.
"""

from __future__ import annotations

from typing import Any

from sqlqueue import BoundJob, JobContext, Key
from tests.support.simulation.application import Application
from tests.support.simulation.steps.flows import MAX_ATTEMPTS, Flow
from tests.support.simulation.steps.runs import Run, without_loop


class FlowApplication(Application):
    def _register(self) -> dict[str, Any]:
        async def async_handler(context: JobContext, label: str, version: int) -> str:
            await Run(self._world, self, self._world.plans.flows[label], context).follow_plan(version)
            return label

        def handler(context: JobContext, label: str, version: int) -> str:
            without_loop(async_handler(context, label, version))
            return label

        jobs = {}
        for kind, options in {"flow": {}, "kept": {"keep": 3600}, "limited": {"limit": 1, "limit_key": Key("limited")}}.items():
            for name, function in {kind: handler, f"async-{kind}": async_handler}.items():
                jobs[name] = self.queue.job(name=name, max_attempts=MAX_ATTEMPTS, **options)(function)
        return jobs

    def bind(self, flow: Flow) -> BoundJob:
        name = f"async-{flow.handler}" if flow.is_async else flow.handler
        return self._handlers[name].options(**flow.options).bind(flow.label, version=0)
