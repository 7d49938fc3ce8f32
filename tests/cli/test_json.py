"""
With --json, stdout is one JSON value however a command ends, and the exit code is the usual one.
"""

import json
import shutil

import click
import pytest
from alembic import command as alembic
from alembic.config import Config

from sqlqueue import Fail, JobContext, Queue, batch, migrations
from sqlqueue.cli import main
from sqlqueue.errors import LockTimeout
from sqlqueue.testing import Clock
from tests.support.cli import directory, run

__all__ = ["directory"]  # a fixture

pytestmark = pytest.mark.any_database

WITHOUT_JSON = {
    "sqlqueue demo": "shows a person around",
    "sqlqueue web": "serves until it is stopped",
    "sqlqueue work": "runs until it is stopped, and has --log-format json",
}


@pytest.fixture
def ask(queue, database):
    def ask(line, code=0, input=None):
        result = run(*line.split(), "--json", "--url", database.url, input=input)
        assert result.exit_code == code, result.output
        return json.loads(result.stdout)

    return ask


@pytest.fixture
def ids(queue):
    """Those of two failed jobs, a cancelled one and a delayed one."""

    @queue.job(name="send")
    def send():
        raise Fail("no route")

    ids = [send.options(delay=delay).enqueue_now().id for delay in (0, 0, 600, 600)]
    queue.drain()
    queue.cancel(ids[2])
    Clock(queue).advance(1)
    return ids


def commands_of(command, name):
    if not isinstance(command, click.Group):
        return {name: command}
    return {path: one for word, inner in command.commands.items() for path, one in commands_of(inner, f"{name} {word}").items()}


def test_every_command_that_reports_something_has_json():
    commands = commands_of(main, "sqlqueue")
    assert {name for name, one in commands.items() if not any("--json" in option.opts for option in one.params)} == WITHOUT_JSON.keys()


def test_a_retry_reports_what_it_has_changed_skipped_and_missed(ask, ids):
    nothing = {"changed": 0, "dry_run": False, "missing_ids": [], "children": 0, "duplicates": 0, "skipped_cancelled": 0}
    some = f"{ids[0]},{ids[3]}"
    assert ask("failed retry --all --dry-run") == nothing | {"changed": 2, "dry_run": True, "skipped_cancelled": 1}
    assert ask(f"failed retry {some} --dry-run") == nothing | {"changed": 1, "dry_run": True, "missing_ids": [ids[3]]}
    assert ask("failed retry --name typo") == nothing
    assert ask(f"failed retry {some}", 1) == nothing | {"changed": 1, "missing_ids": [ids[3]]}
    assert ask(f"failed retry {ids[3]} --from-step pay", 1) == nothing | {"missing_ids": [ids[3]]}
    assert ask("failed retry --all") == nothing | {"changed": 1, "skipped_cancelled": 1}


def test_an_interrupted_retry_reports_how_far_it_has_come(ask, ids, monkeypatch):
    def interrupt(seconds):
        raise KeyboardInterrupt

    monkeypatch.setattr("sqlqueue._admin.failed.failed_jobs.time", type("time", (), {"sleep": interrupt}))
    assert ask("failed retry --all --rate 1", 1)["changed"] == 1


def test_a_question_stays_out_of_the_json(ask, ids):
    assert ask("failed forget --all", 1, input="n\n") == {"changed": 0, "dry_run": False, "missing_ids": []}
    assert ask("failed forget --all --dry-run") == {"changed": 3, "dry_run": True, "missing_ids": []}
    assert ask(f"failed forget {ids[0]} {ids[3]}", 1) == {"changed": 1, "dry_run": False, "missing_ids": [ids[3]]}
    assert ask("failed forget --all", input="y\n")["changed"] == 2


def test_a_retry_from_a_step_asks_on_stderr(ask, queue):
    @queue.job(name="order")
    def order(context: JobContext):
        context.step("pay", int)
        raise Fail("no route")

    id = order.enqueue_now().id
    queue.drain()
    assert ask(f"failed retry {id} --from-step pay", 1, input="n\n")["changed"] == 0
    assert ask(f"failed retry {id} --from-step pay", input="y\n")["changed"] == 1


def test_jobs_run_names_the_jobs_that_it_has_left(ask, ids, monkeypatch):
    def run_now(self, id, **options):
        if id == ids[1]:
            raise LockTimeout("another transaction holds its row")
        return unlocked(self, id, **options)

    unlocked = Queue.run_now
    monkeypatch.setattr(Queue, "run_now", run_now)
    assert ask(f"jobs run {ids[0]} {ids[1]} {ids[3]}", 1) == {"changed": 1, "unchanged_ids": [ids[0]], "locked_ids": [ids[1]]}


def test_the_commands_for_queues_and_workers(ask, ids):
    assert ask("pause defualt mail") == {"paused": ["defualt", "mail"]}  # its hint goes to stderr
    assert ask("resume mail other") == {"resumed": ["mail"]}
    assert ask("resume mail") == {"resumed": []}
    queues = [{"queue": "default", "changed": 1}, {"queue": "mail", "changed": 0}]
    assert ask("clear default mail --force") == {"changed": 1, "queues": queues}
    assert ask("restart") == {"requested": True}
    assert ask("health", 1) == {"healthy": False}


def test_the_commands_for_signals_batches_and_schedules(ask, queue):
    assert [ask("signal paid"), ask("signal paid", 1)] == [{"answer": "accepted"}, {"answer": "duplicate"}]
    assert ask("post chat hello") == {"posted": True}
    job = queue.job(name="report")(lambda: None)
    with queue.begin() as session:
        id = batch([job.bind()]).push(session).id
        queue.schedules.set(session, "yearly", "@yearly", job.bind())
    assert [ask(f"batches cancel {id}"), ask(f"batches cancel {id}", 1)] == [{"cancelled": True}, {"cancelled": False}]
    assert ask("schedules run yearly") == {"pushed": [{"kind": "job", "id": max(job.id for job in queue.find())}]}
    for verb, done in {"pause": "paused", "resume": "resumed", "forget": "deleted"}.items():
        assert ask(f"schedules {verb} yearly") == {done: ["yearly"]}


def test_the_commands_for_tables(directory, file_with_tables):
    def ask(*line):
        return json.loads(run(*line, "--json").stdout)

    same = {"version": migrations.VERSION, "revoked": [], "repaired": []}
    assert ask("migrate", "--url", "sqlite:///new.db") == same | {"previous_version": 0, "created": True}
    assert ask("migrate", "--url", "sqlite:///new.db") == same | {"previous_version": migrations.VERSION, "created": False}
    shutil.copyfile(file_with_tables, "old.db")
    run("push", "send", "--url", "sqlite:///old.db")
    assert ask("copy", "sqlite:///old.db", "sqlite:///new.db")["rows"]["sqlqueue_jobs"] == 1
    alembic.init(Config("alembic.ini"), "revisions")
    written = ask("install")
    assert (written["created"], "alembic upgrade head" in written["next_step"], (directory / written["path"]).is_file()) == (True,) * 3
    assert ask("install") == written | {"created": False}


@pytest.mark.parametrize("line", ["migrate --sql --json", "migrate --json --sql", "install --print --json"])
def test_json_is_refused_beside_another_use_of_stdout(line):
    result = run(*line.split())
    assert (result.exit_code, result.stdout, "cannot be used together" in result.stderr) == (2, "", True)


def test_a_command_that_cannot_start_prints_no_json(directory):
    result = run("pause", "mail", "--json", "--url", "sqlite:///missing.db")
    assert (result.exit_code, result.stdout) == (1, "")
