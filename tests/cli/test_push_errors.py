"""
`sqlqueue push` says what is wrong with the arguments, without repeating them.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.cli import run

APP = """
from datetime import date, datetime, time
from sqlqueue import Queue

queue = Queue("sqlite:///typed.db")

@queue.job(name="report")
def report(day: date = date.min, at: time = time.min, since: datetime = datetime.min): ...
"""


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ('{"day": "04.03.2026",}', "at line 1, column 2"),
        ('{"day": "04.03.2026"}', 'as in "2026-01-31"'),
        ('{"at": "04.03.2026 noon"}', 'as in "14:30:00"'),
        ('{"since": "04.03.2026"}', 'as in "2026-01-31T14:30:00+00:00"'),
    ],
)
def test_the_place_or_the_form_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: str, expected: str) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "typed_report.py").write_text(APP)
    (tmp_path / "typed.db").touch()
    result = run("push", "report", arguments, "--app", "typed_report:queue")
    assert result.exit_code == 2
    assert expected in result.output
    assert "04.03" not in result.output
