"""
Create or upgrade the tables: directly, or with a revision for an Alembic project.
"""

from __future__ import annotations

import ast
import contextlib
import io
from argparse import Namespace
from dataclasses import dataclass
from importlib.util import cache_from_source
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from alembic import operations
from alembic.config import Config
from alembic.migration import MigrationContext
from alembic.script import Script, ScriptDirectory
from alembic.util import CommandError, rev_id

from . import _autogenerate, migrations
from ._database import OFFLINE_URLS, schema_of
from ._database.connections.addresses import is_same_address
from ._database.defects import Defect, find_defects
from ._database.schema import Tables, build_tables
from ._database.table_repair import repair_tables
from ._database.versions import table_version
from ._deprecated import Operations, RevisionAsPath, create_tables, render_ddl, render_operations, tables_exist
from ._queue import Queue, parts_of
from .errors import OptionError, SqlQueueError, UnusableDatabase
from .migrations._exclusive import exclusive_transaction

__all__ = ["InstallError", "Revision", "exclude_from_autogenerate", "migrate", "render_sql", "repair", "write_revision"]
# These names are deprecated.
__all__ += ["AlreadyInstalled", "Operations", "create_tables", "render_ddl", "render_operations", "tables_exist"]


class InstallError(SqlQueueError):
    """
    The tables cannot be installed here. The message says what to do.
    """


class AlreadyInstalled(InstallError):
    """
    Deprecated, and never raised: `write_revision` returns the existing revision with `is_new=False`.
    """

    def __init__(self, revision: str, path: Path, table: str) -> None:
        super().__init__(f"revision {revision} creates {table} already, nothing written: {path}")
        self.revision = revision
        self.path = path


# --- without Alembic


def migrate(engine: sa.Engine, tables: Queue | Tables) -> int:
    """
    Bring the tables of a queue to the newest version. Returns the version that they had before, 0 if they are new or
    had none.

    It also repairs missing columns, and missing or invalid indexes. If another process is migrating the tables, it
    waits for that one.

    Raises:
        InstallError: another table has the name of one of them.
    """
    return apply_steps(engine, parts_of(tables).database.tables if isinstance(tables, Queue) else tables)[0]


def apply_steps(engine: sa.Engine, tables: Tables) -> tuple[int, bool, list[Defect]]:
    """
    Returns what `migrate` returns, whether the tables are new, and what it has repaired.
    """
    prefix = tables.prefix
    schema = schema_of(engine, tables.jobs)
    with exclusive_transaction(engine, prefix, schema) as connection:
        op = operations.Operations(MigrationContext.configure(connection, opts={"target_metadata": tables.metadata}))
        before = migrations.recorded_version(connection, prefix, schema) or 0
        is_new = table_version(connection, tables) is None
        try:
            repaired = _repair(op, tables) if before else []
            migrations.upgrade(op, migrations.VERSION, prefix=prefix, schema=schema)
            if not (before or is_new):  # only now is it certain that the tables are ours
                repaired = _repair(op, tables)
        except UnusableDatabase as error:
            raise InstallError(str(error)) from None
    return before, is_new, repaired


def _repair(op: Any, tables: Tables) -> list[Defect]:
    connection = op.get_bind()
    version = table_version(connection, tables) or 0
    defects = find_defects(connection, tables, version)
    repair_tables(op, tables, connection.schema_for_object(tables.jobs), version, defects)
    return defects


def render_sql(tables: Queue | Tables, dialect: str, *, after: int = 0, unversioned: bool = False) -> str:
    """
    Return the SQL that `migrate` executes. Needs neither a connection nor a driver.

    Args:
        after: the version that the tables have already.
        unversioned: the tables were created by release 0.1.
    """
    return render_script(tables, dialect, after=after, unversioned=unversioned, defects=[])


