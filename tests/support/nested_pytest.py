"""
Runs pytest with the plugin of sqlqueue in another process.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.support.paths import ROOT


def run_pytest(directory: Path, *arguments: str) -> str:
    """Run the tests in a directory with the plugin found as an installed distribution's; what was printed."""
    points = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]["pytest11"]
    installed = directory / "installed" / "sqlqueue_here-1.dist-info"
    installed.mkdir(parents=True)
    (installed / "METADATA").write_text("Metadata-Version: 2.1\nName: sqlqueue-here\nVersion: 1\n")
    (installed / "entry_points.txt").write_text("[pytest11]\n" + "\n".join(f"{name} = {module}" for name, module in points.items()))
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "SQLQUEUE_"))}
    environment["PYTHONPATH"] = os.pathsep.join([str(installed.parent), str(directory), str(ROOT)])
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-c",
        os.devnull,
        "--rootdir",
        ".",
        "-p",
        "no:cacheprovider",
        "-p",
        "no:asyncio",
        "-W",
        "error",
    ]
    ran = subprocess.run([*command, *arguments], cwd=directory, env=environment, capture_output=True, text=True, check=False)
    assert ran.returncode in (0, 1), ran.stdout + ran.stderr
    return ran.stdout
