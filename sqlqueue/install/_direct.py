"""
Creates, upgrades and repairs the tables in a database, or renders the SQL that does.
"""

import io
from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from alembic import operations
from alembic.migration import MigrationContext

from sqlqueue import migrations
from sqlqueue._database import OFFLINE_URLS, schema_of
from sqlqueue._database.defects import Defect, find_defects
from sqlqueue._database.schema import Tables, build_tables
from sqlqueue._database.table_repair import repair_tables
from sqlqueue._database.versions import table_version
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import OptionError, UnusableDatabase
from sqlqueue.migrations._api_roles import REPORT, log_report
from sqlqueue.migrations._exclusive import exclusive_transaction

from ._errors import InstallError
from ._tables import names_of, tables_of


def migrate(engine: sa.Engine, tables: Queue | Tables) -> int:
    """
    Bring the tables of a queue to the newest version. Returns the version that they had before, 0 if they are new or
    had none.

    It also repairs missing columns, and missing or invalid indexes, and revokes the privileges of an HTTP API's roles.
    If another process is migrating the tables, it waits for that one.

    Raises:
        InstallError: another table has the name of one of them, or this user cannot revoke those privileges.
    """
    return apply_steps(engine, parts_of(tables).database.tables if isinstance(tables, Queue) else tables)[0]


def apply_steps(
    engine: sa.Engine, tables: Tables, report: Callable[[str], None] = log_report
) -> tuple[int, bool, list[Defect]]:
    """
    Migrate and repair the tables. Returns their previous version, whether they are new, and the repaired defects.

    Args:
        report: gets the lines that say which privileges were revoked.
    """
    prefix = tables.prefix
    schema = schema_of(engine, tables.jobs)
    with exclusive_transaction(engine, prefix, schema) as connection:
        options = {"target_metadata": tables.metadata, REPORT: report}
        op = operations.Operations(MigrationContext.configure(connection, opts=options))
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


def repair(op: Any, *, prefix: str = "sqlqueue_", schema: str | None = None) -> None:
    """
    In a revision: add the columns and build the indexes that the tables lack.

    Does nothing with `--sql`, which does not ask the database.
    """
    if not op.get_context().as_sql:
        _repair(op, build_tables(metadata=None, prefix=prefix, schema=schema))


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
    Render the SQL that repairs `defects` and migrates the tables, without a connection.
    """
    if dialect not in OFFLINE_URLS:
        raise OptionError(f"dialect must be one of {', '.join(OFFLINE_URLS)}, got {dialect!r}")
    tables = tables_of(given)
    script = io.StringIO()
    prefix, schema = names_of(tables)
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