def render_script(given: Queue | Tables, dialect: str, *, after: int, unversioned: bool, defects: list[Defect]) -> str:
    """
    `render_sql` with the repair of what was found in a database.
    """
    if dialect not in OFFLINE_URLS:
        raise OptionError(f"dialect must be one of {', '.join(OFFLINE_URLS)}, got {dialect!r}")
    tables = _tables(given)
    script = io.StringIO()
    prefix, schema = _names(tables)
    options = {"as_sql": True, "literal_binds": True, "output_buffer": script, "target_metadata": tables.metadata}
    # On PostgreSQL, Alembic adds BEGIN and COMMIT, between which an error undoes everything. New tables leave that to
    # the caller.
    if not (unversioned or defects or 0 < after < migrations.VERSION):
        options["transactional_ddl"] = False
    context = MigrationContext.configure(dialect=sa.make_url(OFFLINE_URLS[dialect]).get_dialect()(), opts=options)
    with context.begin_transaction():
        op = operations.Operations(context)
        repair_tables(op, tables, schema, after, defects)
        migrations.upgrade(op, migrations.VERSION, after=after, unversioned=unversioned, prefix=prefix, schema=schema)
    lines = (line.rstrip().expandtabs(4) for line in script.getvalue().strip().splitlines())
    return "\n".join(lines) + "\n"


def _tables(given: Queue | Tables) -> Tables:
    """
    The tables as the database knows them: scripts and revisions run without the `schema_translate_map` of the queue's
    engine.
    """
    if not isinstance(given, Queue):
        return given
    if given.shards:
        first, *others = (_tables(given.shard(name)) for name in given.shards)
        if any(_names(other) != _names(first) for other in others):
            names = ", ".join(given.shards)
            raise InstallError(f"the shards have different schemas, so do this for each with --shard: {names}")
        return first
    tables = parts_of(given).database.tables
    source = parts_of(given).database.source
    schema = schema_of(source, tables.jobs) if isinstance(source, sa.Engine) else tables.jobs.schema
    if schema == tables.jobs.schema:
        return tables
    metadata = sa.MetaData(naming_convention=tables.metadata.naming_convention)
    return build_tables(metadata, prefix=tables.prefix, schema=schema)


def _names(tables: Tables) -> tuple[str, str | None]:
    """
    Return the prefix and the schema that the queue was given.
    """
    return tables.prefix, tables.jobs.schema


# --- with Alembic


@dataclass(frozen=True, slots=True)
class Revision(RevisionAsPath):
    """
    The revision of an Alembic project that brings the tables to the newest version.
    """

    path: Path
    program: str
    """The command that applies the project's revisions: `alembic` or `flask db`."""
    is_new: bool
    """It was written just now."""


def write_revision(tables: Queue | Tables, directory: Path, *, head: str | None = None) -> Revision:
    """
    Write a revision that brings the tables to the newest version, unless the project has one.

    It uses the project's own template and file names. It does not run `env.py`, and changes no other file.

    Args:
        directory: where alembic.ini is, or the folder `migrations` of Flask-Migrate or Flask-Alembic.
        head: the revision to come after, if the project has several heads.

    Raises:
        InstallError: there is no Alembic project, or Alembic cannot use it.
    """
    return _write_in_project(tables, directory, head, repairs=False)


def exclude_from_autogenerate() -> None:
    """
    Keep `alembic revision --autogenerate` and `alembic check` from dropping or changing the queue's tables.

    With Alembic before 1.18, call it at the top of `env.py`. With later releases it does nothing, because they load
    sqlqueue's plugin.
    """
    if not _autogenerate.has_plugins():
        _autogenerate.setup_without_plugins()


def needs_exclusion(directory: Path) -> bool:
    """
    Whether this Alembic has no plugins, and the project's `env.py` does not call `exclude_from_autogenerate`.
    """
    if _autogenerate.has_plugins():
        return False
    with contextlib.chdir(directory):
        env = Path(ScriptDirectory.from_config(_find_config(Path.cwd())).dir, "env.py")
        return not env.is_file() or b"exclude_from_autogenerate()" not in env.read_bytes()


def write_repair(queue: Queue, directory: Path, *, head: str | None) -> Revision:
    """
    Write a revision that calls `repair`, unless the project's last revision does.
    """
    return _write_in_project(queue, directory, head, repairs=True)


def repair(op: Any, *, prefix: str = "sqlqueue_", schema: str | None = None) -> None:
    """
    In a revision: add the columns and build the indexes that the tables lack.

    Does nothing with `--sql`, which does not ask the database.
    """
    if not op.get_context().as_sql:
        _repair(op, build_tables(None, prefix=prefix, schema=schema))


