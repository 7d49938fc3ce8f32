"""
The settings in pyproject.toml, and the search for that file from a subdirectory.
"""

import os
import sys
import tomllib
from collections.abc import Callable, Mapping
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path

from .errors import WrongUsage

__all__ = ["PYPROJECT", "env_file_in", "find_root", "move_to", "read_settings"]

PYPROJECT = "pyproject.toml"


def read_settings(path: Path, label: str) -> dict[str, str]:
    """
    Read `[tool.sqlqueue]`. A file that does not exist has no settings.

    Args:
        label: what errors call the file.
    """
    try:
        project = tomllib.loads(path.read_text(encoding="utf-8")) if path.is_file() else {}
    except (ValueError, OSError) as error:
        raise WrongUsage(f"{label} cannot be read: {error}") from error
    settings = project.get("tool", {}).get("sqlqueue", {})
    has_known_keys = isinstance(settings, dict) and settings.keys() <= {"app", "url", "env_file"}
    if not has_known_keys or not all(type(item) is str for item in settings.values()):
        raise WrongUsage(f"{label}: [tool.sqlqueue] accepts only app, url and env_file, and they must be strings")
    return dict(settings)


def env_file_in(path: Path) -> str | None:
    """
    `env_file` from a pyproject.toml. None if that is invalid, which must not stop a command that needs nothing from it.
    """
    try:
        return read_settings(path, PYPROJECT).get("env_file")
    except WrongUsage:
        return None


def find_root(given: Mapping[str, str | None], warn: Callable[[str], None]) -> Path | None:
    """
    The root of the project above the current directory, if the command needs its settings or its code.

    Args:
        given: the settings that the command uses. None for those that neither options nor variables supply.
    """
    path = _find_above()
    if path is None:
        return None
    missing = {name for name, value in given.items() if value is None}
    if env_file_in(path) is None:
        missing.discard("env_file")
    package = (given.get("app") or "").replace(":", ".").partition(".")[0]
    is_local = package.isidentifier() and _is_local(package, path.parent)
    needs_code = package.isidentifier() and not is_local and _is_only_in(package, path.parent)
    if not (missing or needs_code):
        return None
    label = os.path.relpath(path)
    # Anybody can put a file into a shared directory such as /tmp, and its `app` would run as the current user.
    if os.name == "posix" and path.stat().st_uid not in (0, os.geteuid(), Path.cwd().stat().st_uid):
        warn(f"{label} is not used, because it belongs to another user")
        return None
    settings = read_settings(path, label)
    supplied = missing & settings.keys()
    if is_local:  # an application of its own, such as an example, must not get the project's database
        if supplied:
            unused = "url" if "url" in supplied else "env_file"
            warn(f"{unused} in {label} is not used, because {package} is in the current directory")
        return None
    return path.parent if supplied or (settings and needs_code) else None


def move_to(root: Path) -> None:
    """
    Change to the project's root. Modules in the previous directory stay importable, but shadow no others.
    """
    previous = os.getcwd()
    sys.path[:] = [entry for entry in sys.path if entry != previous]  # `python -m` has put it first
    sys.path.append(previous)
    os.chdir(root)


def _find_above() -> Path | None:
    """
    The nearest pyproject.toml within the repository, unless it is in the current directory.

    A file without our settings ends the search too: a nested project must not get the outer one's database.
    """
    try:
        current = Path.cwd()
    except OSError:  # a deploy has deleted it
        return None
    for directory in (current, *current.parents):
        if os.path.isfile(directory / PYPROJECT):
            return None if directory == current else directory / PYPROJECT
        if os.path.exists(directory / ".git"):
            break
    return None


def _is_local(package: str, root: Path) -> bool:
    here = PathFinder.find_spec(package, [os.getcwd()])
    if here is None:
        return False
    # Any folder of that name looks like a namespace package, as tests/acme does.
    return here.origin is not None or PathFinder.find_spec(package, [str(root), str(root / "src")]) is None


def _is_only_in(package: str, root: Path) -> bool:
    if package in sys.modules or PathFinder.find_spec(package, [str(root)]) is None:
        return False
    installed = find_spec(package)
    return installed is None or installed.origin is None
