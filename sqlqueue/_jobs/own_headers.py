"""
The headers in which sqlqueue keeps what has no column. Handlers, listeners and reports do not see them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TypeVar

from .delivery import Delivery
from .findings import Findings

__all__ = [
    "CALLBACK_HEADER",
    "CHECKPOINT_HEADER",
    "FAILURE_HEADER",
    "FINDINGS_HEADER",
    "TIMEOUT_HEADER",
    "take_own_headers",
    "without_own_headers",
]

CALLBACK_HEADER = "sqlqueue-callback-of"
FAILURE_HEADER = "sqlqueue-failure-of"
TIMEOUT_HEADER = "sqlqueue-timeout"
FINDINGS_HEADER = "sqlqueue-faults"
CHECKPOINT_HEADER = "sqlqueue-checkpoint"
"""This one is visible, as it was in release 0.3."""
HIDDEN = frozenset((CALLBACK_HEADER, FAILURE_HEADER, FINDINGS_HEADER, TIMEOUT_HEADER))
SECONDS = re.compile(r"[0-9]{1,10}(\.[0-9]+)?")

T = TypeVar("T")


def without_own_headers(headers: Mapping[str, T]) -> dict[str, T]:
    return {name: value for name, value in headers.items() if name not in HIDDEN}


def take_own_headers(delivery: Delivery) -> None:
    """
    Move them from a delivery's headers into its fields. A value that we have not written is ignored.
    """
    headers = delivery.headers
    if HIDDEN.isdisjoint(headers):
        return
    delivery.headers = without_own_headers(headers)
    delivery.callback_of, delivery.failure_of = _id(headers.get(CALLBACK_HEADER, "")), _id(headers.get(FAILURE_HEADER, ""))
    if SECONDS.fullmatch(timeout := headers.get(TIMEOUT_HEADER, "")):
        delivery.timeout = float(timeout) or None
    if FINDINGS_HEADER in headers:
        delivery.findings = delivery.stored_findings = Findings.from_text(headers[FINDINGS_HEADER])


def _id(text: str) -> int | None:
    return int(text) if text.isdecimal() and len(text) < 20 else None
