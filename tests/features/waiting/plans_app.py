"""
The worker processes of `test_plans_processes.py`: tenants whose limits follow their plans.

Handlers write down what they do at once, since their worker may be killed. All processes share the monotonic clock.
"""

import json
import os
import sys
import time
from typing import NamedTuple

from sqlqueue import JobContext, Queue, Worker
from sqlqueue.events import FinalEvent
from sqlqueue.middleware import RateLimited


class Plan(NamedTuple):
    at_once: int
    tokens: int
    """In a second."""
    burst: int


PLANS = (Plan(1, 50, 200), Plan(2, 100, 400), Plan(3, 250, 1000))
EXPORT_SECONDS = 5

queue = Queue(os.environ.get("PLANS_URL"))
asked_at = {}


def plan_of(tenant):
    return PLANS[tenant % len(PLANS)]


def tenant_of(context):
    return context.arguments["tenant"]


tokens = RateLimited(
    lambda context: plan_of(tenant_of(context)).tokens,
    per=1,
    key=tenant_of,
    burst=lambda context: plan_of(tenant_of(context)).burst,
    cost=lambda context: context.arguments["estimate"],
)


def record(what, id, **facts):
    os.write(JOURNAL, json.dumps({"what": what, "id": id, "pid": os.getpid(), "at": time.monotonic(), **facts}).encode() + b"\n")


def note_request(context, call_next):
    asked_at[context.id] = time.monotonic()
    return call_next()


def spend(context, permits):
    record("spend", context.id, tenant=tenant_of(context), permits=permits)
    context.spend(tokens, permits)


@queue.job(name="export", limit=lambda context: plan_of(tenant_of(context)).at_once, limit_key=tenant_of)
def export(context: JobContext, tenant: int) -> None:
    record("export", context.id, tenant=tenant)
    time.sleep(EXPORT_SECONDS)
    record("done", context.id)


@queue.job(name="ask", middleware=[note_request, tokens])
def ask(context: JobContext, tenant: int, estimate: int, more: int) -> None:
    record("start", context.id, tenant=tenant, permits=estimate, asked=asked_at[context.id], attempt=context.attempt)
    if more:
        spend(context, more)
    record("done", context.id)


@queue.job(name="agent")
def agent(context: JobContext, tenant: int, turns: int, estimate: int, more: int) -> None:
    def call_model(turn):
        record("acquire", context.id, tenant=tenant, permits=estimate, asked=asked, attempt=context.attempt, turn=turn)
        spend(context, more)

    for turn in range(turns):
        asked = time.monotonic()
        try:
            context.acquire(f"budget {turn}", tokens, cost=estimate)
        finally:
            record("booked", context.id)
        context.step(f"ask {turn}", call_model, turn)
    record("done", context.id)


@queue.on(FinalEvent)
def note_end(event):
    record("booked", event.id)


if __name__ == "__main__":
    JOURNAL = os.open(os.environ["PLANS_JOURNAL"], os.O_WRONLY | os.O_APPEND)
    # One worker alone has a slot for each export that the plans allow, and more for the other jobs.
    sys.exit(Worker(queue, concurrency=50, lease=5).run())
