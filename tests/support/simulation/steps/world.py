"""
A run with flows: what is pushed, how signals are sent, what operators do, and what happens to workers.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Key, batch
from tests.support.simulation import faults
from tests.support.simulation.event_loop import simulate_async_jobs
from tests.support.simulation.history import QUEUES
from tests.support.simulation.network import REFUSED, SILENT, Trap
from tests.support.simulation.scheduler import Process
from tests.support.simulation.steps import checks, early_ends, mailboxes, rewinds
from tests.support.simulation.steps.application import FlowApplication
from tests.support.simulation.steps.flows import Flow, Plans, Step
from tests.support.simulation.tables import Tables, effects
from tests.support.simulation.world import SECONDS, World

FAULTS = ("kill", "lose_answer", "freeze", "cut-off", "stop", "crash")
OPERATORS = ("cancel", "cancel", "cancel_and_retry", "retry", "retry", "forget", "abandon", "delete", "clear", "cancel_batch")
OPERATORS += ("rewind", "rewind", "rewind", "run_now", "run_now")
MAX_QUEUED = 12


class FlowWorld(World):
    """
    Producers, senders and operators have no latency here. So each of their calls is atomic, and what it has changed is known exactly.
    """

    application_class = FlowApplication

    def __init__(self, tables: Tables, seed: int) -> None:
        super().__init__(tables, seed)
        self.schedule, self.has_listeners, self._shop = None, False, Process("shop")

    def _choose_traffic(self, seed: int) -> None:
        self.plans, self._batches = Plans(self.random), dict[int, list[Flow]]()
        self.workloads, self._locks_keys = ["flows"], False
        self.operators = [] if seed % 4 == 0 else list(OPERATORS)
        self.faults = [] if seed % 3 == 0 else [FAULTS[seed // 3 % len(FAULTS)], *self.random.sample(FAULTS, 2)]

    def _replace_real_waits(self, patch: pytest.MonkeyPatch) -> None:
        super()._replace_real_waits(patch)
        time = SimpleNamespace(monotonic=lambda: self.scheduler.now, sleep=self.scheduler.sleep)
        patch.setattr("sqlqueue._execution.steps.history.time", time)
        patch.setattr("sqlqueue._execution.write_retries.time", time)
        simulate_async_jobs(patch, self.scheduler)

    @property
    def has_had_trouble(self) -> bool:
        return any(worker.has_had_trouble for worker in self.workers)

    def _committed(self, action: str | None = None) -> None:
        self.check(checks.check_commit, action)

    def _audit(self) -> None:
        """Each commit is checked, and nothing else."""

    def _check_end(self) -> None:
        self._do("forget", lambda session: self.application.queue.failed.forget(all=True))
        checks.check_end(self)

    def _do(self, action: str, function: Callable[[Session], Any], what: object = "") -> Any:
        self.scheduler.note(f"{action} {what}")
        with Session(self.application.engine) as session, session.begin():
            result = function(session)
        self._committed(action)
        return result

    # --- producers

    def _produce(self) -> None:
        for _ in range(self.random.randint(1, 3)):
            if len(self._in_state("queued")) < MAX_QUEUED:
                self.random.choice((self._push, self._push, self._push_ordered, self._push_replacing, self._push_batch))()

    def _push(self, action: str = "push", **options: Any) -> None:
        flow = self.plan(**options)
        self._do(action, self.application.bind(flow).push, flow.label)

    def _push_ordered(self) -> None:
        for _ in range(2):
            self._push(ordered_by=self.random.choice("ab"))

    def _push_replacing(self) -> None:
        def twice() -> None:
            for _ in range(2):
                self._push("replace", unique=Key("one"), on_conflict="replace", delay=self.random.choice((0, 0.3)))
                self.scheduler.sleep(self.random.uniform(0, 0.5))

        self.start("replacer", twice)

    def _push_batch(self) -> None:
        bind, callback = self.application.bind, self.plan()
        callback.members = [self.plan(), self.plan()]
        pushed = self._do("push", batch(map(bind, callback.members), on_finish=bind(callback)).push, callback.members)
        self._batches[pushed.id] = callback.members

    def plan(self, parent: Flow | None = None, **options: Any) -> Flow:
        flow = self.plans.flow(parent, **options)
        for step in flow.steps + [step for join in flow.steps for child in join.children for step in child.steps]:
            if step.sent == "early" and parent is None:
                self._send(step)
            elif step.sent == "early":  # its commit is checked, which has to wait until the retry is accounted for
                self.start("sender", partial(self._send, step))
        return flow

    # --- senders

    def reach(self, step: Step) -> None:
        """A handler is about to call this step, which may wait for a signal, a value or an operator."""
        if self.operators and (step.kind == "sleep" or step.backoff) and step.stored is None and self.random.random() < 0.4:
            self.start("operator", partial(self._run_soon, step.flow))
        if not step.is_reached and step.sent != "never":
            step.is_reached = True
            for _ in range(self.random.choice((1, 1, 2)) - (step.sent == "early")):
                self.start("sender", partial(self._send_in_time, step))

    def _send_in_time(self, step: Step) -> None:
        random, scheduler = self.random, self.scheduler
        with Session(self.application.engine) as session:
            if random.random() < 0.3:  # under REPEATABLE READ, its snapshot is older than the suspension
                session.execute(effects.select()).all()
            scheduler.sleep({"later": random.uniform(0, 1.5), "at the timeout": max(step.timeout or 0, 0), "late": 2.5}.get(step.sent, 0))
            scheduler.sleep(random.uniform(0, 3 * self._latency))  # between the transactions of the worker
            self._signal(session, step, commits=random.random() < 0.8)
        if not step.is_signalled:
            scheduler.sleep(random.uniform(0, 0.3))
            self._send(step)

    def _send(self, step: Step) -> None:
        with Session(self.application.engine) as session:
            self._signal(session, step, commits=True)

    def _signal(self, session: Session, step: Step, *, commits: bool) -> None:
        if step.kind == "receive":
            mailboxes.post(self, session, step.flow.mailbox, commits=commits)
            step.is_signalled |= commits
            self._committed("post")
            return
        answer = self.application.queue.signal(session, step.name, value := f"value {self.random.random()}")
        self.scheduler.note(f"signals {step.name}: {answer}{'' if commits else ', and rolls back'}")
        checks.check_answer(step, answer)
        self.history.reached[answer if commits else "rolled back"] += 1
        if commits:
            session.commit()
            step.is_signalled, step.accepted = True, value if answer == "accepted" else step.accepted
            self._committed("signal")

    # --- operators and faults

    def _in_state(self, state: str) -> list[Flow]:
        return [flow for flow in self.plans.flows.values() if flow.state == state]

    def _operate(self) -> None:
        for _ in range(3):
            self._intervene(self.random.choice(self.operators))
            self.scheduler.sleep(self.random.uniform(0, 0.2))

    def _intervene(self, action: str, flow: Flow | None = None) -> None:
        queue, random = self.application.queue, self.random
        flow = flow or random.choice(self._in_state("failed" if action in ("retry", "forget") else "queued") or [None])
        if flow is None:
            return
        match action:
            case "cancel" | "cancel_and_retry":
                self._do("cancel", lambda session: queue.cancel(flow.id), flow)
                if action == "cancel_and_retry":
                    self.scheduler.sleep(random.choice((0, 0.5)))  # signals may come meanwhile
                    self._intervene("retry", flow)
            case "abandon":
                self._abandon()
            case "retry":
                retry = random.choice((rewinds.retry, rewinds.retry_from_step, rewinds.retry_from_step))
                self._do(action, lambda session: retry(self, flow), flow)
            case "forget":
                self._do(action, lambda session: queue.failed.forget(id=flow.id), flow)
            case "rewind":  # aimed at a job that has taken values
                receivers = [one for one in self._in_state("queued") if any(step.stored and step.accepted for step in one.steps)]
                self._intervene("cancel_and_retry", random.choice(receivers or [flow]))
            case "delete":
                self.history.reached["delete of a job with steps"] += flow.has_steps
                is_deleted = self._do(action, lambda session: queue.delete(session, flow.id), flow)
                assert is_deleted == (flow.state == "removed"), f"I1 delete returns {is_deleted}, and {flow} is {flow.state}"
            case "run_now":
                self._run_suspended_now()
            case "clear":
                self._do(action, lambda session: queue.clear(random.choice(QUEUES)))
            case "cancel_batch" if self._batches:
                for member in self._batches[id := random.choice(list(self._batches))]:
                    member.may_be_skipped = True
                self._do(action, lambda session: queue.batches.cancel(id), id)

    def _abandon(self) -> None:
        for waiting in [one for one in self._in_state("queued") if one.row.reserved_by == "wait:signal"][:2]:
            self._intervene("cancel", waiting)
            self._intervene("forget", waiting)

    def _run_suspended_now(self, situation: str = "run_now") -> None:
        for flow in self._in_state("queued"):
            self.history.reached[situation] += flow.is_suspended and self._run_now(flow)

    def _run_soon(self, flow: Flow) -> None:
        """Around the suspension of a job, and once more during its wait."""
        for longest in (6 * self._latency, 0.4):
            self.scheduler.sleep(self.random.uniform(0, longest))
            # A replacing push may have taken over the row, and with it the id.
            self._run_now(next((one for one in self._in_state("queued") if one.id == flow.id), flow))

    def _run_now(self, flow: Flow) -> bool:
        skip_wait = self.random.random() < 0.7
        return self._do("run_now", lambda session: early_ends.run_now(self, flow, skip_wait=skip_wait), flow)

    def _strike(self) -> None:
        """Mostly at the commit of a step, or of a suspension."""
        if not (workers := self.serving()):
            return
        worker, name, threads = self.random.choice(workers), self.random.choice(self.faults), self.random.choice(("slot", "slot", "settle"))
        if name == "lose_answer":
            for is_applied in (True, False, True):
                note = partial(self._note_lost_answer, is_applied)
                self.network.traps.append(Trap(worker, (threads,), note, is_answered=False, is_applied=is_applied))
        else:
            actions = {"kill": worker.kill, "stop": worker.stop, "crash": partial(worker.crash, "settle")}
            action = actions.get(name) or partial(self._hold_up, worker, name)
            self.network.traps.append(Trap(worker, (threads,), lambda thread: action()))

    def interrupt(self, flow: Flow, step: Step) -> float:
        """The function of a step is running. Sometimes its job is taken away meanwhile. Returns how long the step waits for that."""
        luck = self.random.random()
        if self.scheduler.now > SECONDS or self.scheduler.is_closed or luck > 0.1:
            return 0
        if luck < 0.05 and self.operators:
            self.history.reached["cancelled in a step"] += 1
            self.start("operator", partial(self._intervene, "cancel_and_retry", flow))
            return self.random.choice((0.01, 1))
        if names := [name for name in self.faults if name in ("kill", "freeze", "cut-off")]:
            worker = self.scheduler.current.process
            self.history.reached[f"{(name := self.random.choice(names))} in a step"] += 1
            (worker.kill if name == "kill" else partial(self._hold_up, worker, name))()
        return 0

    def _hold_up(self, worker: Process, name: str) -> None:
        self.scheduler.note(f"{worker} has a {name} of {(seconds := faults.some_time(self)):.3f} s")
        self.history.reached[name] += 1
        if name == "freeze":
            self.scheduler.stall(worker, seconds)
        else:
            self.network.cut_off(worker, seconds, self.random.choice((REFUSED, SILENT)))

    def _note_lost_answer(self, is_applied: bool, thread: object) -> None:
        self.scheduler.note(f"gets no answer to its COMMIT, which was {'applied' if is_applied else 'not applied'}")
        self.history.reached["lost answer"] += 1
        if self.operators:  # a worker that is unsure of a suspension may write it again
            self.start("operator", partial(self._run_suspended_now, "run_now after a lost answer"))
