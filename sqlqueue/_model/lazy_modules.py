"""
Modules that are imported on first use, so that a process that only pushes does not load them.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any

__all__ = ["LazyModule", "load_lazy_modules"]

_names: list[str] = []


class LazyModule:
    """
    Stands for a module, and imports it when an attribute is first read. Import the real one under `TYPE_CHECKING`.

    Unlike an import inside a function, it also serves `typing.get_type_hints`. Unlike `importlib.util.LazyLoader`, it
    is thread-safe on every supported Python.
    """

    __slots__ = ("__dict__", "_name")

    def __init__(self, name: str) -> None:
        self._name = name
        _names.append(name)

    def __getattr__(self, attribute: str) -> Any:
        module = import_module(self._name)
        self.__dict__ = vars(module)  # shared, so that later reads need no call
        return getattr(module, attribute)


def load_lazy_modules() -> None:
    """
    Import all lazy modules before the first job. Later a deploy may replace files, or a timeout interrupt an import.
    """
    for name in _names:  # an import may append more
        import_module(name)
