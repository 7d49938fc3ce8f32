"""
The program imports a command when it is needed, and is a whole click group all the same.
"""

import subprocess
import sys

import click
import pytest
from click.shell_completion import ShellComplete
from click.testing import CliRunner

from sqlqueue.cli import main


def python(code, *arguments):
    return subprocess.run([sys.executable, "-c", code, *arguments], capture_output=True, text=True, check=True).stdout


def modules_of(*arguments):
    code = "import atexit, sys; atexit.register(lambda: print(*sys.modules)); from sqlqueue.__main__ import main; main()"
    return set(python(code, *arguments).splitlines()[-1].split())


@pytest.mark.parametrize("flag", ["--help", "-h", "--version"])
def test_help_and_version_import_no_command(flag):
    modules = modules_of(flag)
    assert "sqlalchemy" not in modules
    ours = {name.removeprefix("sqlqueue.") for name in modules if name.startswith("sqlqueue.")}
    assert ours <= {"__main__", "_version", "errors", "cli", "cli.program"}


def test_a_command_imports_no_other():
    commands = {f"sqlqueue.cli.{name}" for name in ("batches", "copy", "doctor", "failed", "jobs", "migrate", "status", "web", "work")}
    assert modules_of("status", "--help") & commands == {"sqlqueue.cli.status"}


def test_a_command_is_imported_before_the_collector_is_frozen():
    code = "import gc, sys; gc.freeze = lambda: print('sqlqueue.cli.status' in sys.modules); from sqlqueue.__main__ import main; main()"
    assert python(code, "status", "--help").splitlines()[0] == "True"


@pytest.mark.parametrize("width", [60, 400])
def test_the_help_shows_the_summaries_of_the_commands_themselves(width):
    loaded = click.Group("main", dict(main.commands), help=main.help, params=main.params, context_settings=main.context_settings)
    lazy, eager = (CliRunner().invoke(group, "--help", terminal_width=width).output for group in (main, loaded))
    assert lazy == eager
    assert "Run jobs until stopped." in lazy


def test_a_program_can_add_and_replace_commands(monkeypatch):
    for name in ("greet", "status"):
        monkeypatch.setitem(main.commands, name, click.Command(name, callback=lambda: click.echo("hello"), help="Say hello."))
        assert CliRunner().invoke(main, name).output == "hello\n"
    assert CliRunner().invoke(main, "--help").output.count("Say hello.") == 2


def test_commands_and_their_options_are_completed():
    completion = ShellComplete(main, {}, "sqlqueue", "_SQLQUEUE_COMPLETE")
    assert [item.value for item in completion.get_completions([], "wor")] == ["work", "workers"]
    assert [item.value for item in completion.get_completions(["work"], "--proc")] == ["--processes"]


def test_a_misspelled_command_gets_a_suggestion():
    assert "'status'" in CliRunner().invoke(main, "statsu").output
