"""
Runs the programs of this folder on each release, and writes what they store to `frozen/`: `python -m tests.compatibility.freeze`.

It writes only the files that are missing, and needs the git history and the servers of the tests. Never edit those files.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

import sqlalchemy as sa

from tests.compatibility.dumps import FOLDER, Dump, execute
from tests.support.installing import Project, connect, describe
from tests.support.releases import PROGRAMS, RELEASES, build, releases_since
from tests.support.servers import NAMES, Servers, find_program

OF_EACH_RELEASE = {
    "shop": ("0.1", NAMES),
    "crash": ("0.2", NAMES),
    "values": ("0.3", NAMES),
    "flows": ("0.5", NAMES),
    "waiters": ("0.6", NAMES),
    "replays": ("0.6", ["sqlite"]),
}
"""The first release that runs each program's `fill`, and the databases."""
LEFTOVERS = {
    "prefix": ([("0.1", "fill_with_prefix")], NAMES),
    "retried-member": ([("0.2", "retry_a_member")], ["sqlite"]),
    "fair-keys": ([("0.4", "push_fair_keys"), ("0.3", "drop_fair_keys")], ["sqlite"]),
    "steps": ([("0.5", "suspend"), ("0.4", "run_without_steps")], ["sqlite"]),
    "kept-task": ([("0.5", "keep_a_task")], ["sqlite"]),
    "waiting-lists": ([("0.6", "park"), ("0.5", "run_without_waiting_lists")], NAMES),
}
"""What only certain releases have left: the functions of `leftovers.py` that they call in turn, and the databases."""

HIDE_HOST = "import socket; socket.gethostname = lambda: 'host'"


@cache
def built(name, folder):
    (folder / name).mkdir()
    return build(name, folder / name)


def recipes():
    """Each dump, with its module and the calls that make it."""
    for program, (first, databases) in OF_EACH_RELEASE.items():
        for release in releases_since(first):
            yield from ((Dump(release, program, database), program, [(release, "fill")]) for database in databases)
    for name, (calls, databases) in LEFTOVERS.items():
        yield from ((Dump(calls[-1][0], name, database), "leftovers", calls) for database in databases)


@contextmanager
def empty_database(server):
    with tempfile.TemporaryDirectory() as folder:
        database = server.database(Path(folder)) if server.url is None else server.create_database()
        yield database.url
        if server.url is not None:
            server.drop_database(database)


def freeze(dump, module, calls, server, folder):
    releases = [built(name, folder) for name, _ in calls]
    with empty_database(server) as url, empty_database(server) as copy:
        if dump.program != "prefix":  # that one creates its own tables
            releases[0].sqlqueue(*(("install", "--apply") if releases[0].name == "0.1" else ("migrate",)), url=url)
        tables = definitions(url)
        for release, (_, function) in zip(releases, calls, strict=True):
            result = release.call(module, function, url, prelude=HIDE_HOST)
        made, everything = datetime.now(UTC), definitions(url)
        if dump.program == "prefix":
            tables = everything
        content = script([statement for statement in everything if statement not in tables] + rows(url))
        execute(copy, script(tables) + content)
        assert (describe(copy), rows(copy)) == (describe(url), rows(url)), f"{dump} does not restore its database"
    for place in (*(release.packages for release in releases), PROGRAMS, sys.prefix, sys.base_prefix):  # in tracebacks
        content = content.replace(str(place), "/app")
    header = {"time": made.isoformat(timespec="seconds"), "tables": store_tables(dump, script(tables)), "result": result}
    authors = ", then ".join(f"{module}.{function} on {name} ({RELEASES[name]})" for name, function in calls)
    comments = [f"{authors}, {server.name} {server.version}", *(f"{name}: {json.dumps(value)}" for name, value in header.items())]
    write(dump.path, "".join(f"-- {comment}\n" for comment in comments) + content)


def store_tables(dump, text):
    """Returns the name of the file. Dumps with the same tables share one."""
    same = [path for path in sorted(FOLDER.glob(f"*/*tables.{dump.database}.sql")) if path.read_text("utf-8") == text]
    path = same[0] if same else dump.path.with_name(f"{'' if dump.program == 'shop' else f'{dump.program}-'}tables.{dump.database}.sql")
    write(path, text)
    return path.relative_to(FOLDER).as_posix()


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, "utf-8")


def script(statements):
    assert not any(";\n" in statement for statement in statements), "a dump is split at each semicolon that ends a line"
    return "".join(f"{statement};\n" for statement in statements)


