"""
The worker: claims for its free slots, runs jobs, renews their leases, and settles them in groups.

`policy/` decides, the parts in `services.py` carry that out one pass at a time, and `supervisor.py` gives each of them
a thread.
"""

from __future__ import annotations

from sqlqueue._model.lazy_modules import load_lazy_modules

from .worker import Summary, Worker

__all__ = ["Summary", "Worker"]

load_lazy_modules()  # here, because every process that runs jobs imports this package at its start
