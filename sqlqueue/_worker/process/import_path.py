"""
The position of the current directory in `sys.path`: after the standard library, and before installed packages.
"""

import importlib
import os
import sys
from contextlib import suppress
from pathlib import Path

__all__ = ["add_current_directory", "path_for_libraries"]


def add_current_directory() -> None:
    """
    Add the current directory to `sys.path`.

    The application then shadows an installed copy of itself, but its queue.py does not shadow the standard library's.
    """
    directory = os.getcwd()
    if directory not in sys.path[: _first_installed()]:  # `python -m` and PYTHONPATH put it first
        sys.path[:] = [entry for entry in sys.path if entry != directory]  # an editable install has put it last
        sys.path.insert(_first_installed(), directory)
    if Path("alembic/__init__.py").is_file():  # a project's migrations, not the library
        path = sys.path[:]
        sys.path[:] = path_for_libraries()
        try:
            importlib.import_module("alembic")
        finally:
            sys.path[:] = path


def path_for_libraries() -> list[str]:
    """
    `sys.path` with the current directory last, so that none of its files hides sqlqueue or a dependency.
    """
    path = sys.path[:]
    index = _first_installed() - 1
    with suppress(OSError):  # a deploy has deleted the directory
        if path[index] == os.getcwd():
            path.append(path.pop(index))
    return path


def _first_installed() -> int:
    standard = os.path.dirname(os.__file__)
    start = sys.path.index(standard) if standard in sys.path else 0
    for index, entry in enumerate(sys.path[start:], start):
        if os.path.basename(entry) in ("site-packages", "dist-packages"):
            return index
    return len(sys.path)
