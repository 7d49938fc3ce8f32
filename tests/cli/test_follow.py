"""
`sqlqueue jobs follow`.
"""

import json
import logging
import signal
import sys
from types import ModuleType
from typing import Annotated

import pytest

from sqlqueue import Discard, Fail, Fixed, JobContext, Sensitive
from tests.support.cli import directory, refused, run  # noqa: F401  # a fixture
from tests.support.cli_process import Process
from tests.support.internals import parts_of
from tests.support.output import stored
from tests.support.steps import send, start
from tests.support.table_versions import create_version
from tests.support.workers import PATIENCE, work_off

pytestmark = [pytest.mark.any_database, pytest.mark.usefixtures("directory")]
log = logging.getLogger("shop")
SHOP = """
import signal
from sqlqueue import Queue
signal.signal(signal.SIGINT, signal.default_int_handler)  # it is ignored if the tests run in a shell's background
queue = Queue({url!r})
queue.job(name="flow")(lambda: None)
"""


@pytest.fixture
def follow(queue, monkeypatch):
    module = ModuleType("followed_app")
    module.queue = queue
    monkeypatch.setitem(sys.modules, module.__name__, module)
    return lambda id, *options: run("jobs", "follow", str(id), *options, "--app", module.__name__)


def emitting(*values):
    def flow(context):
        for value in values:
            context.emit(value)

    return flow


def answer(context):
    def ask():
        context.emit("The parcel ")
        if context.attempt == 1:
            raise TimeoutError
        context.emit("has left.")
        log.warning("used %d tokens", 2)

    context.emit({"stage": "Größe"})
    context.step("ask", ask)
    context.emit(7)
    context.emit("Bye\n")


def test_text_runs_on_and_all_else_has_its_own_line(queue, database, follow):
    id = start(queue, answer, keep=60, keep_log=True, backoff=Fixed(0))
    work_off(queue)
    result = follow(id)
    assert result.stdout.splitlines() == [
        '{"stage": "Größe"}',
        "-- step ask",
        "The parcel ",
        "-- the handler started over after TimeoutError: disregard its values above",
        "-- step ask started over after TimeoutError: disregard its values above",
        "-- the handler",
        '{"stage": "Größe"}',
        "-- step ask",
        "The parcel has left.",
        "WARNING shop: used 2 tokens",
        "-- the handler",
        "7",
        "Bye",
    ]
    assert (result.exit_code, result.stderr) == (0, f"job {id} is done\n")
    assert f"output      sqlqueue jobs follow {id}\n" in run("jobs", "show", str(id), "--url", database.url).stdout


def test_json_has_a_line_for_each_item_and_resumes_after_a_position(queue, follow):
    id = start(queue, answer, keep_log=True, backoff=Fixed(0))
    work_off(queue)
    lines = follow(id, "--json").stdout.splitlines()
    items = list(map(json.loads, lines))
    expected = [[item.position, item.kind, item.step, item.value, item.since, item.at.isoformat()] for item in stored(queue, id, logs=True)]
    assert [list(item.values()) for item in items] == expected
    assert list(items[0]) == ["position", "kind", "step", "value", "since", "at"]
    assert follow(id, "--json", "--after", str(items[2]["position"])).stdout.splitlines() == lines[3:]
    beyond = follow(id, "--after", "1000")
    assert (beyond.exit_code, beyond.output) == (0, f"job {id} has ended, and is not among the failed jobs\n")


@pytest.mark.parametrize(
    ("error", "code", "words"),
    [(Fail("no \x1b[2Jway"), 1, "has failed (failed_by_job): sqlqueue.Fail: no"), (Discard("enough"), 0, "is discarded")],
)
def test_it_says_how_the_job_has_ended(queue, follow, error, code, words):
    def flow(context):
        context.emit("half")
        raise error

    id = start(queue, flow, keep=60)
    work_off(queue)
    result = follow(id)
    assert (result.exit_code, result.stdout) == (code, "half\n")
    assert words in result.stderr
    assert "\x1b" not in result.stderr


def test_a_cancelled_job_without_output_ends_it_too(queue, follow):
    queue.cancel(id := start(queue, answer))
    result = follow(id)
    assert (result.exit_code, result.stdout) == (1, "")
    assert "was cancelled" in result.stderr


def test_a_job_that_is_retried_right_after_its_end_is_followed_further(queue, follow, monkeypatch):
    runs = []

    def flow(context):
        runs.append(context.emit("try"))
        if len(runs) == 1:
            raise Fail("no")

    def follow_and_retry(*arguments, **options):
        work_off(queue)
        yield from original(*arguments, **options)
        queue.failed.retry(all=True)

    id = start(queue, flow, keep=60)
    original = parts_of(queue).admin.output.follow
    monkeypatch.setattr(parts_of(queue).admin.output, "follow", follow_and_retry)
    result = follow(id, "--json")
    assert [json.loads(line)["kind"] for line in result.stdout.splitlines()] == ["value", "restart", "value"]
    assert result.stderr == f"job {id} is pending\njob {id} is done\n"


