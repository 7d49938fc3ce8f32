"""
The options and messages that a developer meets while starting and debugging a worker.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.cli import directory, done, refused, run
from tests.support.cli_process import environment, program
from tests.support.extras import hint_for
from tests.support.hosts import host
from tests.support.workers import PATIENCE, eventually

__all__ = ["directory", "host"]  # fixtures

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

QUEUE = "from sqlqueue import Queue\nqueue = Queue('sqlite:///acme.db')\n"
FROM_VARIABLE = "import os\nfrom sqlqueue import Queue\nqueue = Queue(os.environ.get('ACME_URL', 'sqlite:///default.db'))\n"
HINT = "; if your settings are in the .env here, add --env-file .env"


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def databases(directory):
    return sorted(str(path.relative_to(directory)) for path in directory.rglob("*.db"))


def sqlqueue(directory, line, *, path=None):
    variables = environment()
    if path is not None:
        variables["PYTHONPATH"] += f"{os.pathsep}{path}"
    command = [*program(), *line.split()]
    return subprocess.run(command, cwd=directory, env=variables, timeout=PATIENCE, capture_output=True, text=True, check=False)


# --- the jobs that a worker knows


@pytest.mark.slow
@pytest.mark.parametrize(
    ("app", "imported", "problem"),
    [
        ("src.acme.queue", "acme.queue", "one file is imported twice, as src.acme.queue and as acme.queue"),
        ("acme.queue", "src.acme.queue", "one file is imported twice, as src.acme.queue and as acme.queue"),
        ("src.acme.queue", ".queue", "src.acme can also be imported as acme, and its jobs have other names then"),
        ("acme.queue", "acme.queue", None),
    ],
)
def test_an_application_under_two_names_is_reported(directory, app, imported, problem):
    queue = "from sqlqueue import Queue\nqueue = Queue('sqlite:///acme.db', imports=[f'{__package__}.jobs'])"
    jobs = f"from {imported} import queue\n@queue.job\ndef send(): pass"
    write(directory, {"src/acme/__init__.py": "", "src/acme/queue.py": queue, "src/acme/jobs.py": jobs})
    done("migrate", "--url", "sqlite:///acme.db")
    worker = sqlqueue(directory, f"work --stop-when-empty --app {app}:queue", path=directory / "src")
    doctor = sqlqueue(directory, f"doctor --app {app}:queue", path=directory / "src")
    if problem is None:
        assert (len(worker.stderr.splitlines()), doctor.returncode) == (2, 0)
    else:
        assert problem in worker.stderr
        assert problem in doctor.stdout


def test_a_package_named_src_is_no_double_import(directory):
    write(directory, {"src/acme/__init__.py": f"{QUEUE}@queue.job\ndef send(): pass"})
    done("migrate", "--app", "src.acme")
    assert run("doctor", "--app", "src.acme").exit_code == 0


@pytest.mark.slow
@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_a_worker_says_which_jobs_it_knows(directory, options):
    write(directory, {"acme.py": QUEUE, "jobs.py": "from acme import queue\n@queue.job\ndef b(): pass\n@queue.job\ndef a(): pass"})
    done("migrate", "--app", "acme")
    line = f"work --stop-when-empty --app acme {options}"
    without = sqlqueue(directory, line).stderr
    assert "0 registered jobs" in without
    assert "the application has no jobs: import their modules" in without
    quiet = sqlqueue(directory, f"{line} --import jobs").stderr
    assert "2 registered jobs" in quiet
    assert "no jobs" not in quiet
    assert "jobs.a" not in quiet
    assert "registered jobs: jobs.a, jobs.b\n" in sqlqueue(directory, f"{line} --import jobs --verbose").stderr


# --- .env


@pytest.mark.parametrize(
    ("options", "variables", "settings", "file"),
    [
        ([], {}, "", "default.db"),
        (["--env-file", ".env"], {}, "", "file.db"),
        ([], {"SQLQUEUE_ENV_FILE": ".env"}, "", "file.db"),
        ([], {}, "env_file = '.env'", "file.db"),
        ([], {}, "env_file = 'missing'", "default.db"),
        (["--env-file", "other"], {}, "env_file = '.env'", "other.db"),
        (["--env-file", ".env"], {"ACME_URL": "sqlite:///set.db"}, "", "set.db"),
    ],
)
def test_a_file_of_variables_is_read_only_if_it_is_named(directory, options, variables, settings, file):
    files = {".env": "\ufeffexport ACME_URL='sqlite:///file.db'  # a comment", "other": "ACME_URL=sqlite:///other.db"}
    write(directory, files | {"acme.py": FROM_VARIABLE, "pyproject.toml": f"[tool.sqlqueue]\napp = 'acme'\n{settings}"})
    done("migrate", *options, env=variables)
    assert databases(directory) == [file]
    assert "ACME_URL" not in os.environ


@pytest.mark.parametrize("options", [[], ["--app", "acme"], ["--app", "acme", "--url", "env:ACME_URL"]])
def test_the_project_s_file_is_read_from_a_subdirectory_too(directory, monkeypatch, options):
    variables = f"SQLQUEUE_APP=acme\nSQLQUEUE_URL=sqlite:///file.db\nACME_URL=sqlite:///{directory}/file.db"
    app = "from sqlqueue import Queue\nqueue = Queue()"
    write(directory, {".env": variables, "acme.py": app, "pyproject.toml": "[tool.sqlqueue]\nenv_file = '.env'", "tests/x": ""})
    monkeypatch.chdir("tests")
    done("migrate", *options)
    assert databases(directory) == ["file.db"]


@pytest.mark.slow
@pytest.mark.parametrize("options", ["--processes 1", "--isolated"])
def test_child_processes_get_the_variables(directory, options):
    job = "@queue.job(name='show')\ndef show(): print(os.environ['ACME_URL'])"
    write(directory, {".env": "ACME_URL=sqlite:///file.db\nSQLQUEUE_APP=acme", "acme.py": FROM_VARIABLE + job})
    done("migrate", "--env-file", ".env")
    done("push", "show", "--env-file", ".env")
    assert sqlqueue(directory, f"work --stop-when-empty --env-file .env {options}").stdout == "sqlite:///file.db\n"


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("status", ""),
        ("work", ""),
        ("status --url env:ACME_URL", ""),
        ("status --app acme", FROM_VARIABLE),
        ("status --app acme", "import os\nos.environ['ACME_URL']"),
        ("status --url sqlite:///empty.db", ""),
        ("doctor --url sqlite:///empty.db", ""),
        ("work --app acme", FROM_VARIABLE),
        ("work --app acme --processes 1", FROM_VARIABLE),
    ],
)
def test_an_error_that_a_variable_may_cure_mentions_the_file(directory, line, code):
    write(directory, {"acme.py": code, "empty.db": "", ".env": ""})
    result = sqlqueue(directory, line)
    assert result.returncode
    assert (result.stdout + result.stderr).count(HINT) == 1


def test_the_file_is_not_mentioned_without_a_reason(directory):
    assert ".env" not in refused(2, "status")
    write(directory, {".env": ""})
    assert ".env" not in refused(2, "status", "--env-file", ".env")
    assert ".env" not in refused(2, "status", "--app", "missing")


@pytest.mark.parametrize(
    ("content", "message"), [(None, "cannot be read: No such file"), (b"A=\xffsecret", "must be UTF-8"), (b"A=se\0cret", "must be UTF-8")]
)
def test_a_file_that_cannot_be_read_is_refused(directory, content, message):
    if content is not None:
        Path("settings").write_bytes(content)
    assert refused(2, "status", "--env-file", "settings").startswith(f"--env-file: settings {message}")


def test_the_missing_package_is_named(directory, monkeypatch):
    monkeypatch.setitem(sys.modules, "dotenv", None)
    assert hint_for("dotenv") in refused(2, "status", "--env-file", ".env")


# --- options


@pytest.mark.slow
def test_an_edit_in_another_directory_restarts_the_worker(host, tmp_path_factory):
    sibling = tmp_path_factory.mktemp("sibling")
    worker = host.work(f"--reload-dir {os.path.relpath(sibling, host.folder)}")
    for count, folder in enumerate((sibling, host.folder), start=1):
        worker.await_workers(count)
        (folder / "module.py").write_text("")
    worker.await_workers(3)
    assert worker.stop() == 0
    assert "does not exist" in run("work", "--reload-dir", "missing").stderr


@pytest.mark.parametrize("line", ["-A acme failed list", "failed list -A acme", "--app=acme failed list", "-A other failed list -A acme"])
def test_the_application_may_be_named_as_for_celery(directory, line):
    write(directory, {"acme.py": QUEUE})
    done("-Aacme", "migrate")
    assert done(*line.split()) == "no failed jobs\n"


@pytest.mark.parametrize("before", ["-A acme", "-Aacme", "--app acme", "--app=acme"])
def test_a_worker_is_a_worker_after_a_leading_application(directory, before):
    write(directory, {"acme.py": "import os, signal\nos.kill(os.getpid(), signal.SIGTERM)"})
    result = sqlqueue(directory, f"{before} work")
    assert (result.returncode, result.stderr) == (0, "stopped (SIGTERM)\n")


LOGGING_JOB = """
import logging
@queue.job(name="speak", max_attempts=1)
def speak():
    for level in ("debug", "info", "warning", "error"):
        getattr(logging.getLogger("acme"), level)(f"said {level}")
