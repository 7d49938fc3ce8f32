"""
Reading a function's annotations later than its registration, so that their lazy imports can break a cycle.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from types import CellType, FunctionType, LazyImportType
from typing import Any

__all__ = ["has_lazy_imports", "pin_names"]


def has_lazy_imports(names: Mapping[str, Any]) -> bool:
    """
    Whether a module's variables include a `lazy import` that has not been used yet.
    """
    return LazyImportType in map(type, [*names.values()])


class _PinnedNames(dict[str, Any]):
    module: dict[str, Any]

    def __missing__(self, name: str) -> Any:
        return self.module[name]


def pin_names(function: Any) -> dict[str, Any]:
    """
    Fix the names in a function's annotations at their present values, and return the global ones. Nothing is imported.

    A loop or a mock may rebind a name before the annotations are read, and the earlier value may have `Sensitive`.
    """
    function = getattr(function, "__func__", function)
    annotate = function.__annotate__
    if not isinstance(annotate, FunctionType):
        return {}
    code = annotate.__code__
    module = annotate.__globals__
    used = {*code.co_names, *re.findall(r"\w+", repr(code.co_consts))}  # also in quoted annotations
    pinned = _PinnedNames({name: module[name] for name in used if name in module})
    pinned.module = module
    function.__annotate__ = FunctionType(code, pinned, closure=tuple(map(_copy, annotate.__closure__ or ())))
    return pinned


def _copy(cell: CellType) -> CellType:
    with suppress(ValueError):  # a variable that is assigned later
        return CellType(cell.cell_contents)
    return cell
