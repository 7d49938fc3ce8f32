"""
The group of all commands.

It imports commands lazily, so `--help` and `--version` load neither SQLAlchemy nor the queue.
"""

import logging
import sys
from collections import UserDict
from importlib import import_module
from typing import Any

import click

from sqlqueue._version import __version__

__all__ = ["Program", "main"]

# Each command's module, and the first sentence of its docstring.
COMMANDS = {
    "batches": ("batches", "List, show and cancel batches."),
    "clear": ("controls", "Delete the queued jobs of queues."),
    "copy": (
        "copy",
        "Copy a queue to another database: queued, failed and finished jobs, keys, batches, schedules and statistics.",
    ),
    "demo": ("web", "Run a demo in a temporary database."),
    "doctor": ("doctor", "Check the setup for problems, and suggest fixes."),
    "failed": ("failed", "List, show, retry and delete failed jobs."),
    "hand-back": ("moving", "Move the waiting tasks of Celery or Dramatiq from the database to a broker."),
    "health": ("status", "Exit 0 if a worker of this host is alive and can work, for the health check of a container."),
    "install": ("install", "Add the tables to your Alembic project."),
    "jobs": ("jobs", "Find jobs, see what happened to them, cancel them or run them now."),
    "migrate": ("migrate", "Create, upgrade or repair the tables without Alembic."),
    "pause": ("controls", "Pause queues, so that no worker claims their jobs."),
    "post": ("signals", "Add a value to a mailbox."),
    "push": ("push", "Push one job."),
    "reencrypt": (
        "reencrypt",
        "Re-encrypt stored Sensitive arguments with the first key, and report which old keys can be removed.",
    ),
    "restart": ("controls", "Stop all workers gracefully, so that systemd or Docker restarts them."),
    "resume": ("controls", "Resume paused queues."),
    "schedules": ("schedules", "List, pause, resume, run and forget schedules."),
    "signal": ("signals", "Send a signal to the job that waits for a key."),
    "signals": ("signals", "List the signals and posted values that no job has taken, the oldest first."),
    "status": ("status", "Count the jobs of each queue, and the failed and cancelled jobs."),
    "take-over": ("moving", "Move the waiting tasks of Celery or Dramatiq from a broker to the database."),
    "web": ("web", "Serve the dashboard."),
    "work": ("work", "Run jobs until stopped."),
    "workers": ("status", "Show the running workers and their jobs."),
}
# Words that are no command. The most similar command, such as `restart` for `retry`, would do something else.
MEANT = {
    **dict.fromkeys(("retry", "requeue", "rerun", "resend", "replay"), "failed retry"),
    **dict.fromkeys(("worker", "start", "run"), "work"),
    **{word: f"jobs {word}" for word in ("cancel", "list", "show")},
    "forget": "failed forget",
}


class _Placeholder(click.Command):
    """
    Stands in for an unimported command in `--help`.
    """


class _LazyCommands(UserDict[str, click.Command]):
    def __getitem__(self, name: str) -> click.Command:
        command = super().__getitem__(name)
        if isinstance(command, _Placeholder):
            command = getattr(import_module(f".{COMMANDS[name][0]}", __package__), name.replace("-", "_"))
        return command


class Program(click.Group):
    """
    The group of all commands. It shows sqlqueue's and the database's errors in one line.
    """

    def main(self, *args: Any, **options: Any) -> Any:
        # On Windows, Click would replace $NAME, ~ and wildcards in all arguments, including keys and JSON.
        options.setdefault("windows_expand_args", False)
        return super().main(*args, **options)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        click.Group(commands=getattr(self.commands, "data", self.commands)).format_commands(ctx, formatter)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] in MEANT and args[0] not in self.commands and not ctx.resilient_parsing:
            ctx.fail(f"No such command {args[0]!r}. Did you mean {MEANT[args[0]]!r}?")
        return super().resolve_command(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        from .env_file import env_file_hint
        from .errors import Failure, in_one_line

        for stream in (sys.stdout, sys.stderr):
            if (reconfigure := getattr(stream, "reconfigure", None)) is not None:
                reconfigure(errors="backslashreplace")  # for terminals that cannot show every character
        options = ctx.ensure_object(dict)  # the command's context shares it
        try:
            with in_one_line():
                return super().invoke(ctx)
        except click.ClickException as error:
            shown = error
            if isinstance(error, Failure) and error.may_lack_variable:
                shown = type(error)(error.message + env_file_hint(options))
            if options.get("as_json"):
                shown = _JSONFailure(shown)
            if shown is error:
                raise
            raise shown from error


class _JSONFailure(click.ClickException):
    def __init__(self, error: click.ClickException) -> None:
        super().__init__(error.format_message())
        self.exit_code = error.exit_code  # type: ignore[misc]

    def show(self, file: Any = None) -> None:
        from .logs import print_json

        print_json(logging.ERROR, self.message)


@click.group(
    cls=Program,
    commands=_LazyCommands({name: _Placeholder(name, help=summary) for name, (_, summary) in COMMANDS.items()}),
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110},
)
@click.version_option(__version__, message="sqlqueue %(version)s")
@click.option("--app", "-A", metavar="MODULE[:NAME]", help="The command's --app, which may also stand before it.")
def main(app: str | None = None) -> None:
    """
    A job queue in your SQL database.

    Most commands need to know your application or your database. Give them with --app and --url, with the environment
    variables SQLQUEUE_APP and SQLQUEUE_URL, or as app and url in [tool.sqlqueue] of pyproject.toml. --env-file,
    SQLQUEUE_ENV_FILE or env_file names a file of environment variables. A command that uses the pyproject.toml of a
    parent directory runs in that directory.

    Exit codes: 0 success, 1 failure, 2 wrong usage.
    """
    click.get_current_context().ensure_object(dict)["leading_app"] = app
