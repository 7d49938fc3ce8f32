"""
Chunked handlers in a chaos run. A call has many items and is repeated with halves of them, so they have checks of their own.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from random import Random
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue
from tests.support.internals import run_of

PLAIN, TRANSACTIONAL = NAMES = ("chunked", "chunked-transactional")
BAD_ITEM = "a bad item"

metadata = sa.MetaData()
items = sa.Table(
    "chaos_items",  # in the transaction of the push
    metadata,
    sa.Column("push", sa.String(32), primary_key=True),
    sa.Column("job", sa.String(30), nullable=False),
    sa.Column("is_bad", sa.Boolean(), nullable=False),
    sa.Column("ordered_by", sa.String(20)),
    sa.Column("follows", sa.String(32)),  # the item before it in the same transaction
)
effects = sa.Table(
    "chaos_item_effects",  # in the transaction of the handler
    metadata,
    sa.Column("id", sa.Integer(), primary_key=True),
    sa.Column("push", sa.String(32), nullable=False),
)


@dataclass
class Item:
    push: str
    is_bad: bool


@dataclass
class Call:
    items: list[str]
    worker: str
    entered: float
    held_until: float
    """When it ended, or the lease that it began with."""
    succeeded: bool


def register(queue: Queue, note: Callable[..., None]) -> list[Any]:
    def call(context: JobContext, chunk: list[Item]) -> None:
        entered, job = time.time(), run_of(context)
        assert job is not None
        lease_end = entered + min(member.lease_left for member in job.members)
        time.sleep(0.03)
        succeeded = not any(item.is_bad for item in chunk)
        note(items=[item.push for item in chunk], entered=entered, held_until=min(time.time(), lease_end), succeeded=succeeded)
        if not succeeded:
            raise RuntimeError(BAD_ITEM)

    def call_in_session(context: JobContext, session: Session, chunk: list[Item]) -> None:
        session.execute(sa.insert(effects), [{"push": item.push} for item in chunk])
        call(context, chunk)

    handlers = {PLAIN: call, TRANSACTIONAL: call_in_session}
    return [queue.chunked(name=name, size=8, max_attempts=3, backoff=Fixed(0.1))(handler) for name, handler in handlers.items()]


def push_items(queue: Queue, jobs: Mapping[str, Any], session: Session, dice: Random) -> None:
    name, key = dice.choice(NAMES), dice.choice((None, "stream-0", "stream-1"))
    share = 0.8 if key is None and dice.random() < 0.2 else 0.08
    chunk = [Item(f"{dice.getrandbits(128):032x}", dice.random() < share) for _ in range(dice.randint(3, 12))]
    queue.push_many(session, map((jobs[name].options(ordered_by=key) if key else jobs[name]).bind, chunk))
    rows = [vars(item) | {"follows": before and before.push} for before, item in zip([None, *chunk], chunk, strict=False)]
    session.execute(sa.insert(items), [row | {"job": name, "ordered_by": key} for row in rows])


@dataclass
class ChunkEvidence:
    items: Mapping[str, Mapping[str, Any]]
    calls: Sequence[Call]
    effects: Counter[str]
    left: Set[str] = frozenset()
    failed: Set[str] = frozenset()
    """Also those that were forgotten since."""
    retried: Set[str] = frozenset()
    cut_short: Set[str] = frozenset()
    blamed: Set[str] = frozenset()
    """Those that have failed with the error of a bad item."""

    def violations(self) -> Iterator[str]:
        handled: set[str] = set()
        busy: dict[str, Call] = {}
        for call in sorted(self.calls, key=lambda call: call.entered):
            if ghosts := set(call.items) - self.items.keys():
                yield f"items ran whose push did not commit: {ghosts}"
                continue
            rows = [row for push in call.items if (row := self.items[push])["ordered_by"]]
            for row in rows:
                before = handled, self.failed, self.retried, call.items[: call.items.index(row["push"])]
                if row["follows"] and not any(row["follows"] in pushes for pushes in before):
                    yield f"item {row['push']} ran before {row['follows']}"
            if call.held_until > call.entered and call.worker not in self.cut_short:
                for key in {row["ordered_by"] for row in rows}:
                    if key in busy and busy[key].held_until > call.entered:
                        yield f"two calls of {key} ran at once: {busy[key]} and {call}"
                    busy[key] = call
            handled.update(call.items if call.succeeded else ())
        yield from (f"item {push} was never worked off" for push in self.left)
        yield from (f"the good item {push} has failed for a bad one" for push in self.blamed if not self.items[push]["is_bad"])
        for push, row in self.items.items():
            is_done = push not in self.failed and push not in self.left
            if is_done and push not in handled:
                yield f"item {push} is gone, but no call with it has succeeded"
            if self.effects[push] != (is_done and row["job"] == TRANSACTIONAL):
                yield f"the row of item {push} is there {self.effects[push]} times"
