"""
For the tests of an application: record pushes, run jobs in the test, let time pass, let a worker die.

`Queue.fake`, `Queue.inline` and `Queue.drain` are the usual way in. Import `Clock` and `worker_dies` from here. pytest
finds the fixtures in `sqlqueue.testing.plugin` by itself.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._clock import Clock
    from ._deaths import Death, worker_dies
    from ._drain import Drained, drain, drain_async
    from ._fake import Pushes, RecordedSchedule, fake
    from ._inline import InlineRuns, inline
    from ._records import Arguments, JobRun, PushedJob

__all__ = [
    "Arguments",
    "Clock",
    "Death",
    "Drained",
    "InlineRuns",
    "JobRun",
    "PushedJob",
    "Pushes",
    "RecordedSchedule",
    "drain",
    "drain_async",
    "fake",
    "inline",
    "worker_dies",
]


def __getattr__(name: str) -> Any:
    # Every start of pytest loads the plugin, and with it this package. SQLAlchemy is loaded only when a test needs it.
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module_names = ("_clock", "_deaths", "_drain", "_fake", "_inline", "_records")
    modules = (import_module(f".{module}", __name__) for module in module_names)
    return next(getattr(module, name) for module in modules if name in module.__all__)


def __dir__() -> list[str]:
    return __all__