"""


@pytest.mark.slow
@pytest.mark.parametrize("child", ["", "--isolated", "--processes 1"])
@pytest.mark.parametrize(
    ("options", "configuration", "shown", "hidden"),
    [
        ("--log-level debug", "", ["said debug", "done 1 speak"], []),
        ("-l INFO", "logging.basicConfig(level=logging.ERROR)", ["said info", "at once"], ["said debug", "done 1 speak"]),
        ("--loglevel=error", "", ["said error"], ["said warning", "at once", "stopped"]),
    ],
)
@pytest.mark.sampled
def test_the_log_level_applies_to_the_application_and_the_worker(directory, child, options, configuration, shown, hidden):
    write(directory, {"acme.py": QUEUE + LOGGING_JOB + configuration})
    done("migrate", "-A", "acme")
    done("push", "speak", "--url", "sqlite:///acme.db")
    log = sqlqueue(directory, f"work -A acme --stop-when-empty {options} {child}").stderr
    assert [text for text in shown + hidden if text in log] == shown


STOPPING_JOBS = """
from sqlalchemy.orm import Session
OPTIONS = {"timeout": 0.05, "max_attempts": 1}
@queue.job(name="plain", **OPTIONS)
def plain(item: int):
    breakpoint()
@queue.job(name="transactional", **OPTIONS)
def transactional(session: Session, item: int):
    breakpoint()
