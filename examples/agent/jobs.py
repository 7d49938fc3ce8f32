"""
The agent and its job. Run a worker in the folder `examples`:  sqlqueue work --app agent.jobs:queue
"""

import asyncio
import logging
import os
from dataclasses import dataclass
from datetime import timedelta
from typing import Literal

from pydantic_ai import (
    Agent,
    AgentRunResultEvent,
    CallDeferred,
    DeferredToolRequests,
    DeferredToolResults,
    ModelMessage,
    PartDeltaEvent,
    PartStartEvent,
    TextPart,
    TextPartDelta,
    ToolCallPart,
)
from pydantic_ai.models.test import TestModel
from sqlalchemy.ext.asyncio import AsyncSession

from sqlqueue import Fail, JobContext, SignalTimeout

from .models import Refund, queue
from .plans import plan_of, shop_of, tokens

__all__ = ["answer", "queue"]

MAX_TURNS = 10
TEST_ANSWER = "Thank you for writing to us. I have looked into your order, and you will get our decision by mail today."

log = logging.getLogger("agent")
log.setLevel(logging.INFO)

# The test model needs no network and no key. It calls each tool once, and then gives this answer.
model = os.environ.get("MODEL") or TestModel(custom_output_text=TEST_ANSWER)
agent = Agent(model, output_type=[str, DeferredToolRequests], instructions="You answer the customers of a shop.")


@agent.tool_plain
def refund(reason: Literal["damaged", "late", "wrong item"]) -> str:
    """Refund the customer's order."""
    raise CallDeferred  # this ends the agent's turn, and the job takes over


@dataclass
class Turn:
    messages: list[ModelMessage]
    calls: list[ToolCallPart]
    """The deferred calls. Without any, the answer is complete."""


@queue.job(name="answer", keep_log=True, keep=timedelta(days=1), limit=lambda context: plan_of(context).at_once, limit_key=shop_of)
async def answer(context: JobContext, ticket_id: str, question: str) -> None:
    """Each turn is a step, so the model is not asked again after a wait, or after a crash in a later turn."""
    history: list[ModelMessage] = []
    results: dict[str, str] = {}
    for number in range(MAX_TURNS):
        await context.acquire_async(f"budget {number}", tokens)  # waits while the shop has a debt of tokens
        turn = await context.step_async(f"turn {number}", take_turn, question, history, results)
        if not turn.calls:
            return
        history = [*history, *turn.messages]
        results = {}
        for index, call in enumerate(turn.calls):
            results[call.tool_call_id] = await refund_if_approved(context, ticket_id, f"{number}-{index}", call)
    raise Fail(f"the agent has no answer after {MAX_TURNS} turns")


async def take_turn(context: JobContext, question: str, history: list[ModelMessage], results: dict[str, str]) -> Turn:
    """Run the agent until it has answered or has deferred a call, and emit its text on the way."""
    log.info("asking the model, with %d earlier messages", len(history))
    prompt = None if history else question
    deferred = DeferredToolResults(calls={**results}) if results else None
    async with agent.run_stream_events(prompt, message_history=history, deferred_tool_results=deferred) as events:
        async for event in events:
            match event:
                case PartStartEvent(part=TextPart(content=text)) | PartDeltaEvent(delta=TextPartDelta(content_delta=text)) if text:
                    context.emit({"text": text})
                    await pace()
                case AgentRunResultEvent(result=result):
                    calls = result.output.calls if isinstance(result.output, DeferredToolRequests) else []
                    context.spend(tokens, result.usage.total_tokens)
                    turn = Turn(result.new_messages(), calls)
    return turn


async def pace() -> None:
    """The test model answers at once. This makes it slow enough to watch."""
    if isinstance(model, TestModel):
        await asyncio.sleep(float(os.environ.get("SECONDS_PER_WORD", "0.3")))


async def refund_if_approved(context: JobContext, ticket_id: str, approval: str, call: ToolCallPart) -> str:
    """Returns the result of the tool, for the model. While a person decides, the job holds no worker."""
    reason = call.args_as_dict()["reason"]
    context.emit({"approval": approval, "question": f"Refund the order as {reason}?"})  # a replay does not emit it again
    try:
        is_approved = await context.wait_for_async(approval_key(ticket_id, approval), timeout=timedelta(days=1))
    except SignalTimeout:
        is_approved = False
    context.emit({"approval": approval, "question": None})
    if not is_approved:
        return "The refund was not approved."
    await context.step_async(f"refund {approval}", pay_back, ticket_id, reason)
    return "The order is refunded."


def approval_key(ticket_id: str, approval: str) -> str:
    return f"approval:{ticket_id}:{approval}"


async def pay_back(session: AsyncSession, ticket_id: str, reason: str) -> None:
    """It takes a session, so its write commits with the record of its step: exactly once."""
    session.add(Refund(ticket_id=ticket_id, reason=reason))