def test_an_unknown_id_is_named(queue, database):
    for id in ("7", str(2**63 - 1)):
        assert refused(1, "jobs", "follow", id, "--url", database.url).startswith(f"there is no job {id}:")


def test_tables_of_version_4_name_the_migration(fresh_database):
    assert "sqlqueue migrate" in refused(1, "jobs", "follow", "7", "--url", create_version(fresh_database.url, 4))


def test_escapes_are_harmless(queue, follow):
    def flow(context):
        emitting("\x1b", "]0;title\x07\r", ["\x9b2J"], "\u202e", "\ud83d")(context)
        log.warning("\x1b[31m")

    id = start(queue, flow, keep_log=True)
    work_off(queue)
    for options in ((), ("--json",)):
        assert follow(id, *options).stdout.replace("\n", "").isprintable()
    assert "\\x1b]0;title\\x07\\r\n" in follow(id).stdout


@pytest.mark.parametrize("keep", [None, 60], ids=["gone", "kept"])
@pytest.mark.parametrize("through", ["argument", "step", "child"])
def test_the_output_of_a_sensitive_job_is_hidden(queue, follow, through, keep):
    def echo(token: Annotated[str, Sensitive]) -> str:
        return token

    def direct(context: JobContext, token: Annotated[str, Sensitive]):
        emitting(token, token)(context)

    def flow(context):
        context.step("before", lambda: context.emit("s3cret"))
        (token,) = context.join("use", [child.bind("s3cret")]) if through == "child" else [context.step("use", echo, "s3cret")]
        context.emit(token)
        log.warning(token)

    child = queue.job(name="child")(echo)
    options = {"keep_log": True} | ({"keep": keep} if keep else {})
    id = queue.job(name="direct", **options)(direct).enqueue_now("s3cret").id if through == "argument" else start(queue, flow, **options)
    work_off(queue)
    assert {line for line in follow(id).stdout.splitlines() if not line.startswith("--")} == {"(sensitive)"}
    assert {json.loads(line)["value"] for line in follow(id, "--json").stdout.splitlines()} == {"(sensitive)"}


def test_a_job_that_becomes_sensitive_is_hidden_from_then_on(queue, follow, monkeypatch):
    @queue.job(name="child")
    def child(token: Annotated[str, Sensitive]) -> str:
        return token

    def flow(context):
        context.emit("open")
        (token,) = context.join("use", [child.bind("s3cret")])
        context.emit(token)
        log.warning(token)

    id = start(queue, flow, keep_log=True)
    original = parts_of(queue).admin.output.follow
    monkeypatch.setattr(parts_of(queue).admin.output, "follow", lambda *ids, **options: (work_off(queue), original(*ids, **options))[1])
    assert follow(id).stdout == "open\n(sensitive)\n"


def test_without_the_code_only_the_values_of_a_finished_job_are_shown(queue, database):
    def fail(context):
        emitting("a", "b")(context)
        raise Fail("no")

    failed, kept = start(queue, fail), start(queue, emitting("a", "b"), name="kept", keep=60)
    work_off(queue)
    result = run("jobs", "follow", str(failed), "--url", database.url)
    assert result.stdout == "(sensitive)\n"
    assert "add --app" in result.stderr
    assert run("jobs", "follow", str(kept), "--url", database.url).stdout == "ab\n"


@pytest.mark.integration
class TestInAProcess:
    @pytest.fixture
    def following(self, queue, database, tmp_path):
        """The command, which has printed the first value of a job that waits."""

        def flow(context):
            context.emit("first")
            context.emit(context.wait_for("more"))

        id = start(queue, flow, keep=60)
        work_off(queue)
        (tmp_path / "shop.py").write_text(SHOP.format(url=database.url))
        with Process(tmp_path, "jobs", "follow", str(id), "--app", "shop").process as process:
            try:
                assert process.stderr.readline() == f"job {id} is delayed\n"
                assert process.stdout.read(5) == "first"
                yield process
            finally:
                process.kill()

    @pytest.mark.every_database
    def test_values_arrive_as_they_come(self, queue, following):
        send(queue, "more", " and last")
        work_off(queue)
        assert following.stdout.read() == " and last\n"
        assert following.wait(PATIENCE) == 0

    def test_ctrl_c_is_quiet(self, following):
        following.send_signal(signal.SIGINT)
        assert (following.wait(PATIENCE), following.stdout.read(), following.stderr.read()) == (130, "\n", "")

    def test_a_closed_pipe_is_quiet(self, queue, following):
        following.stdout.close()
        send(queue, "more", " and last")
        work_off(queue)
        assert following.stderr.read() == ""
