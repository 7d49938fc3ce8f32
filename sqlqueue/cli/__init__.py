"""
The program `sqlqueue`: every command parses its options, calls the API and prints.
"""

from importlib import import_module
from types import ModuleType

from .program import main

__all__ = [
    "batches",
    "controls",
    "copy",
    "doctor",
    "failed",
    "jobs",
    "main",
    "migrate",
    "reencrypt",
    "schedules",
    "status",
    "web",
    "work",
]


def __getattr__(name: str) -> ModuleType:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return import_module(f".{name}", __name__)
