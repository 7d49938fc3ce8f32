"""
The guides to pushes and handlers do what they say.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.docs.pages import execute, is_file, run_page
from tests.support.encryption import dump, key
from tests.support.manual import blocks
from tests.support.nested_pytest import run_pytest


def test_the_page_about_encryption_encrypts(shop, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", str(shop.engine.url))
    monkeypatch.setenv("QUEUE_KEYS", f"{key(1)},{key(2)}")
    exec(blocks("docs/guides/encryption.md", "python")[0], names := {"__name__": "calendars"})
    with names["queue"] as queue:
        with queue.begin() as session:
            names["sync_calendar"].push(session, 7, "s3cret")
            assert "s3cret" not in dump(session.connection(), queue)
        assert [run.status for run in queue.drain()] == ["done"]


def test_a_payment_ends_as_the_page_about_failures_says(shop: Any) -> None:
    names = execute(blocks("docs/guides/retries.md", "python")[0], "docs/guides/retries.md")
    with shop.queue.begin() as session:
        for order in (1, 0, -1):
            names["collect_payment"].push(session, order)
    assert [run.status for run in shop.queue.drain()] == ["done", "failed", "discarded"]
    names["bank"]["is open"] = False
    with shop.queue.begin() as session:
        names["collect_payment"].push(session, 1)
    assert shop.queue.drain().counts == {"released": 1}


def test_transactional_handlers_write_as_their_page_says(shop: Any, directory: Path) -> None:
    run_page("docs/guides/transactional.md", shop, directory)
    with shop.Session(shop.engine) as session:
        assert session.get(shop.Order, 1).receipts == 1, "set to 0, then counted"


def test_an_async_handler_writes_as_its_page_says(shop):
    with shop.Session(shop.engine) as session, session.begin():
        session.add(shop.Order(email="ann@example.com"))
    execute(blocks("docs/guides/asyncio.md", "python")[0], "docs/guides/asyncio.md")
    with shop.Session(shop.engine) as session:
        assert session.get(shop.Order, 1).receipts == 1


@pytest.mark.integration
def test_the_tests_of_the_page_about_testing_pass(directory: Path) -> None:
    conftest, tests = filter(is_file, blocks("docs/guides/testing.md", "python"))
    (directory / "conftest.py").write_text(conftest)
    (directory / "test_shop.py").write_text(tests)
    printed = run_pytest(directory)
    assert f"{tests.count('def test_')} passed" in printed, printed
