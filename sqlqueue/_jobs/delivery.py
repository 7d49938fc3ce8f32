"""
A claimed job.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

__all__ = ["Delivery"]


@dataclass(slots=True)  # not frozen, which takes seven times as long to make; there are thousands a second
class Delivery:
    """
    A claimed job: its row, the number of the attempt, and the token of the claim. Do not change it.
    """

    id: int
    name: str
    queue: str
    payload: Mapping[str, Any] = field(repr=False)
    attempt: int
    max_attempts: int
    token: str = field(repr=False)
    lease_until: datetime
    headers: Mapping[str, str] = field(repr=False)
    deadline: datetime | None = None
    unique: bool = field(default=False, repr=False)
    """Whether the job holds a unique key."""
    reclaimed_from: str | None = None
    """The worker whose lease on this job ended before it settled; None for a job that nobody had."""
    held_until: datetime | None = None
    """When that lease ended."""
    until_started: bool = field(default=False, repr=False)
    """Whether it holds that key only until its handler starts."""
    batch: int | None = None
    """The id of the batch that the job is a member of."""
    # The remaining fields are the worker's bookkeeping, and not part of the API.
    is_chained: bool = field(default=False, repr=False, compare=False)
    """Whether other links of a chain follow."""
    ordered_by: str | None = field(default=None, repr=False, compare=False)
    """Its `ordered_by`, as it is stored."""
    may_wait: bool = field(default=True, repr=False, compare=False)
    """Whether a worker may keep it in memory until a slot is free: it is small, and has another attempt if the process dies."""
    last_error: str | None = field(default=None, repr=False, compare=False)
    """What the last failed attempt said."""
    expires: float | None = field(default=None, repr=False, compare=False)
    """When its deadline passes, by this process's monotonic clock: reckoned from the database's clock at the claim."""
    claimed_at: float = field(default=0.0, repr=False, compare=False)
    """When its lease began at the earliest, by the same clock."""
    lease_seconds: float = field(default=0.0, repr=False, compare=False)
    """How many seconds it lasts."""

    @property
    def last_attempt(self) -> bool:
        return self.attempt >= self.max_attempts

    def expires_within(self, seconds: float) -> bool:
        """
        Whether its deadline passes in that time.
        """
        return self.expires is not None and self.expires <= time.monotonic() + seconds