def _write_in_project(given: Queue | Tables, directory: Path, head: str | None, *, repairs: bool) -> Revision:
    directory = directory.resolve()
    if not directory.is_dir():
        raise InstallError(f"no such directory: {directory}")
    try:
        with contextlib.chdir(directory):  # relative paths in alembic.ini start there
            return _write(given, _find_config(directory), head, repairs=repairs)
    except SqlQueueError:
        raise
    except Exception as error:  # from Alembic, the project's files, or the code in its revisions
        reason = f"{type(error).__name__}: {' '.join(str(error).split())}"
        raise InstallError(f"Alembic cannot use the project in {directory}: {reason}") from error


def _databases_to_fill(given: Queue | Tables, config: Config, arguments: str) -> list[str]:
    """
    Return the databases that get these tables in Alembic's multidb template, which has a pair of functions for each.
    """
    databases = (config.get_main_option("databases") or "").replace(",", " ").split()
    if isinstance(given, Queue) and parts_of(given).database.shards:
        names = parts_of(given).database.shards
        shards = [name for name in names if _names(_tables(given.shard(name))) == _names(_tables(given))]
        missing = [name for name in shards if name not in databases]
        if databases and missing:
            raise InstallError(
                f"databases in alembic.ini lacks {', '.join(missing)}: give them the names of the queue's shards"
            )
        return shards
    source = parts_of(given).database.source if isinstance(given, Queue) else None
    for name in databases:
        with contextlib.suppress(sa.exc.ArgumentError, CommandError):  # env.py may supply the URL
            if is_same_address(source, sa.make_url(config.get_section_option(name, "sqlalchemy.url") or "")):
                return [name]
    if len(databases) > 1:
        raise InstallError(
            f"none of the databases {', '.join(databases)} in alembic.ini has the queue's URL: "
            "pass the URL with --app or --url, or write a revision with `from sqlqueue import migrations`, "
            f"migrations.upgrade({arguments}) and migrations.downgrade({arguments})"
        )
    return databases


def _find_config(directory: Path) -> Config:
    for folder in (directory, directory / "migrations"):
        ini = folder / "alembic.ini" if (folder / "alembic.ini").is_file() else None
        if hasattr(Config, "get_alembic_option"):  # Alembic 1.16 and later also read pyproject.toml
            config = Config(ini, folder / "pyproject.toml", cmd_opts=Namespace(quiet=True))
            is_configured = config.get_alembic_option("script_location") is not None
        else:
            config = Config(ini, cmd_opts=Namespace(quiet=True))
            is_configured = config.file_config.has_option(config.config_ini_section, "script_location")
        if is_configured:
            return config
        if (folder / "script.py.mako").is_file():
            # Flask-Migrate sets the location in code. Flask-Alembic does too, and has its revisions beside the
            # template.
            location = str(folder).replace("%", "%%")
            config.set_main_option("script_location", location)
            if not (folder / "env.py").is_file():
                config.set_main_option("version_locations", location)
                config.set_main_option("path_separator", "os")
                config.set_main_option("version_path_separator", "os")  # its name before Alembic 1.16
            return config
    raise InstallError(
        f"no alembic.ini in {directory}: name the project's directory with --dir, "
        "start a project with `alembic init` or `flask db init`, or create the tables without Alembic: sqlqueue migrate"
    )


