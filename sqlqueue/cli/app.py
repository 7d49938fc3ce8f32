"""
What all commands share: options for the application and its database, and one-line errors.
"""

import importlib
import logging
import os
import re
import traceback
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Literal

import click

from sqlqueue._database import missing_file
from sqlqueue._database.dialects.urls import with_paths_from
from sqlqueue._model.text import shell
from sqlqueue._queue import Queue, narrowed, parts_of
from sqlqueue._worker.process.import_path import add_current_directory
from sqlqueue.errors import OptionError, SqlQueueError

from .app_lookup import APP, App, import_app, import_hint
from .env_file import load_env_file, unset_variables
from .errors import PASSWORD, Failure, NotHere, WrongUsage
from .logs import print_json
from .output import printable
from .program import Program, main
from .project import PYPROJECT, env_file_in, find_root, move_to, read_settings
from .shards import CURRENT_SHARD, HasShards, on_all_shards

__all__ = [
    "Decorator",
    "Failure",
    "NotHere",
    "Program",
    "WrongUsage",
    "configure",
    "enter_project",
    "find_queue",
    "load_jobs",
    "loaded_app",
    "main",
    "open_queue",
    "open_whole_queue",
    "read_url",
    "setting",
    "split_list",
    "started_in",
    "takes_app",
    "takes_database",
    "tell",
    "user_code",
    "warn",
    "with_options",
]

type Decorator = Callable[[Any], Any]
type Lookup = Callable[[re.Match[str], str], App]
type Needs = Literal["url", "database", "tables"]

PREFIX = "sqlqueue_"
LOADED_APP = "sqlqueue.app"
# Traceback frames under these paths are not the application's.
INTERNAL_PATHS = (
    f"{Path(__file__).parent.parent}{os.sep}",
    f"{Path(importlib.__file__).parent}{os.sep}",
    "<frozen importlib",
)


# --- errors


def tell(level: int, text: str) -> None:
    """
    Write to stderr, as JSON after `--log-format json`.
    """
    if click.get_current_context().ensure_object(dict).get("as_json"):
        print_json(level, text)
    else:
        click.echo(f"warning: {text}" if level == logging.WARNING else text, err=True)


def warn(*texts: str) -> None:
    """
    Write each text as a warning, escaped.
    """
    for text in texts:
        tell(logging.WARNING, printable(text))


@contextmanager
def user_code(setting: str) -> Iterator[None]:
    """
    Wrap a block that runs application code. Errors are shown with their traceback, a missing module in one line.

    Args:
        setting: what led to this code, as in "--app shop:queue".
    """
    try:
        yield
    except KeyboardInterrupt, click.ClickException:
        raise
    except BaseException as error:  # a module may call sys.exit()
        inside = error.__traceback__
        while inside is not None and inside.tb_frame.f_code.co_filename.startswith(INTERNAL_PATHS):
            inside = inside.tb_next
        if inside is None and isinstance(error, ModuleNotFoundError):
            raise WrongUsage(f"{setting}: there is no module {error.name}{import_hint(error)}") from error
        if inside is None and isinstance(error, SqlQueueError):
            raise
        try:
            text = "".join(traceback.format_exception(type(error), error, inside))
        except ImportError:  # Python 3.15 imports the broken package again while it looks for a hint
            text = f"{''.join(traceback.format_tb(inside))}{type(error).__name__}: {error}\n"
        tell(logging.ERROR, printable(PASSWORD.sub(r"\1:***@", text), keep_newlines=True).removesuffix("\n"))
        message = f"{setting}: the error above comes from your code{import_hint(error)}"
        raise WrongUsage(message, may_lack_variable=not isinstance(error, ImportError | SyntaxError)) from error


# --- common options


def with_options(*options: Decorator) -> Decorator:
    """
    Give several commands the same options.
    """

    def decorate(command: Any) -> Any:
        for option in reversed(options):
            command = option(command)
        return command

    return decorate


def split_list(text: str, option: str, noun: str) -> list[str]:
    """
    Split at commas and drop empty entries. An empty list is an error: an unset variable must not mean "all".
    """
    cleaned = (" ".join(part.split()).strip("\"' ") for part in text.split(","))
    entries = [entry for entry in cleaned if entry]
    if not entries:
        raise WrongUsage(f"{option} names no {noun}")
    return entries


def _remember(context: click.Context, option: click.Parameter, value: Any) -> None:
    if option.name == "url":
        if len(value) > 1:
            warn("only the last --url is used. For several databases, give your Queue shards=…")
        value = value[-1] if value else None
    elif option.name == "shard":
        value = [name for text in value for name in split_list(text, "--shard", "shard")]
    elif option.name == "app" and value is None:
        value = context.ensure_object(dict).get("leading_app")
    context.ensure_object(dict)[option.name] = value


