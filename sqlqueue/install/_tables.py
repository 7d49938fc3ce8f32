"""
Which tables a script or a revision is written for.
"""

import sqlalchemy as sa

from sqlqueue._database import schema_of
from sqlqueue._database.schema import Tables, build_tables
from sqlqueue._queue import Queue, parts_of

from ._errors import InstallError


def tables_of(given: Queue | Tables) -> Tables:
    """
    A queue's tables with its engine's `schema_translate_map` applied, because scripts and revisions run without it.
    """
    if not isinstance(given, Queue):
        return given
    if given.shards:
        first, *others = (tables_of(given.shard(name)) for name in given.shards)
        if any(names_of(other) != names_of(first) for other in others):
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


def names_of(tables: Tables) -> tuple[str, str | None]:
    """
    Return the prefix and the schema that the queue was given.
    """
    return tables.prefix, tables.jobs.schema
