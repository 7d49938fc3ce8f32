"""
What each shop may use: how many answers at once, and how many of the model's tokens.
"""

from dataclasses import dataclass

from sqlqueue import JobContext
from sqlqueue.middleware import RateLimited


@dataclass(frozen=True)
class Plan:
    at_once: int
    tokens_per_hour: int


PLANS = {"free": Plan(at_once=1, tokens_per_hour=20_000), "pro": Plan(at_once=10, tokens_per_hour=2_000_000)}
subscriptions = {"teapots": "pro", "mugs": "free"}
"""A real service would read this from its database, through a cache of a few seconds."""


def shop_of(context: JobContext) -> str:
    return context.headers["shop"]


def plan_of(context: JobContext) -> Plan:
    return PLANS[subscriptions[shop_of(context)]]


def tokens_of(context: JobContext) -> int:
    return plan_of(context).tokens_per_hour


# A shop can save up the tokens of one hour.
tokens = RateLimited(tokens_of, per=3600, burst=tokens_of, key=lambda context: f"tokens:{shop_of(context)}")
