"""
Alembic projects, and the schema that a database really has.
"""

from __future__ import annotations

import configparser
import io
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from alembic import command
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.runtime.migration import MigrationContext
from alembic.script import Script, ScriptDirectory

from tests.support.internals import Tables, build_tables

ENV = """
import sqlalchemy as sa
from alembic import context

options = {"compare_type": True, "compare_server_default": True, **context.config.attributes["options"]}
url = context.config.attributes["url"]
if context.is_offline_mode():
    context.configure(url=url, literal_binds=True, **options)
    with context.begin_transaction():
        context.run_migrations()
else:
    with sa.create_engine(url, poolclass=sa.NullPool).connect() as connection:
        context.configure(connection=connection, **options)
        with context.begin_transaction():
            context.run_migrations()
"""
USERS = sa.MetaData()
ORDERS = sa.Table("orders", USERS, sa.Column("id", sa.Integer, primary_key=True), sa.Column("total", sa.Integer, nullable=False))


def tables_of(prefix: str = "sqlqueue_", schema: str | None = None) -> Tables:
    return build_tables(sa.MetaData(), prefix=prefix, schema=schema)


class Project:
    """A user's Alembic project, whose own metadata stands first among its targets."""

    def __init__(self, directory: Path, *, template: str = "generic") -> None:
        self.directory = directory
        self.ini = directory / "alembic.ini"
        self.scripts = directory / "migrations"
        self.versions = self.scripts / "versions"
        directory.mkdir(exist_ok=True)
        command.init(self.config(), str(self.scripts), template=template)
        (self.scripts / "env.py").write_text(ENV)

    def config(self, url: str = "sqlite://", *metadata: sa.MetaData, **options: Any) -> Config:
        config = Config(str(self.ini), stdout=io.StringIO(), output_buffer=io.StringIO())
        config.attributes.update(url=url, options={"target_metadata": [USERS, *metadata], **options})
        return config

    def add_orders(self) -> str:
        """The project's first revision of its own."""
        revision = self.add("orders")
        path = next(self.versions.glob(f"{revision}_*.py"))
        upgrade = "op.create_table('orders', sa.Column('id', sa.Integer, primary_key=True), sa.Column('total', sa.Integer, nullable=False))"
        path.write_text(path.read_text().replace("pass", upgrade, 1).replace("pass", "op.drop_table('orders')", 1))
        return revision

    def add(self, message: str, **options: Any) -> str:
        script = command.revision(self.config(), message, **options)
        assert script is not None
        assert not isinstance(script, list)
        return script.revision

    def set_option(self, name: str, value: str | None) -> None:
        parser = configparser.RawConfigParser()
        parser.read(self.ini)
        if value is None:
            parser.remove_option("alembic", name)
        else:
            parser.set("alembic", name, value)
        with self.ini.open("w") as file:
            parser.write(file)

    def edit_template(self, old: str, new: str) -> None:
        template = self.scripts / "script.py.mako"
        assert old in template.read_text()
        template.write_text(template.read_text().replace(old, new))

    def files(self) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in self.versions.glob("*.py")}

    def parents(self) -> dict[str, object]:
        return {script.revision: script.down_revision for script in ScriptDirectory.from_config(self.config()).walk_revisions()}


def connect(url: str) -> sa.Engine:
    return sa.create_engine(url, poolclass=sa.NullPool)


def table_names(url: str, schema: str | None = None) -> set[str]:
    return set(sa.inspect(connect(url)).get_table_names(schema=schema))


def describe(url: str) -> list[str]:
    """What the database itself says about its tables, Alembic's own aside."""
    with connect(url).connect() as connection:
        match connection.dialect.name:
            case "sqlite":
                query = "SELECT sql FROM sqlite_master WHERE sql IS NOT NULL AND tbl_name <> 'alembic_version'"
                rows = [str(sql) for sql in connection.scalars(sa.text(query))]
            case "postgresql":
                rows = [
                    str(tuple(row))
                    for query in (
                        "SELECT table_name, ordinal_position, column_name, data_type, character_maximum_length, is_nullable, column_default"
                        " FROM information_schema.columns WHERE table_schema = 'public' AND table_name <> 'alembic_version'",
                        "SELECT tablename, indexdef FROM pg_indexes WHERE schemaname = 'public' AND tablename <> 'alembic_version'",
                        "SELECT relname, reloptions FROM pg_class WHERE reloptions IS NOT NULL AND relkind = 'r'",
                    )
                    for row in connection.execute(sa.text(query))
                ]
            case _:
                names = sa.inspect(connection).get_table_names()
                rows = [
                    f"{name}: {line.removesuffix(',')}"  # indexes come in the order in which they were made
                    for name in names
                    if name != "alembic_version"
                    for line in connection.execute(sa.text(f"SHOW CREATE TABLE `{name}`")).one()[1].splitlines()
                ]
    return sorted(" ".join(row.split()).replace(" )", ")").replace(" ,", ",") for row in rows)


def run_script(url: str, script: str) -> None:
    with connect(url).execution_options(isolation_level="AUTOCOMMIT").begin() as connection:
        for statement in script.split(";\n"):
            if statement.strip():
                connection.exec_driver_sql(statement)


def difference(url: str, tables: Tables) -> list[Any]:
    with connect(url).connect() as connection:
        options: dict[str, Any] = {"compare_type": True, "compare_server_default": True, "include_schemas": tables.jobs.schema is not None}
        # Within its own schema only: SQLAlchemy would also compare the database's other schemas.
        options["include_name"] = lambda name, kind, _: kind != "schema" or name == tables.jobs.schema
        context = MigrationContext.configure(connection, opts=options)
        return list(compare_metadata(context, tables.metadata))


def autogenerate(project: Project, config: Config) -> str:
    """What `alembic revision --autogenerate` writes."""
    script = command.revision(config, "changes", autogenerate=True)
    assert isinstance(script, Script)
    return Path(script.path).read_text()
