"""
The guides to tenants, events and other work of several jobs do what they say.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

import sqlqueue
from sqlqueue import events
from sqlqueue.testing import Clock
from tests.docs.pages import calls_of_sqlqueue, execute, is_file, run
from tests.support.manual import blocks
from tests.support.paths import ROOT


def example(guide: str, text: str, names: dict[str, Any] | None = None) -> dict[str, Any]:
    """Run the one block of a guide that contains this text, and return the names that it defines."""
    page = f"docs/guides/{guide}.md"
    [code] = [code for code in blocks(page, "python") if text in code]
    return execute(code, page, names)


def test_a_tenant_runs_two_exports_at_once_and_blocks_no_other_tenant(shop: Any) -> None:
    export = example("tenants", "def export(")["export"]
    started: list[int] = []
    ran: list[bool] = []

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

    export.enqueue_now("acme", 1)
    shop.queue.drain()
    assert (ran, len(started)) == ([False, True], 4)


def test_a_tenant_gets_the_limit_and_the_tokens_of_its_plan(shop: Any, capsys: pytest.CaptureFixture[str]) -> None:
    names = example("tenants", "class Plan:")
    names = example("tenants", "def summarize(", names)
    example("tenants", "def agent(", names)
    assert capsys.readouterr().out == "turn 0\nturn 1\n"
    Clock(shop.queue).advance(seconds=21)
    shop.queue.drain()
    assert capsys.readouterr().out == "turn 2\n"
    names["report"].enqueue_now("acme")
    for _ in range(2):
        names["summarize"].enqueue_now("acme", 7000)
    assert [run.status for run in shop.queue.drain()] == ["done", "done", "released"]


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


@pytest.mark.databases("mysql", "mariadb")
def test_a_tenants_schema_can_be_a_database(queue, database, fresh_database, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", database.url)
    home, tenant = (sa.make_url(one.url).database for one in (database, fresh_database))
    [code] = [code for code in blocks("docs/guides/tenants.md", "python") if "def use_schema(" in code]
    page = execute(code.replace('"jobs"', repr(home)), "docs/guides/tenants.md")
    with page["queue"]:
        page["invoices"].create(page["engine"].execution_options(schema_translate_map={None: tenant}))
        page["add_invoice"](tenant, 7)
        assert sqlqueue.Worker(page["queue"], stop_when_empty=True).run() == 0
    assert fresh_database.committed("SELECT id, is_sent FROM invoices") == [(7, True)]


def test_the_code_about_events_runs(shop: Any, capsys: pytest.CaptureFixture[str]) -> None:
    names: dict[str, Any] = {"__name__": "events_page"}
    for code in blocks("docs/guides/events.md", "python"):
        execute(code, "docs/guides/events.md", names)
    shop.queue.drain()
    capsys.readouterr()
    names["tenant"].set("north")
    with shop.Session(shop.engine) as session, session.begin():
        shop.place_order(session, "nowhere")
        assert shop.queue.publish(session, names["OrderPaid"](1, "ann@example.com")) == 2
    pushed = shop.send_receipt.enqueue_now(1)
    names["tenant"].set("")
    assert shop.queue.lookup(pushed.id).headers["tenant"] == "north"
    shop.queue.drain()
    printed = capsys.readouterr().out
    assert "send_receipt: 1 retrying" in printed
    assert "booked order 1" in printed
    assert "committed: crm.thank" in printed


def test_the_page_about_events_names_them_all() -> None:
    page = (ROOT / "docs/guides/events.md").read_text()
    for name in events.__all__:
        assert f"`{name}`" in page, name


def test_an_interrupted_job_counts_its_receipt_once(shop: Any, capsys: pytest.CaptureFixture[str]) -> None:
    names = example("steps", "def fulfil(")
    confirm = example("steps", "def confirm(", names)["confirm"]
    with shop.queue.begin() as session:
        session.add(shop.Order(id=1, email="ann@example.com"))
        confirm.push(session, 1)
    shop.queue.drain(stopping=True)
    assert capsys.readouterr().out.count("receipt for ann@example.com") == 1
    with shop.queue.begin() as session:
        assert session.get_one(shop.Order, 1).receipts == 1


def test_a_waiting_job_is_cancelled_and_retried_from_a_step(shop: Any) -> None:
    ran: list[str] = []

    @shop.queue.job(name="publish")
    def publish(context: sqlqueue.JobContext) -> None:
        for name in ("render", "upload"):
            context.step(name, ran.append, name)
        context.wait_for("approved")

    pushed = publish.enqueue_now()
    shop.queue.drain()
    cancel, retry = ([word.replace("7", str(pushed.id)) for word in call] for call in calls_of_sqlqueue("docs/guides/steps.md"))
    run(*cancel, "--app", "shop:queue")
    run(*retry, "--yes", "--app", "shop:queue")
    shop.queue.drain()
    assert ran == ["render", "upload", "upload"]


def test_a_member_adds_jobs_to_its_batch(shop: Any) -> None:
    names = example("workflows", "def say(")
    find_pages = example("workflows", "def find_pages(", names)["find_pages"]
    with shop.queue.begin() as session:
        pushed = sqlqueue.batch([find_pages.bind()]).push(session)
    shop.queue.drain().assert_all_done()
    assert shop.queue.batches.get(pushed.id).total == 3


def test_the_schedules_are_listed_triggered_and_caught_up(shop: Any, directory: Path) -> None:
    page = "docs/guides/schedules.md"
    (directory / "jobs.py").write_text("\n".join(filter(is_file, blocks(page, "python"))))
    example("schedules", "schedules.set(")
    run("work", "--stop-when-empty", "--app", "jobs:queue")
    listed, *_ = [run(*call, "--app", "jobs:queue").output for call in calls_of_sqlqueue(page)]
    assert all(name in listed for name in ("clean_up", "offers-de", "offers-us", "offers-fr", "offers:jp"))
    assert shop.queue.drain().counts == {"done": 1}
    fired: list[str] = []

    @shop.queue.on(events.JobProcessing)
    def note_the_schedule(event: events.JobProcessing) -> None:
        fired.append(shop.queue.lookup(event.id).headers["schedule"])

    Clock(shop.queue).advance(days=2)
    run("work", "--stop-when-empty", "--app", "jobs:queue")
    assert fired.count("offers-de") == 1


@pytest.mark.parametrize(
    ("job", "calls", "counts"),
    [
        ("sync", [(1,), (1,), (2,)], {"done": 2, "released": 1}),
        ("call_bank", [()] * 6, {"retrying": 5, "released": 1}),
        ("bill", [("free",), ("pro",), ("unknown",)], {"discarded": 1, "done": 1, "failed": 1}),
        ("fetch", [("/",)], {"done": 1}),
    ],
)
def test_middleware_decides_which_jobs_run(shop: Any, job: str, calls: list[tuple[Any, ...]], counts: dict[str, int]) -> None:
    names = example("middleware", f"def {job}(")
    for arguments in calls:
        names[job].enqueue_now(*arguments)
    assert shop.queue.drain(limit=len(calls)).counts == counts


def test_a_rate_limit_holds_back_a_backlog(shop: Any) -> None:
    geocode = example("middleware", "def geocode(")["geocode"]
    for number in range(10):
        geocode.enqueue_now(f"{number} High Street")
    assert 1 <= shop.queue.drain(limit=10).counts["done"] < 10


def test_charges_overlap_only_for_different_accounts(shop: Any) -> None:
    charge = example("middleware", "def charge(")["charge"]
    first = charge.enqueue_now(1)
    ended: list[int] = []
    later: list[int] = []

    @shop.queue.on(events.JobProcessing)
    def run_others_meanwhile(event: events.JobProcessing) -> None:
        if event.id == first.id:
            later.extend(charge.enqueue_now(account).id for account in (1, 2))
            shop.queue.drain()
        ended.append(event.id)

    shop.queue.drain()
    same_account, other_account = later
    assert ended == [other_account, first.id, same_account]


def test_a_generator_wraps_every_job_of_its_queue(shop: Any, capsys: pytest.CaptureFixture[str]) -> None:
    names = example("middleware", "def announced(")
    with names["queue"] as queue:
        names["resize"].enqueue_now(1)
        queue.drain().assert_all_done()
    assert capsys.readouterr().out == "resize begins\nresize is done\n"


def test_a_message_is_listed_then_sent_and_has_one_effect(shop: Any, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    page = "docs/guides/relay.md"
    (directory / "jobs.py").write_text(blocks(page, "python")[0])
    example("relay", "class Console")
    shop.queue.drain().assert_all_done()
    assert "b'{\"order\":7}'" in capsys.readouterr().out
    ship = example("relay", "def ship(")["ship"]
    on_paid = example("relay", "def on_paid(")["on_paid"]
    with sys.modules["jobs"].events.capture() as sent:
        with shop.queue.begin() as session:
            session.add(shop.Order(id=1, email="ann@example.com"))
            ship(session, 1)
        queued, _ = [run(*call, "--app", "shop:queue").output for call in calls_of_sqlqueue(page)]
        shop.queue.drain()
    assert "events" in queued
    assert [(message.topic, message.key) for message in sent] == [("orders.shipped", "order:1")]
    for message in sent * 2:
        on_paid(message.id, message.json())
    with shop.queue.begin() as session:
        assert session.get_one(shop.Order, 1).receipts == 1


@pytest.mark.parametrize("name", ["orders", "clicks", "invoices"])
def test_the_relay_to_each_broker_takes_a_message(shop: Any, name: str) -> None:
    relay = example("relay", "RedisStreams(")[name]
    with relay.capture() as sent:
        with shop.queue.begin() as session:
            relay.push(session, "topic", 7)
        shop.queue.drain()
    assert [message.json() for message in sent] == [7]


def test_the_job_that_blocks_an_order_key_is_shown(shop: Any) -> None:
    shop.queue.pause("paused")
    first = shop.send_receipt.options(ordered_by="customer:1", queue="paused").enqueue_now(1)
    second = shop.send_receipt.options(ordered_by="customer:1").enqueue_now(1)
    shop.queue.drain()
    [[*show, _]] = calls_of_sqlqueue("docs/guides/ordered.md")
    assert f"job {first.id}" in run(*show, str(second.id), "--app", "shop:queue").output


def test_an_approval_without_an_answer_expires_after_three_days(shop: Any, capsys: pytest.CaptureFixture[str]) -> None:
    approve = example("steps", "def approve(", example("steps", '"payment 77"'))["approve"]
    capsys.readouterr()
    approve.enqueue_now(8)
    for expected in ["please answer\n"] * 3 + ["the request is expired\n"]:
        shop.queue.drain()
        assert capsys.readouterr().out == expected
        Clock(shop.queue).advance(days=1, seconds=1)
    assert shop.queue.find(name="approve") == []
