"""
Writes a push as SQL text, for a trigger or a program in another language.

Such statements are stored in users' databases and programs, so every later release has to run the rows that they write.
"""

from collections.abc import Iterable
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import OFFLINE_URLS, after, database_of, microseconds, now
from sqlqueue._database.schema import Tables
from sqlqueue._model.arguments.serialization import to_json
from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._model.jobs.options import PushOptions
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.jobs.stored_keys import stored_order
from sqlqueue.errors import OptionError

__all__ = ["check_plain", "render_push"]


def check_plain(name: str, arguments: Iterable[str], given: PushOptions, registry: Registry) -> None:
    """
    Refuse a job if a single INSERT could not keep the promise of one of its options.

    Raises:
        OptionError: with the option's name.
    """
    options = registry.push_options(name, given)
    may_be_secret = registry.is_sensitive(name) or not registry.knows(name)
    has_secret = may_be_secret or not all(map(registry.may_show(name), arguments))
    obstacles = {
        "unique, whose key has to be locked in another table": options.unique,
        "fair_by, whose stored form may change": options.fair_by,
        "encryption_keys, as its arguments would be plain text": has_secret and bool(registry.keyring),
        "a relay, whose messages each need a new id": name in registry.senders,
    }
    for obstacle, applies in obstacles.items():
        if applies:
            raise OptionError(
                f"{name} cannot be pushed in plain SQL, because of {obstacle}: "
                "push a plain job instead, whose handler pushes this one"
            )


def render_push(job: BoundJob, tables: Tables, dialect_name: str) -> str:
    """
    The INSERT of a job, and the statement that wakes workers if the database has one. It needs no connection.
    """
    dialect = sa.make_url(OFFLINE_URLS[dialect_name]).get_dialect()()
    columns = _columns(job)
    table = dialect.identifier_preparer.format_table(tables.jobs)
    values = ",\n".join(f"    {_as_sql(value, dialect, tables)}" for value in columns.values())
    lines = [f"INSERT INTO {table} ({', '.join(columns)}) VALUES (", values, ");"]
    if (wakeup := database_of(dialect).wakeup_sql(tables, str(job.options.queue))) is not None:
        lines += ["-- Optional: wake an idle worker at the commit.", f"{wakeup};"]
    return "\n".join(lines)


def _columns(job: BoundJob) -> dict[str, Any]:
    options = job.options
    due = options.available_at or (after(microseconds(options.delay)) if options.delay else now())
    deadline = options.deadline
    headers = options.stored_headers
    columns = {
        "queue": options.queue,
        "name": job.name,
        "payload": job.payload,
        "priority": options.priority,
        "attempts": 0,
        "max_attempts": options.max_attempts,
        "due_at": due,
        "available_at": due,
        "created_at": now(),
        "ordered_by": stored_order(options.ordered_by),
        "deadline": after(microseconds(deadline)) if isinstance(deadline, float) else deadline,
        "headers": to_json(headers) if headers else None,
    }
    return {name: value for name, value in columns.items() if value is not None}


def _as_sql(value: Any, dialect: sa.Dialect, tables: Tables) -> str:
    if isinstance(value, int):
        return f"{value:d}"
    if isinstance(value, datetime):
        convert = tables.jobs.c.due_at.type.dialect_impl(dialect).bind_processor(dialect)
        value = str(value if convert is None else convert(value))
    if isinstance(value, str):
        return database_of(dialect).text_literal(value)
    return str(value.compile(dialect=dialect, compile_kwargs={"literal_binds": True}))
