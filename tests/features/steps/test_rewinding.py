"""
`queue.failed.retry` of a job with steps, with and without `from_step`.
"""

from __future__ import annotations

from contextlib import suppress

import pytest

from sqlqueue import Fail, Fixed, JobContext, OptionError, SignalTimeout, StepError
from tests.support.steps import count, failing, post, send, start


def fail_after(queue, body):
    """Run a job that fails at its end. Returns its id."""

    def flow(context):
        body(context)
        raise Fail("the end")

    id = start(queue, flow, max_attempts=1)
    queue.drain()
    return id


def rewind(queue, id, name):
    assert queue.failed.retry(id=id, from_step=name) == 1
    queue.drain()


def test_the_step_and_all_that_began_later_run_again(shop):
    calls = []
    id = fail_after(shop, lambda context: [context.step(name, calls.append, name) for name in ("Süd", "süd", "a")])
    rewind(shop, id, "süd")
    assert calls == ["Süd", "süd", "a", "süd", "a"]


def test_a_refusal_names_the_remedy_and_changes_nothing(shop):
    id = fail_after(shop, lambda context: context.step("upload", failing(0)))
    before = shop.lookup(id)
    for selection in ({}, {"id": [id, id + 1]}, {"id": [id, 0]}, {"id": []}, {"all": True}, {"id": id, "name": "flow"}):
        with pytest.raises(OptionError, match="exactly one id"):
            shop.failed.retry(**selection, from_step="upload")
    for name in ("uplaod", ""):
        with pytest.raises(OptionError, match=r"'upload'.*plain retry"):
            shop.failed.retry(id=id, from_step=name)
    assert [shop.failed.retry(id=missing, from_step="upload") for missing in (id + 1, 2**70)] == [0, 0]
    assert shop.lookup(id) == before


def test_a_signal_returns_and_its_timeout_stays(shop):
    got = []

    def flow(context):
        context.step("first", failing(0))
        with suppress(SignalTimeout):
            got.append(context.wait_for("coupon", timeout=0))
        got.append(context.wait_for("paid"))

    send(shop, "paid", 1)
    id = fail_after(shop, flow)
    shop.failed.retry(id=id, from_step="first")
    assert (send(shop, "coupon", 2), send(shop, "paid", 3), shop.untaken_signals()) == ("late", "duplicate", [])
    shop.drain()
    assert got == [1, 1]


def test_values_keep_their_order_through_several_rewinds(shop):
    got, wanted = [], iter([4, 2, 1, 5])
    post(shop, "chat", *"abcde")
    id = fail_after(shop, lambda context: got.append("".join(context.receive(f"r{n}", "chat") for n in range(next(wanted)))))
    for name in ("r1", "r0", "r0"):
        rewind(shop, id, name)
    assert got == ["abcd", "ab", "a", "abcde"]


def test_a_receive_that_timed_out_waits_again(shop):
    got = []
    id = fail_after(shop, lambda context: got.append(context.receive("answer", "chat", timeout=0)))
    post(shop, "chat", "late")
    rewind(shop, id, "answer")
    assert got == ["late"]


def test_a_forgotten_wait_frees_its_key(shop, observer):
    id = fail_after(shop, lambda context: context.wait_for("paid"))
    shop.cancel(id)
    assert shop.failed.retry(id=id, from_step="paid", skip_cancelled=True) == 0
    assert shop.failed.retry(id=id, from_step="paid") == 1
    assert count(observer, shop, "signals") == 0


def test_a_child_of_a_forgotten_join_does_not_count_in_the_new_one(shop, clock, observer):
    got, upload = [], failing(1)
    child = shop.job(name="child", max_attempts=1)(lambda label: upload() and label)
    children = [child.bind("old")]
    id = fail_after(shop, lambda context: got.append(context.join("all", children)))
    children[:] = [child.options(delay=60).bind("new")]
    rewind(shop, id, "all")
    assert shop.failed.retry(name="child") == 1
    shop.drain()
    assert (got, count(observer, shop, "steps")) == ([], 2)
    clock.advance(61)
    shop.drain()
    assert got == [["new"]]


def test_it_is_refused_while_children_or_their_children_are_unfinished(shop):
    @shop.job(name="node")
    def node(context: JobContext, depth: int) -> None:
        context.join("below", [node.bind(depth - 1)]) if depth else context.sleep("nap", 60)

    id = node.enqueue_now(2).id
    shop.drain()
    for cancelled in (id, id + 1):
        shop.cancel(cancelled)
        before = shop.lookup(id)
        with pytest.raises(StepError, match=f"jobs cancel {id} --children"):
            shop.failed.retry(id=id, from_step="below")
        assert shop.lookup(id) == before
    shop.cancel(id + 2)
    assert shop.failed.retry(id=id, from_step="below") == 1


def test_a_checkpoint_does_not_skip_the_forgotten_steps(shop, caplog):
    calls = []

    def flow(context):
        for page in range(context.cursor or 0, 3):
            context.step(f"page {page}", calls.append, page)
            context.checkpoint(page + 1)

    id = fail_after(shop, flow)
    rewind(shop, id, "page 1")
    assert calls == [0, 1, 2, 1, 2]
    assert "checkpoint" in caplog.text
    shop.failed.retry(id=id, from_step="page 1")
    assert not shop.lookup(id).has_checkpoint


@pytest.mark.parametrize("from_step", [None, "upload"])
def test_a_retry_gives_a_step_its_attempts_back(shop, from_step):
    earlier, upload = failing(1), failing(9)

    def flow(context):
        retrying = context.retrying(max_attempts=3, backoff=Fixed(0))
        retrying.step("Upload", earlier)
        retrying.step("upload", upload)

    id = fail_after(shop, flow)
    rewind(shop, id, from_step)
    assert (earlier.calls, upload.calls) == (2, 6)
    assert [step.kind for step in shop.lookup(id).steps] == ["backoff", "step", "backoff"]


def test_a_plain_retry_warns_that_a_stored_error_is_replayed(shop, caplog):
    upload = failing(1)

    def flow(context):
        try:
            context.step("upload", upload)
        finally:
            context.step("clean", failing(0))

    id = fail_after(shop, flow)
    caplog.clear()
    assert shop.failed.retry(all=True) == 1
    assert all(text in caplog.text for text in ("context.retrying", f"--id {id} --from-step upload"))
    shop.drain()
    assert upload.calls == 1
    rewind(shop, id, "upload")
    assert upload.calls == 2
