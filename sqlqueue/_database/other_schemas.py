"""
Finds the queue's tables under another schema name, as when Alembic's env.py has set a `search_path`.
"""

import sqlalchemy as sa

from .dialects.urls import database_of
from .schema import Tables

__all__ = ["explain_other_schema", "schema_synonyms"]

MAX_SCHEMAS = 5


def explain_other_schema(connection: sa.Connection, tables: Tables) -> tuple[str, str] | None:
    """
    If the queue's tables are missing but exist in another schema, return that problem and its fix.
    """
    own = connection.schema_for_object(tables.jobs)
    if _has_tables(connection, tables, own):
        return None
    schemas = database_of(connection.dialect).other_schemas(connection, tables)
    if not schemas:
        return None
    place = "on the search_path" if own is None else f"in the schema {own}"
    names = ", ".join(schemas[:MAX_SCHEMAS]) + (", …" if len(schemas) > MAX_SCHEMAS else "")
    return (
        f"there are no tables {place}, but there are some in the schema {names}",
        f"if those are this queue's, give it Queue(schema={schemas[0]!r}), which needs no further revision",
    )


def schema_synonyms(connection: sa.Connection, tables: Tables) -> set[str | None] | None:
    """
    The other values of `schema=` with which an Alembic revision may have created the queue's tables.

    None if the database cannot tell, because neither the queue's schema nor the default one has tables.
    """
    own = connection.schema_for_object(tables.jobs)
    default = connection.dialect.default_schema_name
    if own not in (None, default) and _has_tables(connection, tables, default):
        return set()  # the tables of another queue
    if not _has_tables(connection, tables, own):
        return None
    return {default} if own is None else {None}


def _has_tables(connection: sa.Connection, tables: Tables, schema: str | None) -> bool:
    return sa.inspect(connection).has_table(tables.jobs.name, schema=schema)
