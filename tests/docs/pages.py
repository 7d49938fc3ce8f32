"""
Runs the code and the commands of a page.
"""

from __future__ import annotations

import json
import re
import shlex
import sys
from pathlib import Path
from typing import Any

from click.testing import CliRunner, Result

from sqlqueue.cli import main
from tests.support.manual import blocks, uses_an_adapter
from tests.support.paths import ROOT

PAGES = ["README.md", "CONTRIBUTING.md", *sorted(str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md"))]


def lines(code: str) -> list[str]:
    """Without comments."""
    return [line for line in (re.sub(r"(^|\s+)# .*$", "", line) for line in code.splitlines()) if line]


def commands(page: str) -> list[list[str]]:
    """Every command of the shell blocks, split into words."""
    return [shlex.split(line) for code in blocks(page, "sh") for line in lines(code)]


def calls_of_sqlqueue(page: str) -> list[list[str]]:
    """Every call of the program in any block but Python's, without the program itself."""
    calls = commands(page)
    calls += [shlex.split(line.removeprefix("ExecStart=")) for code in blocks(page, "ini") for line in lines(code) if "ExecStart" in line]
    calls += [
        json.loads(line.removeprefix("CMD ")) for code in blocks(page, "dockerfile") for line in lines(code) if line.startswith("CMD")
    ]
    calls += [shlex.split(line.split("&&")[1]) for code in blocks(page, "crontab") for line in lines(code)]
    return [call[1:] for call in calls if Path(call[0]).name == "sqlqueue"]


def run(*arguments: str) -> Result:
    result = CliRunner().invoke(main, list(arguments), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result


def execute(code: str, page: str, names: dict[str, Any] | None = None) -> dict[str, Any]:
    names = {"__name__": "page"} if names is None else names
    exec(compile(code, page, "exec", dont_inherit=True), names)
    return names


def expect(lines: str, printed: str) -> None:
    """These lines were printed, in this order."""
    for line in lines.splitlines():
        found = re.search(rf"^{'.*'.join(map(re.escape, line.split('…')))}$", printed, re.MULTILINE)
        assert found, f"{line!r} is not in\n{printed}"
        printed = printed[found.end() :]


def is_file(code: str) -> bool:
    """It goes into a file whose name stands in its first line."""
    return re.match(r"# [\w/]+\.py\n", code) is not None


def run_page(page: str, shop: Any, directory: Path) -> None:
    """Run the code of a page and its jobs, with the shop of the tutorial and one order in it."""
    with shop.queue.begin() as session:
        shop.place_order(session, "ann@example.com")
    shop.queue.drain().assert_all_done()
    names: dict[str, Any] = {"__name__": "__main__"}  # as in a script, where a job needs an explicit name
    with shop.Session(shop.engine) as session:
        names["session"] = session
        for code in blocks(page, "python"):
            if is_file(code):
                (directory / code.split("\n")[0].removeprefix("# ")).write_text(code)
                sys.modules.pop("jobs", None)  # each block with this name takes the place of the one before it
            elif not uses_an_adapter(code):
                execute(code, page, names)
                session.rollback()  # a page that uses it does not commit
                assert {run.status for run in shop.queue.drain()} <= {"done"}
