"""
Looks for Alembic's files around a directory, so that an error can name the option that leads to them.
"""

import configparser
import os
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from sqlqueue._model.text import shell

from ._project import TEMPLATE

MAX_FOLDERS = 5000
MAX_SUGGESTIONS = 5
LIBRARY_FOLDERS = ("node_modules", "site-packages", "dist-packages")


def suggest_options(directory: Path) -> list[str]:
    """
    Suggest `sqlqueue install` options for nearby Alembic projects. A bare script directory, without settings, is last.
    """
    settings: list[list[str]] = []
    folders: list[list[str]] = []
    for folder, names in islice(_walk(directory), MAX_FOLDERS):
        for name in names:
            if name.endswith((".ini", ".cfg")):
                settings += _options_for(directory, folder / name)
        if TEMPLATE in names:
            folders.append(["--dir", str(folder)])
    parents = [parent for parent in directory.parents if os.path.isfile(parent / "alembic.ini")]
    above = [["--dir", os.path.relpath(parent, directory)] for parent in parents]
    return [shell.join(options) for options in (settings or above or folders)[:MAX_SUGGESTIONS]]


def script_locations(ini: Path) -> dict[str, str]:
    """
    The `script_location` of each section of an ini file that has one. Empty if the file cannot be read.
    """
    parser = configparser.RawConfigParser()
    try:
        parser.read(ini)
    except configparser.Error, UnicodeError:
        return {}
    # The sections for logging inherit a location in [DEFAULT].
    sections = [name for name in parser.sections() if not name.startswith(("logger", "handler", "formatter", "post_"))]
    return {name: parser[name]["script_location"] for name in sections if "script_location" in parser[name]}


def _walk(directory: Path) -> Iterator[tuple[Path, list[str]]]:
    for folder, children, names in os.walk(directory):
        children[:] = sorted(name for name in children if not name.startswith(".") and name not in LIBRARY_FOLDERS)
        yield Path(folder).relative_to(directory), sorted(names)


def _options_for(directory: Path, ini: Path) -> Iterator[list[str]]:
    for section, location in script_locations(directory / ini).items():
        name = [] if section == "alembic" else ["-n", section]
        is_beside = os.path.isdir(directory / ini.parent / location.replace("%(here)s", "."))
        if is_beside and ini.name == "alembic.ini":
            yield ["--dir", str(ini.parent), *name]
        elif ":" in location or "%(here)s" in location or os.path.isdir(directory / location):
            yield ["-c", str(ini), *name]
