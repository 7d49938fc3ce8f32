from __future__ import annotations

import re
import tempfile
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from sqlalchemy.orm import Session

from sqlqueue import demo
from sqlqueue.cli import main


def run_demo() -> Result:
    return CliRunner().invoke(main, ["demo"], catch_exceptions=False)


def test_the_demo_keeps_the_promise_and_tells_the_story(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SQLQUEUE_URL", "sqlite:////nowhere/at/all.db")  # the database of somebody who tries it out
    result = run_demo()
    story = result.output
    assert result.exit_code == 0
    assert re.search(r"order 4 for dave@example\.com: rolled back", story)
    assert re.search(r"default +3 +0 +0 +3 +\d s", story)
    assert re.search(r"retrying 3 send_receipt, attempt 1 of 2 .*: ValueError: the address has no @", story)
    assert re.search(r" 3 +20\S+ \S+Z +default +send_receipt +2 of 2 +exception\n +ValueError: the address has no @", story)
    assert "$ sqlqueue failed retry --id 3\n1 job put back" in story
    assert story.endswith("The one that was rolled back got none.\n")
    assert all(len(line) <= 140 for line in story.splitlines())


def test_the_demo_leaves_no_file_behind_and_can_run_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    assert [run_demo().exit_code, run_demo().exit_code] == [0, 0]
    assert list(tmp_path.iterdir()) == []


def test_a_broken_promise_ends_the_demo_with_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a queue that loses a push."""

    def place_order(session: Session, email: str) -> demo.Order:
        order = demo.Order(email=email)
        session.add(order)
        session.flush()
        return order

    monkeypatch.setattr(demo, "place_order", place_order)
    result = run_demo()
    assert result.exit_code == 1
    assert "Error: the demo has failed: jobs: expected 3, found 0" in result.output
