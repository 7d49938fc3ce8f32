"""
The worker: claims for its free slots, runs jobs, renews their leases, and settles them in groups.

`policy/` decides, the parts in `services.py` carry that out one step at a time, and `supervisor.py` gives each of them
a thread.
"""

from __future__ import annotations

from .worker import Summary, Worker

__all__ = ["Summary", "Worker"]