def _common(names: str, metavar: str, help: str, **settings: Any) -> Decorator:
    """
    A click option whose value is stored in the context for `find_queue`, so no command has to pass it on.
    """
    return click.option(*names.split(), metavar=metavar, help=help, expose_value=False, callback=_remember, **settings)


takes_app: Decorator = with_options(
    _common(
        "--app -A",
        "MODULE[:NAME]",
        "Your Queue, an object with a .queue, or a function that returns one, as in shop:create(). "
        "A module with one Queue needs no NAME.",
    ),
    _common("--url", "URL", "The database. env:NAME reads the URL from that environment variable.", multiple=True),
    _common("--env-file", "PATH", "Read environment variables from this file. Those that are set already stay."),
    _common("--shard", "NAME,…", "Only these shards of your Queue. Repeatable.  [default: all]", multiple=True),
)
takes_database: Decorator = with_options(
    takes_app,
    _common(
        "--prefix", "TEXT", "The prefix of the table names. Only without --app.", default=PREFIX, show_default=True
    ),
    _common("--schema", "NAME", "The schema of the tables. Only without --app."),
    on_all_shards,
)


# --- the queue


def open_queue(
    *, needs_app: bool = False, needs: Needs = "tables", shards: Literal["all", "any", "one"] = "all"
) -> Queue:
    """
    Open the queue of one database. With shards it raises, and `on_all_shards` reruns the command for each.

    Args:
        shards: whether the command must succeed on "all" shards or on "any"; "one" if it cannot run on several.
    """
    queue = open_whole_queue(needs_app=needs_app, needs=needs)
    if queue.shards and shards == "one":
        raise WrongUsage(f"this command needs one --shard: {', '.join(queue.shards)}")
    if queue.shards:
        raise HasShards(queue, one_is_enough=shards == "any")
    return queue


def open_whole_queue(*, needs_app: bool = False, needs: Needs = "tables", lookup: Lookup = import_app) -> Queue:
    """
    Find the queue that the options name, and make sure that it has a database.

    Args:
        needs: "tables" that are migrated, a "database" with any tables, or only a "url", as of a new SQLite file.
    """
    queue = find_queue(needs_app=needs_app, lookup=lookup)
    if queue.shards:
        return queue
    if (source := parts_of(queue).database.source) is None:
        raise WrongUsage(
            "no database: name it, as in --url sqlite:///shop.db, "
            f"or let your application set it, as in --app {shell.quote('shop:create_app()')}",
            may_lack_variable=True,
        )
    if needs != "url" and (file := missing_file(source)) is not None:
        raise Failure(f"there is no database {file}; to create it, run: sqlqueue migrate", may_lack_variable=True)
    if needs == "tables":
        parts_of(queue).database.refuse_old_tables()
    return queue


def find_queue(*, needs_app: bool = False, lookup: Lookup = import_app) -> Queue:
    """
    Find the Queue that the options name. Without an application, make one with no jobs.
    """
    context = click.get_current_context()
    if isinstance(shard := context.meta.get(CURRENT_SHARD), Queue):
        return shard
    prefix = context.obj.get("prefix", PREFIX)
    schema = context.obj.get("schema")
    names_tables = _names_tables(context)
    if names_tables and context.obj["app"] is not None:
        raise WrongUsage("--prefix and --schema cannot be used with --app: your Queue already defines its tables")
    enter_project()
    app = None if names_tables else setting("app")
    if needs_app and app is None:
        advice = "name your Queue, as in --app shop.jobs:queue (see sqlqueue --help)"
        raise WrongUsage(f"no application: {advice}", may_lack_variable=True)
    queue = Queue(prefix=prefix, schema=schema) if app is None else _load(*app, lookup)
    url = setting("url")
    if url is not None and _keeps_its_database(queue):
        tell(logging.WARNING, f"{url[1]} is not used, because the given application has a database of its own")
    elif url is not None:
        configure(queue, *url, is_from_project=_is_url_from_project())
    context.call_on_close(queue.close)
    if names := dict.fromkeys(context.obj["shard"]):
        return narrowed(queue, names) if len(names) > 1 else queue.shard(*names)
    return queue


def _is_url_from_project() -> bool:
    given = _given("url")
    return given is None or given[1] in click.get_current_context().obj.get("project_variables", ())


def _keeps_its_database(queue: Queue) -> bool:
    """
    Whether a given --app's own database overrides `url` in a parent's pyproject.toml.
    """
    is_url_from_above = started_in() is not None and _given("url") is None
    has_database = bool(queue.shards) or parts_of(queue).database.source is not None
    return is_url_from_above and has_database and _given("app") is not None


