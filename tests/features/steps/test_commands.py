"""
Retries from a step, cancelled children and mailboxes, on the command line and in the dashboard.
"""

from __future__ import annotations

import html
import json
from contextlib import suppress
from dataclasses import dataclass

import pytest
from starlette.testclient import TestClient

from sqlqueue import Fixed, Queue, SignalTimeout, current_job
from sqlqueue.web import dashboard
from tests.support.cli import directory, done, refused, run  # noqa: F401  # a fixture
from tests.support.steps import failing, post, send, start

pytestmark = [pytest.mark.any_database, pytest.mark.usefixtures("directory", "url")]


@pytest.fixture
def url(directory, database, monkeypatch):  # noqa: F811
    monkeypatch.setenv("SQLQUEUE_URL", database.url)


@pytest.fixture
def failed(shop):
    """The id of a job that has failed with the stored error of its step "up load"."""
    child, upload = shop.job(name="child")(lambda: None), failing(1)

    def flow(context):
        context.step("before", failing(0))
        context.checkpoint(1)
        try:
            context.step("up load", upload)
        finally:
            context.join("mails", [child.bind()] * 2)
            context.receive("answer", "chat")
            with suppress(SignalTimeout):
                context.wait_for("coupon", timeout=0)
            context.step("refund", failing(0))

    post(shop, "chat", "secret")
    id = start(shop, flow)
    shop.drain()
    return id


@pytest.fixture
def parent(shop):
    child = shop.job(name="child")(lambda: current_job().sleep("nap", 60))
    id = start(shop, lambda context: context.join("all", [child.bind()] * 2))
    shop.drain()
    return id


def page(queue, path):
    return html.unescape(TestClient(dashboard(queue, authorize=lambda request: "ann", read_only=True)).get(path).text)


def rewinding(id, name="up load"):
    return "failed", "retry", "--id", str(id), "--from-step", name


@pytest.mark.parametrize(("flags", "answer", "code"), [((), "n\n", 1), ((), "", 1), (("--dry-run",), "", 0)])
def test_a_retry_from_a_step_lists_what_may_repeat_and_asks(shop, failed, flags, answer, code):
    before = shop.lookup(failed)
    result = run(*rewinding(failed), *flags, input=answer)
    assert (result.exit_code, shop.lookup(failed)) == (code, before)
    assert result.stdout.splitlines()[:9] == [
        f"job {failed} continues from «up load»:",
        "  step «up load» (failed): may repeat",
        "  join «mails» (done): may repeat",
        "    2 jobs named child (done): may repeat",
        "  receive «answer» (done): its value returns to the job",
        "  signal «coupon» (timed out): stays timed out",
        "  step «refund» (done): may repeat",
        "its checkpoint is forgotten too, so its work outside steps repeats",
        "no compensation is undone: an earlier step still counts as done, even if one of these has reversed it",
    ]


@pytest.mark.every_database
@pytest.mark.parametrize(("flags", "answer"), [((), "y\n"), (("--yes",), "")])
def test_a_confirmed_retry_calls_the_step_again(shop, failed, flags, answer):
    assert run(*rewinding(failed), *flags, input=answer).stdout.endswith("1 job put back\n")
    shop.drain()
    assert shop.lookup(failed) is None


def test_a_confirmation_does_not_cover_a_job_that_has_run_meanwhile(shop, failed, monkeypatch):
    monkeypatch.setattr("click.confirm", lambda *_, **__: (shop.failed.retry(id=failed), shop.drain()))
    assert "has changed" in refused(1, *rewinding(failed))
    assert shop.failed.count() == 1


def test_the_command_refuses_before_it_asks(shop, parent):
    assert refused(1, *rewinding(parent)) == f"there is no failed job {parent}"
    shop.cancel(parent)
    assert "--children" in refused(1, *rewinding(parent, "all"))
    assert "'\\x1b[2J' (it has 'all')" in refused(2, *rewinding(parent, "\x1b[2J"))
    for selection in ((), ("--all",), ("1", "2"), ("1", "--name", "flow")):
        assert "exactly one --id" in refused(2, "failed", "retry", *selection, "--from-step", "all")
    assert done(*rewinding(parent, "all"), "--skip-cancelled") == "1 cancelled job skipped\n"


def test_a_plain_retry_and_the_page_say_that_a_stored_error_is_replayed(shop, failed, caplog):
    text = page(shop, f"/jobs/{failed}").partition('id="replay"')[2].partition("</section>")[0]
    result = run("failed", "retry", "--all")
    assert result.stdout == "1 job put back\n"
    for part in ("replays the stored error", "context.retrying", f"--id {failed} --from-step 'up load'"):
        assert (part in text, part in result.stderr) == (True, True)
    assert "replays the stored error" not in caplog.text + page(shop, f"/jobs/{failed}")


