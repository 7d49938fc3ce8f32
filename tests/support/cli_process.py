"""
Runs the command line in a process of its own.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import sysconfig
from pathlib import Path

from tests.support.paths import ROOT
from tests.support.startup import python_path
from tests.support.workers import PATIENCE


class Process:
    """The program, in a directory of its own."""

    def __init__(self, directory: Path, *arguments: str) -> None:
        self.process = subprocess.Popen(
            [*program(), *arguments], cwd=directory, env=environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )

    def send(self, number: signal.Signals) -> None:
        self.process.send_signal(number)

    def await_words(self, words: str) -> None:
        """Consume stderr up to the line with these words."""
        assert any(words in line for line in self.process.stderr)

    def wait(self, timeout: float = PATIENCE) -> tuple[int, list[str]]:
        """Exit code and lines on stderr. On stdout a worker prints nothing."""
        stdout, stderr = self.process.communicate(timeout=timeout)
        assert stdout == ""
        return self.process.returncode, stderr.splitlines()


def program() -> list[str]:
    script = Path(sysconfig.get_path("scripts")) / "sqlqueue"
    return [str(script)] if script.exists() else [sys.executable, "-P", "-c", "from sqlqueue.__main__ import main; main()"]


def environment() -> dict[str, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith("SQLQUEUE_")}
    return kept | {"PYTHONPATH": python_path(ROOT)}
