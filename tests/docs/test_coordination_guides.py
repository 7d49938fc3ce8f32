"""
The guides to tenants, events and other work of several jobs do what they say.
"""

from __future__ import annotations

from typing import Any

import pytest

import sqlqueue
from sqlqueue import events
from tests.docs.pages import execute
from tests.support.manual import blocks
from tests.support.paths import ROOT


def example(guide: str, text: str) -> dict[str, Any]:
    """Run the one block of a guide that contains this text, and return the names that it defines."""
    page = f"docs/guides/{guide}.md"
    [code] = [code for code in blocks(page, "python") if text in code]
    return execute(code, page)


def test_a_tenant_runs_two_exports_at_once_and_blocks_no_other_tenant(shop: Any) -> None:
    export = example("tenants", "def export(")["export"]
    started = []

    @shop.queue.on(events.JobProcessing)
    def push_the_next_while_this_one_runs(event: events.JobProcessing) -> None:
        started.append(event.id)
        if len(started) == 1:
            export.enqueue_now("acme", 2)
            shop.queue.drain()
        elif len(started) == 2:
            pushed = [export.enqueue_now("acme", 3), export.enqueue_now("tiny", 1)]
            shop.queue.drain()
            ran.extend(job.id in started for job in pushed)

    ran: list[bool] = []
    export.enqueue_now("acme", 1)
    shop.queue.drain()
    assert (ran, len(started)) == ([False, True], 4)


@pytest.mark.databases("postgresql")
def test_one_worker_serves_a_schema_for_each_tenant(fresh_database: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DATABASE_URL", fresh_database.url)
    page = example("tenants", "def use_schema(")
    tenants = [f"tenant{number}" for number in range(20)]
    with page["queue"] as queue:
        with page["engine"].begin() as connection:
            connection.exec_driver_sql("; ".join(f"CREATE SCHEMA {name}" for name in ("jobs", *tenants)))
            queue.metadata.create_all(connection)
            for name in tenants:
                page["invoices"].create(connection.execution_options(schema_translate_map={None: name}))
        for number, name in enumerate(tenants):
            page["add_invoice"](name, number)
        assert sqlqueue.Worker(queue, stop_when_empty=True).run() == 0
    for number, name in enumerate(tenants):
        assert fresh_database.committed(f"SELECT id, is_sent FROM {name}.invoices") == [(number, True)]


def test_the_code_about_events_runs(shop: Any, capsys: pytest.CaptureFixture[str]) -> None:
    names: dict[str, Any] = {"__name__": "events_page"}
    for code in blocks("docs/guides/events.md", "python"):
        execute(code, "docs/guides/events.md", names)
    names["tenant"].set("north")
    with shop.Session(shop.engine) as session, session.begin():
        shop.place_order(session, "nowhere")
        assert shop.queue.publish(session, names["OrderPaid"](1, "ann@example.com")) == 2
    names["tenant"].set("")
    shop.queue.drain()
    printed = capsys.readouterr().out
    assert "send_receipt: 1 retrying" in printed
    assert "ledger.book 1 in north" in printed
    assert "committed: crm.thank" in printed


def test_the_page_about_events_names_them_all() -> None:
    page = (ROOT / "docs/guides/events.md").read_text()
    for name in events.__all__:
        assert f"`{name}`" in page, name