def test_cancel_mentions_the_children_that_it_leaves(shop, parent):
    assert done("jobs", "cancel", str(parent)).splitlines() == [
        "1 job cancelled",
        f"job {parent} has 2 unfinished child jobs: to cancel the whole tree, add --children",
    ]
    assert done("jobs", "cancel", str(parent), "--children") == "1 job cancelled with all children\n"
    assert shop.failed.count() == 3
    assert "no queued job" in refused(1, "jobs", "cancel", str(parent), "--children")


def test_the_dashboard_offers_to_cancel_the_children(shop, parent):
    client, action = TestClient(dashboard(shop, authorize=lambda request: "ann")), f"/jobs/{parent}/cancel-tree"
    assert action in client.get(f"/jobs/{parent}").text
    assert action not in page(shop, f"/jobs/{parent}") + client.get(f"/jobs/{parent + 1}").text
    form = {"token": client.cookies["sqlqueue_token"], "back": f"/jobs/{parent}"}
    text = client.post(f"/jobs/{parent}/cancel", data=form).text
    assert (action in text, "--children" in text) == (True, True)
    assert (client.post(action).status_code, shop.failed.count()) == (403, 1)
    assert action not in client.post(action, data=form).text
    assert shop.failed.count() == 3


@pytest.mark.every_database
def test_the_command_posts_values(shop):
    got = []
    start(shop, lambda context: got.append([context.receive(f"r{n}", "chat") for n in range(3)]))
    shop.drain()
    for typed in ((), ('{"a": 1}',), ("hello", "--expire-after", "1h")):
        assert done("post", "chat", *typed) == "posted\n"
    shop.drain()
    assert got == [[None, {"a": 1}, "hello"]]


def test_lists_and_refusals_tell_signals_from_mailboxes(shop):
    send(shop, "paid")
    post(shop, "chat", 1)
    assert {tuple(line.split()[-3:]) for line in done("signals").splitlines()[1:]} == {("signal", "-", "paid"), ("mailbox", "-", "chat")}
    assert {row["kind"] for row in json.loads(done("signals", "--json"))} == {"signal", "mailbox"}
    assert '<span class="tag">mailbox</span> chat' in page(shop, "/")
    assert "key of a signal" in refused(1, "post", "paid")
    assert "key of a mailbox" in refused(1, "signal", "chat")
    assert "key must be" in refused(2, "post", "")
    start(shop, lambda context: context.wait_for("over", timeout=0))
    shop.drain()
    for key in ("paid", "over"):
        assert "«sqlqueue post» and context.receive()" in refused(1, "signal", key)


@pytest.mark.every_database
@pytest.mark.integration
def test_a_copied_mailbox_keeps_its_job_and_its_order(shop, fresh_database, tmp_path):
    got, source = [], f"sqlite:///{tmp_path}/old.db"
    for url in (source, fresh_database.url):
        done("migrate", "--url", url)

    def flow():
        got.append([current_job().receive(f"r{n}", "chat") for n in range(4)])

    with Queue(source) as old, Queue(fresh_database.url) as new:
        id = old.job(name="flow")(flow).enqueue_now().id
        post(old, "chat", 1, 2)
        old.drain()
        old.cancel(id)
        old.failed.retry(id=id, from_step="r1")
        post(old, "chat", 3)
        done("copy", source, fresh_database.url)
        new.job(name="flow")(flow)
        post(new, "chat", 4)
        new.drain()
    assert got == [[1, 2, 3, 4]]


@dataclass
class Receipt:
    number: int


def test_reports_show_receives_backoffs_and_returned_and_untyped_steps(shop, clock):
    upload = failing(1)

    def flow(context):
        context.receive("answer", "chat")
        context.retrying(max_attempts=2, backoff=Fixed(60)).step("upload", upload)
        context.step("bill", lambda: Receipt(1))

    def assert_shown(*parts):
        for text in (done("jobs", "show", str(id)), page(shop, f"/jobs/{id}")):
            assert [part for part in parts if part in text.lower()] == [*parts]

    id = start(shop, flow)
    shop.drain()
    assert_shown("it waits for the value «answer» from the mailbox «chat» without a timeout")
    post(shop, "chat", "hello")
    shop.drain()
    assert_shown("«chat» came after", "it waits until", "to retry the step «upload»", "connectionerror: it is down")
    clock.advance(61)
    shop.drain()
    assert_shown("the step «upload» was retried", "the step «bill» ended", "did not fit its annotation")
    shop.failed.retry(id=id, from_step="answer")
    assert_shown("«chat» was returned by a retry")
