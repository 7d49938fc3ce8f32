"""
What a worker answers to the probes of its supervisor.
"""

from __future__ import annotations

from typing import NamedTuple

__all__ = ["STARTING", "Health"]


class Health(NamedTuple):
    """
    Each field is a reason, or None if all is well. Anybody may read them, so they never quote an error or a URL.
    """

    not_ready: str | None = None
    not_live: str | None = None


STARTING = Health("starting")
