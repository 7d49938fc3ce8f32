"""
What type checkers say about pushes: a job is pushed with its own parameters, the leading context and session left out.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

api = pytest.importorskip("mypy.api", reason="type checkers run with nox -s types")

HERE = Path(__file__).parents[1]
ROOT = HERE.parent
CORRECT = [HERE / "typing" / "correct_uses.py", HERE / "typing" / "untyped_uses.py"]
WRONG = (HERE / "typing" / "wrong_uses.txt").read_text()
NOT_FOR_TY = "  # not ty"
MARK = re.compile(rf"# E: (.+?)(?:{NOT_FOR_TY})?$")
FINDING = re.compile(r"^[^:]+:(\d+): error: .*\[([a-z-]+)\]$", re.MULTILINE)
MARKS = {number: set(mark.group(1).split(", ")) for number, line in enumerate(WRONG.splitlines(), 1) if (mark := MARK.search(line))}
FOR_TY = {number for number in MARKS if not WRONG.splitlines()[number - 1].endswith(NOT_FOR_TY)}
FOR_MYPY = {number: codes for number, codes in MARKS.items() if codes != {"-"}}


def ask_mypy(path: Path) -> str:
    """mypy's words about a file, with the settings of this project."""
    options = ["--strict", "--no-error-summary", "--no-pretty", "--hide-error-context", "--config-file", str(ROOT / "pyproject.toml")]
    output, trouble, _ = api.run([*options, "--cache-dir", str(ROOT / ".mypy_cache"), str(path)])
    assert not trouble
    return str(output)


def ask_pyright(folder: Path) -> list[tuple[str, int, str]]:
    """File, line and text of what pyright, strict, finds in the files of a folder."""
    settings = {"typeCheckingMode": "strict", "extraPaths": [str(ROOT)]}
    (folder / "pyrightconfig.json").write_text(json.dumps(settings))
    command = [sys.executable, "-m", "pyright", "--outputjson", "--pythonpath", sys.executable]
    ran = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert ran.stdout, ran.stderr
    found = json.loads(ran.stdout)["generalDiagnostics"]
    return [(Path(error["file"]).name, error["range"]["start"]["line"] + 1, error["message"]) for error in found]


def ask_ty(path: Path) -> set[int]:
    """The lines of a file that ty finds fault with."""
    options = ["--output-format", "concise", "--python", sys.executable, "--extra-search-path", str(ROOT)]
    command = [sys.executable, "-m", "ty", "check", *options, str(path)]
    ran = subprocess.run(command, cwd=path.parent, capture_output=True, text=True, check=False)
    assert ran.returncode in (0, 1), ran.stderr
    return {int(line) for line in re.findall(r"^[^:]+:(\d+):\d+: (?:error|warning)", ran.stdout, re.MULTILINE)}


@pytest.mark.slow
@pytest.mark.parametrize("path", CORRECT, ids=lambda path: path.stem)
def test_mypy_accepts_what_is_right(path: Path) -> None:
    assert ask_mypy(path) == ""


@pytest.mark.slow
def test_mypy_rejects_what_is_wrong_and_nothing_else(tmp_path: Path) -> None:
    wrong = tmp_path / "wrong_uses.py"
    wrong.write_text(WRONG)
    found: dict[int, set[str]] = {}
    for line, code in FINDING.findall(ask_mypy(wrong)):
        found.setdefault(int(line), set()).add(code)
    assert found == FOR_MYPY


@pytest.mark.slow
def test_pyright_accepts_what_is_right_and_rejects_what_is_wrong_and_nothing_else(tmp_path: Path) -> None:
    for path in CORRECT:
        (tmp_path / path.name).write_text(path.read_text())
    (tmp_path / "wrong_uses.py").write_text(WRONG)
    found = ask_pyright(tmp_path)
    assert [error for error in found if error[0] != "wrong_uses.py"] == []
    assert {line for _, line, _ in found} == set(MARKS)


@pytest.mark.slow
def test_ty_accepts_what_is_right_and_rejects_what_is_wrong_and_nothing_else(tmp_path: Path) -> None:
    for path in CORRECT:
        assert ask_ty(path) == set()
    wrong = tmp_path / "wrong_uses.py"
    wrong.write_text(WRONG)
    found = ask_ty(wrong)
    assert FOR_TY <= found <= set(MARKS)
