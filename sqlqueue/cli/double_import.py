"""
Finds an application that is imported under two names, such as `src.acme` and `acme`.

Python then runs its modules twice, so its jobs are registered with another Queue, or under other names.
"""

import os
import sys
from contextlib import suppress
from importlib.machinery import PathFinder
from types import ModuleType

from .app_lookup import queues_in

__all__ = ["find_double_import"]


def find_double_import(spec: str) -> tuple[str, str] | None:
    """
    Detect an application imported under two names, after its jobs are loaded. Returns problem and remedy, or None.

    Args:
        spec: the value of `--app`.
    """
    if (names := _module_loaded_twice()) is not None:
        long, short = names
        return (
            f"one file is imported twice, as {long} and as {short}, so there are two queues and each has its own jobs",
            f"use one name in --app and in all imports, usually {short}",
        )
    folder, _, rest = spec.partition(".")
    package = rest.replace(":", ".").partition(".")[0]
    if _is_on_path_too(folder, package):
        return (
            f"{folder}.{package} can also be imported as {package}, and its jobs have other names then",
            f"if your code imports {package}, use --app {rest}",
        )
    return None


def _module_loaded_twice() -> tuple[str, str] | None:
    for name, module in list(sys.modules.items()):
        shorter = name
        while shorter := shorter.partition(".")[2]:
            if _are_copies(module, sys.modules.get(shorter)):
                return name, shorter
    return None


def _are_copies(module: object, other: object) -> bool:
    """
    Whether two modules come from one file, and have different queues.
    """
    # The exact type, because a lazy module would be loaded by a look at its attributes.
    if module is other or type(module) is not ModuleType or type(other) is not ModuleType:
        return False
    if queues_in(module) == queues_in(other):
        return False
    with suppress(KeyError, OSError, TypeError):  # a module need not have a file
        return os.path.samefile(vars(module)["__file__"], vars(other)["__file__"])
    return False


def _is_on_path_too(folder: str, package: str) -> bool:
    """
    Whether a package lies in a plain folder that is itself on `sys.path`, as `src` is after an editable install.
    """
    parent = sys.modules.get(folder)
    found = PathFinder.find_spec(package) if package.isidentifier() else None
    if parent is None or getattr(parent, "__file__", None) is not None or found is None or found.origin is None:
        return False
    given = getattr(sys.modules.get(f"{folder}.{package}"), "__file__", None)
    return given is not None and os.path.realpath(given) == os.path.realpath(found.origin)
