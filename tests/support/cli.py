"""
Runs commands of the command line in the test's process.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from sqlqueue.cli import main


def run(*arguments: str, input: str | None = None, env: dict[str, str] | None = None) -> Result:
    return CliRunner().invoke(main, list(arguments), input=input, env=env, catch_exceptions=False)


def refused(code: int, *arguments: str, **options: Any) -> str:
    """The one line that a command ends with when it does not do what it was asked."""
    result = run(*arguments, **options)
    assert result.exit_code == code, result.output + result.stderr
    lines = result.stderr.splitlines()
    assert len(lines) == 1
    return lines[0].removeprefix("Error: ")


def done(*arguments: str, **options: Any) -> str:
    """The output of a command that succeeds. It may only warn that there is no worker, as in most tests."""
    result = run(*arguments, **options)
    assert result.exit_code == 0, result.output + result.stderr
    assert [line for line in result.stderr.splitlines() if not line.startswith("warning: no live worker takes jobs")] == []
    return result.stdout


def cut_short(*arguments: str, **options: Any) -> str:
    """The output of a list that succeeds, and says on stderr that it is cut."""
    result = run(*arguments, **options)
    assert result.exit_code == 0, result.output + result.stderr
    assert [line.partition(":")[0] for line in result.stderr.splitlines()] == ["there are more"]
    return result.stdout


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The current directory, empty; what is imported from it is forgotten afterwards."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", sys.path.copy())
    for name in ("SQLQUEUE_APP", "SQLQUEUE_URL"):
        monkeypatch.delenv(name, raising=False)
    before = set(sys.modules)
    yield tmp_path
    for name in sorted(set(sys.modules) - before, reverse=True):  # a namespace package needs its parent to tell its path
        place = getattr(sys.modules[name], "__file__", None) or getattr(sys.modules[name], "__path__", "")
        if str(tmp_path) in str(place):
            del sys.modules[name]
