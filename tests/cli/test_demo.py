from __future__ import annotations

import re
import signal
import subprocess
import tempfile
import urllib.request
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner, Result
from sqlalchemy import create_engine
from sqlalchemy.orm import Session

from sqlqueue import demo
from sqlqueue.cli import main
from sqlqueue.testing import Clock
from tests.support.cli_process import environment, program
from tests.support.internals import demo_shop
from tests.support.workers import PATIENCE, eventually


def run_demo() -> Result:
    return CliRunner().invoke(main, ["demo"], catch_exceptions=False)


def test_the_demo_keeps_the_promise_and_tells_the_story(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SQLQUEUE_URL", "sqlite:////nowhere/at/all.db")  # the database of somebody who tries it out
    result = run_demo()
    story = result.output
    assert result.exit_code == 0
    assert story.startswith("Four customers place an order.")
    assert re.findall(r"order \d for \S+: (committed|rolled back)", story) == ["committed"] * 3 + ["rolled back"]
    assert re.search(r"order 4 for dave@example\.com: rolled back", story)
    assert re.search(r"default +3 +0 +0 +0 +0 +3 +\d s", story)
    assert re.search(r"retrying 3 send_receipt, attempt 1 of 2 .*: ValueError: the address has no @", story)
    assert re.search(r" 3 +20\S+ \S+Z +default +send_receipt +2 of 2 +exception\n +ValueError: the address has no @", story)
    assert re.search(r"\$ sqlqueue failed retry --id 3\n1 job put back", story)
    assert story.endswith("The one that was rolled back got none.\n")
    assert all(len(line) <= 140 for line in story.splitlines())


@pytest.mark.integration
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


@pytest.mark.integration
def test_the_shop_of_the_web_demo_counts_its_products_asks_for_a_review_and_reports_its_sales(tmp_path, monkeypatch):
    """The running demo takes minutes to reach these jobs."""
    shop = demo_shop()
    monkeypatch.setattr(shop, "time", SimpleNamespace(sleep=lambda seconds: None))
    with shop.queue as queue:
        queue.reconfigure(engine := create_engine(f"sqlite:///{tmp_path}/shop.db"))
        queue.metadata.create_all(engine)
        with queue.begin() as session:
            shop.place_order(session, shop.FIRST_ORDER)
        at_once = queue.drain()
        Clock(queue).advance(minutes=10)
        queue.schedules.run("reports.sales")
        later = queue.drain()
    engine.dispose()
    at_once.assert_all_done()
    later.assert_all_done()
    pages = [run.result for run in at_once if run.name == "catalog.import_page"]
    assert (len(pages), [run.result for run in at_once if run.name == "catalog.count_products"]) == (40, [sum(pages)])
    assert {run.name: run.result for run in later} == {"shop.ask_for_review": None, "reports.sales": {"orders": 1}}


@pytest.mark.slow
def test_the_web_demo_shows_a_live_shop_and_cleans_up(tmp_path: Path) -> None:
    command, env = [*program(), "demo", "--web", "--port", "0"], environment() | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as process:
        try:
            address = next(found[0] for line in process.stdout or () if (found := re.search(r"http://\S+", line)))
            eventually(lambda: b"customer4711@" in urllib.request.urlopen(f"{address}/jobs?q=4711&state=done", timeout=PATIENCE).read())
        finally:
            process.send_signal(signal.SIGINT)
    assert (process.returncode, list(tmp_path.iterdir())) == (0, [])