@queue.job(name="awaited", **OPTIONS)
async def awaited(item: int):
    breakpoint()
    await __import__("asyncio").sleep(0.01)
@queue.chunked(name="chunk", **OPTIONS)
def chunk(items: list[int]):
    breakpoint()
"""


@pytest.mark.parametrize(
    ("name", "options"),
    [("plain", ""), ("transactional", ""), ("awaited", ""), ("chunk", ""), ("plain", "--isolated"), ("plain", "--reload")],
)
def test_a_debugger_outlasts_the_timeout(host, name, options):
    write(host.folder, {"acme.py": QUEUE + STOPPING_JOBS})
    host.push(name, {"item": 7}, timeout=0.05)
    worker = host.work(f"-A acme --no-timeouts --verbose {options}", stdin=subprocess.PIPE)
    worker.await_log(r"\(Pdb\)")
    time.sleep(0.6)  # longer than the timeout, and than a child process has to clean up
    with worker.process.stdin as terminal:
        terminal.write(b"continue\n")
    assert worker.await_log(rf"(done|failed) \d+ {name}") == ["done"]


@pytest.mark.parametrize("options", ["", "--reload"])
def test_the_terminal_is_restored_if_the_worker_ends_at_a_breakpoint(host, options):
    termios = pytest.importorskip("termios")
    pytest.importorskip("readline")
    write(host.folder, {"acme.py": QUEUE + STOPPING_JOBS})
    host.push("plain", {"item": 7})
    controller, terminal = os.openpty()
    with open(controller, "rb"), open(terminal, "rb"):
        before = termios.tcgetattr(terminal)
        line = f"-m sqlqueue work -A acme --no-timeouts --shutdown-timeout 0.1 {options}"
        worker = host.python(*line.split(), program=sys.executable, stdin=terminal, stdout=terminal)
        eventually(lambda: termios.tcgetattr(terminal) != before, "the debugger waits")
        assert worker.stop() == 1
        assert termios.tcgetattr(terminal) == before


@pytest.mark.parametrize(
    ("word", "meant"), [("retry", "failed retry"), ("requeue", "failed retry"), ("start", "work"), ("cancel", "jobs cancel")]
)
def test_a_word_that_is_no_command_leads_to_the_right_one(word, meant):
    result = run(word, "8")
    assert result.exit_code == 2
    assert result.stderr.endswith(f"Did you mean {meant!r}?\n")


# --- output for programs


@pytest.mark.parametrize("line", ["status", "jobs list", "failed list", "schedules list", "workers", "jobs show 1"])
def test_what_the_application_prints_does_not_spoil_json(directory, line):
    queue = "from sqlqueue import Queue\nprint('hello')\nqueue = Queue('sqlite:///acme.db', imports=['jobs'])"
    write(directory, {"acme.py": queue, "jobs.py": "print('jobs')"})
    done("migrate", "--url", "sqlite:///acme.db")
    done("push", "send", "--url", "sqlite:///acme.db")
    result = run(*line.split(), "--json", "-A", "acme")
    assert json.loads(result.stdout) is not None
    assert result.stderr.startswith("hello\n")


@pytest.mark.parametrize("line", ["migrate --sql", "migrate --sql --dialect mysql", "install --print"])
@pytest.mark.parametrize("place", ["'sqlite:///acme.db'", "shards={'eu': 'sqlite:///acme.db'}"])
def test_what_the_application_prints_does_not_spoil_code(directory, line, place):
    queue = f"from sqlqueue import Queue\nqueue = Queue({place})\n"
    write(directory, {"quiet.py": queue, "loud.py": f"{queue}print('hello')"})
    result = run(*line.split(), "-A", "loud")
    assert (result.stdout, result.stderr) == (done(*line.split(), "-A", "quiet"), "hello\n")
    assert "sqlqueue" in result.stdout


def test_without_such_a_flag_the_application_prints_as_usual(directory):
    write(directory, {"acme.py": f"{QUEUE}print('hello')"})
    assert done("migrate", "-A", "acme").startswith("hello\n")


@pytest.mark.slow
def test_a_correct_first_run_prints_no_warning(directory):
    code = """
from sqlalchemy.ext.asyncio import create_async_engine
from sqlqueue import Queue
queue = Queue(create_async_engine("sqlite+aiosqlite:///acme.db"))
@queue.job(name="send")
async def send(): pass
"""
    write(directory, {"acme.py": code, "pyproject.toml": "[tool.sqlqueue]\napp = 'acme'"})
    for line in ("migrate", "doctor", "push send", "jobs cancel 1", "failed retry --id 1"):
        result = sqlqueue(directory, line)
        assert (result.returncode, result.stderr) == (0, "")
    log = sqlqueue(directory, "work --stop-when-empty --log-format json").stderr
    assert [json.loads(line)["level"] for line in log.splitlines()] == ["info", "info"]
    assert "warning" not in sqlqueue(directory, "demo").stderr