def definitions(url):
    """The DDL that the database itself prints."""
    with connect(url).connect() as connection:
        if connection.dialect.name == "postgresql":
            program = shutil.which("pg_dump", path=(find_program("postgresql") or Path()).parent) or "pg_dump"
            address = connection.engine.url.set(drivername="postgresql").render_as_string(hide_password=False)
            printed = subprocess.check_output([program, "--schema-only", "--no-owner", address], text=True)
            found = re.findall(r"^((?:CREATE|ALTER) .*?);$", printed, re.MULTILINE | re.DOTALL)
        elif connection.dialect.name == "sqlite":
            found = connection.scalars(sa.text("SELECT sql FROM sqlite_master WHERE sql IS NOT NULL AND name <> 'sqlite_sequence'")).all()
        else:
            # MySQL prints the collation that a column inherits, which would be the column's own when it is restored.
            unwanted = r" AUTO_INCREMENT=\d+|(?<! CHARACTER SET utf8mb4) COLLATE utf8mb4_bin"
            found = [re.sub(unwanted, "", text) for text in show_create_tables(connection).values()]
    return [re.sub(r"\s*\n\s*", " ", statement) for statement in found]


def show_create_tables(connection):
    return {name: connection.exec_driver_sql(f"SHOW CREATE TABLE {name}").one()[1] for name in sa.inspect(connection).get_table_names()}


def rows(url):
    """The statements that restore all rows and id counters."""
    with connect(url).connect() as connection:
        inspector = sa.inspect(connection)
        if connection.dialect.name == "postgresql":
            schemas = [schema for schema in inspector.get_schema_names() if schema != "information_schema"]
            tables = [f"{schema}.{name}" for schema in schemas for name in sorted(inspector.get_table_names(schema))]
        else:
            tables = inspector.get_table_names()
        return [*filter(None, (insert(connection, table.removeprefix("public.")) for table in tables)), *counters(connection)]


def insert(connection, table):
    found = connection.exec_driver_sql(f"SELECT * FROM {table} ORDER BY 1, 2").mappings().all()
    if not found:
        return None
    names = [name for name in found[0] if any(row[name] is not None for row in found)]
    values = ",\n".join(f"({','.join(literal(row[name], connection.dialect) for name in names)})" for row in found)
    return f"INSERT INTO {table} ({','.join(map(connection.dialect.identifier_preparer.quote, names))}) VALUES\n{values}"


def literal(value, dialect):
    match value:
        case None:
            return "NULL"
        case datetime():
            return f"'{value.astimezone(UTC) if value.tzinfo else value}'"
        case str():
            return "'" + (value.replace("\\", "\\\\") if dialect.name == "mysql" else value).replace("'", "''") + "'"
        case _:
            return str(value)


def counters(connection):
    if connection.dialect.name == "postgresql":
        query = "SELECT schemaname || '.' || sequencename, last_value FROM pg_sequences WHERE last_value IS NOT NULL ORDER BY 1"
        return [f"SELECT setval('{name}', {value})" for name, value in connection.exec_driver_sql(query)]
    if connection.dialect.name == "sqlite":
        return ["DELETE FROM sqlite_sequence", *filter(None, [insert(connection, "sqlite_sequence")])]
    found = {name: re.search(r"AUTO_INCREMENT=\d+", text) for name, text in show_create_tables(connection).items()}
    return [f"ALTER TABLE {name} {counter[0]}" for name, counter in found.items() if counter]


def freeze_revision(release, path):
    """The Alembic revision that the release's `sqlqueue install` writes."""
    with tempfile.TemporaryDirectory() as folder:
        project = Project(Path(folder))
        release.sqlqueue("install", cwd=project.directory)
        [revision] = project.files().values()
    write(path, revision.decode())


def freeze_steps(release):
    """The SQL of the release's migrations. Releases with the same version of the tables share it."""
    version, text = release.call("migration_steps", "newest", "")
    path = FOLDER / f"steps/{version}.sql"
    assert not path.exists() or path.read_text("utf-8") == text, f"{release.name} has changed the migration to version {version}"
    write(path, text)


def main():
    with tempfile.TemporaryDirectory() as name, closing(Servers(os.environ, cheap_logins=True)) as servers:
        folder = Path(name)
        for release in RELEASES:
            if not (path := FOLDER / release / "revision.py.txt").exists():
                if release != "0.1":  # it had no migrations
                    freeze_steps(built(release, folder))
                freeze_revision(built(release, folder), path)
        for dump, module, calls in recipes():
            if not dump.path.exists():
                print(dump.path.relative_to(FOLDER), flush=True)
                freeze(dump, module, calls, servers.get(dump.database), folder)


if __name__ == "__main__":
    main()
