"""
A worker's state for readiness and liveness probes.
"""

from typing import NamedTuple

__all__ = ["STARTING", "Health"]


class Health(NamedTuple):
    """
    Why a worker is not ready or not live, or None if it is. Anybody may read this, so it quotes no error or URL.
    """

    not_ready: str | None = None
    not_live: str | None = None


STARTING = Health("starting")
