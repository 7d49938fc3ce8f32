"""
One run of a handler: follows the plan of its flow, and checks what each step gives it.

Plain handlers use the same coroutines, which then block instead of awaiting.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from datetime import datetime, timedelta
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, JoinFailed, JoinTimeout, SignalTimeout
from tests.support.internals import Suspended, run_of
from tests.support.simulation.network import EPOCH
from tests.support.simulation.steps import calls, checks
from tests.support.simulation.steps.flows import Block, Call, Flow, Step
from tests.support.simulation.tables import effects
from tests.support.steps import in_anyio_group

Outcomes = dict[Step, object]


class Declined(Exception):
    """What a step raises by plan."""


def without_loop(coroutine: Coroutine[Any, Any, Any]) -> Any:
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a plain handler has awaited something")


class Run:
    def __init__(self, world: Any, application: Any, flow: Flow, context: JobContext) -> None:
        self._world = world
        self._application = application
        self._flow = flow
        self._context = context
        self._retries = flow.retries
        self._ended_before = [step for step in flow.steps if step.stored is not None]
        self._failures = {step: list(step.counted) for step in flow.steps}
        """The failed tries that this run has to know of."""
        self._in_flight: list[Step] = []
        self._is_halted = False

    async def follow_plan(self, version: int) -> None:
        self._world.scheduler.note(f"starts {self._flow}, attempt {self._context.attempt}, version {version}")
        if not self._world.scheduler.is_closed:
            self._world.check(checks.check_arguments, self._flow, run_of(self._context).delivery.token, version)
        self._count("resumed after a retry", self._flow.was_retried and self._ended_before)
        outcomes: Outcomes = {}
        for block in self._flow.blocks:
            try:
                await self._follow_block(block, outcomes)
            except BaseException as error:
                self._is_halted = not isinstance(error, Exception)
                is_in_backoff = any(step.counted and step.stored is None for step in block.steps)
                self._count("finally during a backoff", self._is_halted and block.cleanup and is_in_backoff)
                raise
            finally:
                if block.cleanup is not None:
                    await self._follow_branch([block.cleanup], outcomes)
        self._flow.has_returned = True

    async def _follow_block(self, block: Block, outcomes: Outcomes) -> None:
        if block.form == "alone":
            await self._follow_branch(block.branches[0], outcomes)
            return
        # A branch acts only on its own outcomes, and on those from before the block.
        copies = [dict(outcomes) for _ in block.branches]
        branches = map(self._follow_after_pool, block.branches, copies, strict=True)
        if block.form == "TaskGroup":
            async with asyncio.TaskGroup() as group:
                for branch in branches:
                    group.create_task(branch)
        elif block.form == "anyio":
            await in_anyio_group(*branches)
        else:
            for result in await asyncio.gather(*branches, return_exceptions=block.form == "return_exceptions"):
                # The errors of the steps' functions. To the queue, a statement that the simulation cuts off is such an error.
                if isinstance(result, Declined | sa.exc.OperationalError):
                    raise result
        self._count(block.form)
        for copy in copies:
            outcomes.update(copy)

    async def _follow_after_pool(self, steps: list[Step], outcomes: Outcomes) -> None:
        """A branch may first wait for a pool, and the job must not be suspended meanwhile."""
        if self._world.random.random() < 0.2:
            pool = asyncio.Queue()
            asyncio.get_running_loop().call_later(0.4 * self._world.random.random(), pool.put_nowait, None)
            self._count("branch waits for a pool")
            try:
                await pool.get()
            finally:
                self._check(self._check_not_suspended, steps[0])
        await self._follow_branch(steps, outcomes)

    def _check_not_suspended(self, world: Any, step: Step) -> None:
        assert not isinstance(run_of(self._context).halted_by, Suspended), f"D3 the job is suspended on its way to {step}"

    async def _follow_branch(self, steps: list[Step], outcomes: Outcomes) -> None:
        for step in steps:
            outcome = await self._outcome_of(step, outcomes)
            self._world.scheduler.note(f"{step.name}: {outcome}")
            self._count(f"{step.kind}: {outcome[0]}")
            self._count(f"{step.kind} in a branch", step.block.form != "alone")
            self._count("replayed error", outcome[0] == "raised" and step in self._ended_before)
            self._check(checks.check_outcome, step, outcome)
            if step not in self._ended_before:
                self._check(checks.check_replay, outcomes)
            outcomes[step] = outcome
            step.was_caught = outcome[0] in ("raised", "JoinFailed")
            if step in self._ended_before or not step.was_caught:  # an error is stored only before the next new work
                self._check(checks.check_replay, {step: outcome})
            await self._pause(0, 0, 0.02)

    async def _outcome_of(self, step: Step, outcomes: Outcomes) -> tuple[Any, ...]:
        try:
            result = self._take(step, outcomes)
            return "returned", await result if self._flow.is_async else result
        except SignalTimeout:
            return ("timed out",)
        except (JoinFailed, JoinTimeout) as error:
            return type(error).__name__, sorted(error.failures), error.results
        except Declined as error:
            if not step.is_caught:
                raise
            return "raised", str(error)

    def _take(self, step: Step, outcomes: Outcomes) -> Any:
        context = self._context
        if step.tries:
            context = context.retrying(max_attempts=step.tries, backoff=Fixed(step.backoff), retry_on=(Declined,))
        name = {"signal": "wait_for", "write": "step", "call": "step"}.get(step.kind, step.kind)
        method = getattr(context, f"{name}_async" if self._flow.is_async else name)
        self._world.reach(step)
        match step.kind:
            case "sleep":
                return method(step.name, self._timeout(step))
            case "signal":
                return method(step.name, timeout=self._timeout(step))
            case "receive":
                return method(step.name, self._flow.mailbox.key, timeout=self._timeout(step))
            case "join":
                return method(step.name, map(self._application.bind, step.children), timeout=self._timeout(step))
            case _:
                return method(step.name, self._function(step, outcomes))

    def _timeout(self, step: Step) -> float | datetime | None:
        if step.given_as == "duration":
            return step.timeout
        now = self._world.scheduler.now
        if step.ends is None:
            step.ends = now + step.timeout
        self._count(f"{'past' if step.ends < now else 'future'} {step.given_as}")
        # Only the database has the virtual time, so a comparison with the host's clock would be far off.
        return EPOCH + timedelta(seconds=step.ends) if step.given_as == "date" else step.ends - now

    # --- the function of a step

    def _function(self, step: Step, outcomes: Outcomes) -> Callable[..., Any]:
        def call() -> str:
            return without_loop(self._call(step, outcomes, None))

        def write(session: Session) -> str:
            return without_loop(self._call(step, outcomes, session))

        async def call_async() -> str:
            return await self._call(step, outcomes, None)

        async def write_async(session: AsyncSession) -> str:
            return await self._call(step, outcomes, session.sync_session)

        if self._flow.is_async:
            return write_async if step.kind == "write" else call_async
        return write if step.kind == "write" else call

    async def _call(self, step: Step, outcomes: Outcomes, session: Session | None) -> str:
        scheduler = self._world.scheduler
        call = Call(f"call {len(step.calls) + 1}", scheduler.current.process, raises=len(step.calls) < step.failures)
        scheduler.note(f"{step.name}: {call.name} begins")
        self._check(self._check_start, step)
        self._check(checks.check_replay, outcomes)
        self._check(calls.check_repeat, self._flow, step, call)
        self._check(calls.check_try, step, self._failures[step])
        self._count("steps at once", self._in_flight)
        step.calls.append(call)
        self._in_flight.append(step)
        try:
            if session is None or not self._application.is_sqlite:  # there it holds the write lock
                await self._sleep(self._world.interrupt(self._flow, step))
                await self._pause(0, 0.003, 0.003, 0.3)
            if session is not None:
                session.execute(sa.insert(effects).values(label=step.name))
        except sa.exc.OperationalError:
            if not step.tries:
                raise
            call.raises = True  # a lost connection is a failed try too, and the checks know a try by its message
        finally:
            self._in_flight.remove(step)
        call.ended = scheduler.now
        if call.raises:
            self._failures[step].append(call)
            self._count("error beside a step in flight", self._in_flight)
            raise Declined(call.name)
        return call.name

    def _check_start(self, world: Any, step: Step) -> None:
        assert step not in self._ended_before, f"D1 {step} runs again after it has ended as {step.stored}"
        assert not self._is_halted, f"D1 {step} runs in a finally while its handler is being halted"
        writes = [one for one in (*self._in_flight, step) if one.kind == "write"]
        assert len(writes) <= 1, f"D1 transactional steps do not take turns: {writes}"

    # --- helpers

    def _check(self, check: Callable[..., None], *arguments: object) -> None:
        """A cancelled run may outlast the retry of its job, and cannot know what that forgets. Its commits are still checked."""
        if self._retries == self._flow.retries and not self._world.scheduler.is_closed:
            self._world.check(check, *arguments)

    def _count(self, situation: str, has_occurred: object = True) -> None:
        self._world.history.reached[situation] += bool(has_occurred)

    async def _pause(self, *longest: float) -> None:
        random = self._world.random
        await self._sleep(random.choice(longest) * random.random())

    async def _sleep(self, seconds: float) -> None:
        if self._flow.is_async:
            await asyncio.sleep(seconds)
        else:
            self._world.scheduler.sleep(seconds)
