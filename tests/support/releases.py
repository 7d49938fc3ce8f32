"""
The released commits, and how to run them. Tests run only the last one. Of the others they have dumps: see `tests/compatibility/freeze.py`.
"""

import json
import os
import subprocess
import sys
import zipfile
from dataclasses import dataclass
from pathlib import Path

from tests.support.paths import ROOT
from tests.support.startup import python_path
from tests.support.startup.preloaded import start_python

RELEASES = {
    "0.1": "88afb48",
    "0.2": "e4b0055",
    "0.3": "99a8463",
    "0.4": "20f3caf",
    "0.5": "ec02a2e6",
    "0.6": "bf342889",
    "0.7": "382f8f35",
    "1.0": "dbd01ecd",
}
LAST_RELEASE = list(RELEASES)[-1]
PROGRAMS = ROOT / "tests/compatibility"


@dataclass(frozen=True)
class Release:
    name: str
    source: Path
    packages: Path
    """The folder to import sqlqueue from."""

    def start(self, *arguments, url="", cwd=PROGRAMS):
        environment = os.environ | {"PYTHONPATH": python_path(self.packages), "SQLQUEUE_URL": url, "RELEASE": self.name}
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        return start_python("-P", *map(str, arguments), cwd=cwd, env=environment, **pipes)

    def python(self, *arguments, **options):
        with self.start(*arguments, **options) as process:
            output, errors = process.communicate()
        assert process.returncode == 0, output + errors
        return output

    def sqlqueue(self, *arguments, **options):
        return self.python("-m", "sqlqueue", *arguments, **options)

    def call(self, program, function, url, *arguments, prelude=""):
        """Call a function of a module in tests/compatibility, and return its result."""
        call = f"{program}.{function}(*{arguments!r})"
        code = f"{prelude}\nimport json, sys; sys.path.append('.'); import {program}; print(json.dumps({call}))"
        return json.loads(self.python("-c", code, url=url))


TODAY = Release("today", ROOT, ROOT)


def releases_since(first):
    names = list(RELEASES)
    return names[names.index(first) :]


def build_once(name, folder):
    """The first process that needs the release builds it, and the others wait."""
    import fcntl  # not on Windows

    assert name == LAST_RELEASE, f"tests build only the last release: use a dump of {name}"
    folder.mkdir(exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "built").exists():
            build(name, folder)
            (folder / "built").touch()
    return Release(name, folder / "source", folder / "packages")


def build(name, folder):
    """Build the wheel of a release from git history, and unpack it."""
    release = Release(name, folder / "source", folder / "packages")
    subprocess.run(["git", "archive", "--output", folder / "source.zip", RELEASES[name]], cwd=ROOT, check=True)
    with zipfile.ZipFile(folder / "source.zip") as archive:
        archive.extractall(release.source)
    subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder], cwd=release.source, check=True, capture_output=True
    )
    with zipfile.ZipFile(next(folder.glob("*.whl"))) as wheel:
        wheel.extractall(release.packages)
    assert release.python("-c", "import sqlqueue; print(sqlqueue.__file__)").startswith(str(release.packages))
    return release