def load_jobs(queue: Queue, modules: Iterable[str] = ()) -> None:
    """
    Import the Queue's `imports` and `modules`, and check their jobs.
    """
    with user_code("imports"):
        parts_of(queue).registry.load(modules)


def setting(name: str) -> tuple[str, str] | None:
    """
    Find a setting on the command line, in the environment or in pyproject.toml. Returns its value and its source.
    """
    if (given := _given(name)) is not None:
        return given
    enter_project()
    start = started_in()
    label = PYPROJECT if start is None else os.path.relpath(PYPROJECT, start)
    settings = read_settings(Path(PYPROJECT), label)
    return (settings[name], f"{name} in {label}") if name in settings else None


def _given(name: str) -> tuple[str, str] | None:
    value = click.get_current_context().obj.get(name)
    variable = f"SQLQUEUE_{name.upper()}"
    if value is not None:
        return value, f"--{name.replace('_', '-')}"
    return (os.environ[variable], variable) if os.environ.get(variable) else None


def enter_project() -> None:
    """
    Change to the project's root if needed and load the env file, until the command ends.
    """
    context = click.get_current_context()
    if "started_in" in context.obj:  # child processes inherit it, with the directory and the variables
        return
    context.obj["started_in"] = None
    if (given := _given("env_file")) is not None:  # first, because it may name the application
        _read_env_file(context, *given)
    _enter_root(context)
    # A project's file may be missing, as it is in production.
    if given is None and (path := env_file_in(Path(PYPROJECT))) is not None and os.path.exists(path):
        context.obj["project_variables"] = _read_env_file(context, path, f"env_file in {PYPROJECT}")


def _read_env_file(context: click.Context, path: str, source: str) -> set[str]:
    names = load_env_file(Path(path), source)
    context.obj["has_read_env_file"] = True
    if not context.obj.get("owns_process"):
        context.find_root().call_on_close(partial(unset_variables, names))
    return names


def _enter_root(context: click.Context) -> None:
    """
    Change from a subdirectory to the project's root, if the command needs its settings or code.

    Only then do the application's relative paths, such as that of a SQLite file, resolve correctly.
    """
    names = ["url", "env_file"] if _names_tables(context) else ["app", "url", "env_file"]
    sources = {name: _given(name) for name in names}
    given = {name: None if found is None else found[0] for name, found in sources.items()}
    if (root := find_root(given, partial(tell, logging.WARNING))) is None:
        return
    start = Path.cwd()
    context.obj["started_in"] = start
    move_to(root)
    if not context.obj.get("owns_process"):
        context.find_root().call_on_close(partial(os.chdir, start))


def started_in() -> Path | None:
    """
    The directory in which the command was typed, if `enter_project` has left it.
    """
    start: Path | None = click.get_current_context().obj.get("started_in")
    return start


def _names_tables(context: click.Context) -> bool:
    return (context.obj.get("prefix", PREFIX), context.obj.get("schema")) != (PREFIX, None)


def configure(queue: Queue, url: str, source: str, *, is_from_project: bool = False) -> None:
    """
    Give the queue a database. An error never shows the URL, because it holds a password.

    Args:
        is_from_project: its relative paths start at the project's root, and not where the command was typed.
    """
    variable = f" ({url.removeprefix('env:')})" if url.startswith("env:") else ""
    url = read_url(url, source)
    start = None if is_from_project else started_in()
    try:
        queue.reconfigure(url if start is None else with_paths_from(start, url))
    except OptionError as error:
        raise WrongUsage(f"{source}{variable}: {str(error).removeprefix('url: ')}") from error


def read_url(url: str, source: str) -> str:
    """
    Replace env:NAME with the value of that environment variable.
    """
    if not url.startswith("env:"):
        return url
    variable = url.removeprefix("env:")
    if not os.environ.get(variable):
        raise WrongUsage(f"{source}: the environment variable {variable} is not set", may_lack_variable=True)
    return os.environ[variable]


def _load(spec: str, source: str, lookup: Lookup) -> Queue:
    found = APP.fullmatch(spec)
    if found is None:
        raise WrongUsage(f"{source}: {spec!r} must have the form MODULE or MODULE:NAME, as in shop.jobs:queue")
    add_current_directory()
    setting = f"{source} {spec}"
    with user_code(setting):
        app = lookup(found, setting)
    click.get_current_context().meta[LOADED_APP] = app
    return app.queue


def loaded_app() -> App | None:
    """
    The application that `find_queue` has imported.
    """
    return click.get_current_context().meta.get(LOADED_APP)