def _write(given: Queue | Tables, config: Config, head: str | None, *, repairs: bool) -> Revision:
    tables = _tables(given)
    script = ScriptDirectory.from_config(config)
    env = Path(script.dir, "env.py")
    # The env.py of Flask-Migrate asks Flask for the database. Flask-Alembic has no env.py.
    program = "alembic" if env.is_file() and "current_app" not in env.read_text(encoding="utf-8") else "flask db"

    versions = {Path(revision.path): _version_in(Path(revision.path), tables) for revision in script.walk_revisions()}
    after = max((version for version in versions.values() if version is not None), default=None)
    if after is not None and after >= migrations.VERSION and not repairs:
        return Revision(next(path for path, version in versions.items() if version == after), program, is_new=False)
    heads = script.get_heads()
    repair_call = f"install.repair(op{_name_arguments(tables)})"
    if repairs:
        for last in script.get_revisions("heads"):
            code = Path(last.path).read_bytes().replace(b'"', b"'")  # a formatter may have changed the quotes
            if repair_call.encode() in code:
                return Revision(Path(last.path), program, is_new=False)
    if not head and len(heads) > 1:
        raise InstallError(f"the project has {len(heads)} heads: {', '.join(heads)}; choose one with --head")

    arguments = revision_arguments(tables, after)
    template = Path(script.dir, "script.py.mako").read_text(encoding="utf-8")
    databases = _databases_to_fill(given, config, arguments) if "_upgrades" in template else []
    calls: dict[str, Any] = {}
    for database in ("", *(f"{name}_" for name in databases)):
        calls[f"{database}upgrades"] = repair_call if repairs else f"migrations.upgrade({arguments})"
        calls[f"{database}downgrades"] = "pass" if repairs else f"migrations.downgrade({arguments})"
    # Alembic overwrites a file that has the name of the new one, as happens if the template has only a date.
    is_unique = "%(rev)s" in script.file_template
    script.file_template += "" if is_unique else "_%(rev)s"
    written = script.generate_revision(
        rev_id(),
        f"{tables.jobs.fullname.removesuffix('jobs')}tables {'repair' if repairs else f'version {migrations.VERSION}'}",
        head=head or "head",
        config=config,  # Alembic's template for several databases needs it
        imports=f"from sqlqueue import {'install' if repairs else 'migrations'}",
        **calls,
    )
    assert isinstance(written, Script)
    return Revision(Path(written.path) if is_unique else _without_suffix(Path(written.path)), program, is_new=True)


def _without_suffix(path: Path) -> Path:
    """
    Rename a revision to what the project's template says, if that name is free.
    """
    wanted = path.with_stem(path.stem.rpartition("_")[0])
    if wanted.with_suffix(".pyc").exists():  # a compiled revision, which it would hide
        return path
    try:
        wanted.hardlink_to(path)  # unlike a rename it never replaces a file
    except OSError:
        return path
    path.unlink()
    Path(cache_from_source(str(path))).unlink(missing_ok=True)  # with `sourceless` it would count as another revision
    return wanted


def revision_arguments(tables: Tables, after: int | None) -> str:
    """
    What a revision passes to `migrations.upgrade`, if earlier ones have brought the tables to the version `after`.
    """
    arguments = f"op, version={migrations.VERSION}"
    if after is not None:
        arguments += f", after={after}" if after else ", unversioned=True"
    return arguments + _name_arguments(tables)


def _name_arguments(tables: Tables) -> str:
    prefix, schema = _names(tables)
    arguments = f", prefix={prefix!r}" if prefix != "sqlqueue_" else ""
    return arguments + (f", schema={schema!r}" if schema is not None else "")


def _version_in(path: Path, tables: Tables) -> int | None:
    """
    Return the version to which a revision brings the tables, or None if it does something else.
    """
    if path.suffix != ".py":  # a project may keep compiled revisions only
        return None
    for node in ast.walk(ast.parse(path.read_bytes())):
        match node:
            case ast.Call(func=ast.Attribute(attr="upgrade"), keywords=[ast.keyword(arg="version"), *_] as keywords):
                given = {keyword.arg: getattr(keyword.value, "value", None) for keyword in keywords}
                if (given.get("prefix", "sqlqueue_"), given.get("schema")) == _names(tables):
                    return int(given["version"] or 0)
            # Release 0.1 or autogenerate has written the others.
            case ast.Call() if _is_operation(node, "create_table", tables.jobs):
                return _version_created_by(node)
            case ast.Call() if _is_operation(node, "add_column", tables.jobs) and _mentions(node, "checkpoint"):
                return 2
            case ast.With(items=[item]) if _is_operation(item.context_expr, "batch_alter_table", tables.jobs):
                if _mentions(node, "checkpoint"):
                    return 2
    return None


def _version_created_by(create_table: ast.Call) -> int:
    if _mentions(create_table, "fair_by"):
        return 0
    return 2 if _mentions(create_table, "checkpoint") else 1


def _is_operation(node: ast.AST, operation: str, table: sa.Table) -> bool:
    match node:
        case ast.Call(func=ast.Attribute(attr=called), args=[ast.Constant(value=table.name), *_]) if (
            called == operation
        ):
            schema = next((keyword.value for keyword in node.keywords if keyword.arg == "schema"), ast.Constant(None))
            return not isinstance(schema, ast.Constant) or schema.value == table.schema  # a computed one may be ours
    return False


def _mentions(node: ast.AST, column: str) -> bool:
    return any(isinstance(part, ast.Constant) and part.value == column for part in ast.walk(node))
