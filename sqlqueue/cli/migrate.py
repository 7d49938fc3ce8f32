"""
The commands that create and upgrade the tables: `install` with Alembic, `migrate` without.

Both import Alembic when they run, so that workers do not load it.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import click

from .. import migrations
from .._database import DATABASE_ERRORS, OFFLINE_URLS, missing_file
from .._database.defects import Defect, find_defects
from .._database.versions import table_version
from .._deprecated import install_flags
from .._queue import Queue, parts_of
from ..errors import SqlQueueError
from ..migrations._citus import render_triggers, unprotected_tables
from ._types import choice
from .app import WrongUsage, find_queue, open_queue, takes_database
from .output import printable

__all__ = ["install", "migrate"]


@click.command()
@click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path),
    help="The directory of alembic.ini.  [default: the current one]",
)
@click.option("--head", metavar="REVISION", help="The parent revision, if the project has several heads.")
@takes_database
@install_flags
def install(directory: Path | None, head: str | None) -> None:
    """
    Add the tables to your Alembic project.

    Writes a revision that creates, upgrades or repairs the tables. Apply it like your own revisions.
    """
    from ..install import write_repair, write_revision

    queue = find_queue()
    revision = write_revision(queue, directory or Path(), head=head)
    if not revision.is_new and (defects := _defects_if_reachable(queue)):
        click.echo(printable("; ".join(dict.fromkeys(map(str, defects)))))
        revision = write_repair(queue, directory or Path(), head=head)
        if not revision.is_new:
            click.echo("if the revision that repairs this is applied already, run: sqlqueue migrate")
    outcome = "written" if revision.is_new else "the project has this revision already"
    click.echo(f"{outcome}: {printable(str(revision.path))}")
    if revision.program == "flask db":
        command = "flask db upgrade" + (" heads" if head else "")
    else:
        place = "" if directory is None else f"cd {printable(str(directory))} && "
        command = f"{place}alembic upgrade {'heads' if head else 'head'}"
    click.echo(f"to apply it{' on each shard' if queue.shards else ''}, run: {command}")


def _defects_if_reachable(queue: Queue) -> list[Defect]:
    """
    Find defects in the tables. Unreachable databases are skipped, because `install` must work without one.
    """
    defects: list[Defect] = []
    for database in (parts_of(shard).database for shard in parts_of(queue).shards.values() or [queue]):
        if database.source is not None and missing_file(database.source) is None:
            with suppress(*DATABASE_ERRORS, SqlQueueError, ImportError), database.engine.connect() as connection:
                defects += find_defects(connection, database.tables, table_version(connection, database.tables))
    return defects


@click.command()
@click.option("--sql", is_flag=True, help="Print the SQL instead of executing it.")
@click.option(
    "--dialect", type=choice(OFFLINE_URLS), help="With --sql: print the SQL that creates the tables in this dialect."
)
@takes_database
def migrate(sql: bool, dialect: str | None) -> None:
    """
    Create, upgrade or repair the tables without Alembic.
    """
    run_migration(sql=sql, dialect=dialect)


def run_migration(*, sql: bool, dialect: str | None) -> None:
    from ..install import apply_steps, render_script, render_sql

    if dialect is not None:
        if not sql:
            raise WrongUsage("--dialect needs --sql")
        click.echo(render_sql(find_queue(), dialect), nl=False)
        return
    queue = open_queue(may_create=True)
    engine = parts_of(queue).database.engine
    tables = parts_of(queue).database.tables
    if sql:
        with engine.connect() as connection:
            found = table_version(connection, tables)
            defects = find_defects(connection, tables, found)
            triggers = render_triggers(connection, tables.prefix, connection.schema_for_object(tables.jobs))
        script = render_script(queue, engine.dialect.name, after=found or 0, unversioned=found == 0, defects=defects)
        click.echo(script + triggers, nl=False)
        return
    with engine.connect() as connection:
        lacks_triggers = unprotected_tables(connection, tables.prefix, connection.schema_for_object(tables.jobs))
    before, is_new, repaired = apply_steps(engine, tables)
    for defect in repaired:
        click.echo(f"repaired: {defect}")
    if before >= migrations.VERSION and lacks_triggers:
        click.echo("added the triggers for two-phase commits on Citus")
    elif before >= migrations.VERSION:
        click.echo(f"{'' if repaired else 'nothing to do: '}the tables have version {before}")
    else:
        click.echo(f"{'created' if is_new else 'upgraded'} the tables: version {migrations.VERSION}")
