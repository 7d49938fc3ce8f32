"""
The promises of docs/background/guarantees.md, and how a message cites them.
"""

from __future__ import annotations

import re
from enum import StrEnum

from tests.support.paths import ROOT

PAGE = ROOT / "docs/background/guarantees.md"
CODE = r"[A-Z][1-9]\d?\b"
"""Ruff's rules and the rows of FAULTS.md have three digits."""

_PROMISE = re.compile(rf"- \*\*({CODE})\*\* \(([a-z ]+)\): \S")
_MEANT_AS_PROMISE = re.compile(rf"\s*[-*] \W*{CODE}|.*\((hard|best effort)\)")
_LEADING_CODES = re.compile(rf"{CODE}(?:(?:,? and |, | ){CODE})*")


class Kind(StrEnum):
    HARD = "hard"
    BEST_EFFORT = "best effort"


def read_promises(page: str | None = None) -> dict[str, Kind]:
    """The kind of each promise by its code, from the manual or from the given text."""
    promises: dict[str, Kind] = {}
    for line in (PAGE.read_text(encoding="utf-8") if page is None else page).splitlines():
        if found := _PROMISE.match(line):
            code, kind = found.groups()
            if code in promises:
                raise ValueError(f"two promises have the code {code}")
            promises[code] = Kind(kind)
        elif _MEANT_AS_PROMISE.match(line):
            raise ValueError(f"a promise must begin like '- **P1** (hard): ', got {line!r}")
    return promises


def leading_codes(text: str) -> list[str]:
    """The codes that begin a message or docstring, as in "I3 O1 two jobs run at once" or "P1, P2 and P4: …"."""
    found = _LEADING_CODES.match(text.lstrip())
    return re.findall(CODE, found[0]) if found else []
