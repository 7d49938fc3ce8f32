"""
The length and the seed of the long chaos tests, and the processes that they kill.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

MINUTES = float(os.environ.get("SQLQUEUE_CHAOS_MINUTES", "1"))
SEED = int(os.environ.get("SQLQUEUE_CHAOS_SEED", "42"))


def children_of(*parents: int) -> list[int]:
    found: list[int] = []
    for parent in parents:
        with suppress(OSError):
            found += [int(pid) for path in Path(f"/proc/{parent}/task").glob("*/children") for pid in path.read_text().split()]
    return found
