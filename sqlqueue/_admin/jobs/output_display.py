"""
How commands and pages show a job's output.
"""

import json
from dataclasses import replace

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue._model.arguments.serialization import HIDDEN
from sqlqueue._model.runs.output import LOG, RESTART, Output

__all__ = ["HIDDEN_ITEM", "TEXT", "describe_item", "hidden", "sensitivities"]

# Kinds of display, beside those of logs and restarts.
TEXT = "text"
JSON_LINE = "json"
HIDDEN_ITEM = "secret"


def describe_item(item: Output) -> tuple[str, str]:
    """
    How an item is displayed, and its text. Items of the kind `TEXT` run on, and each other one is a line.
    """
    value = item.value
    if item.kind == RESTART:
        return RESTART, f"started over after {value}" if value else "started over"
    if value == HIDDEN:
        return HIDDEN_ITEM, HIDDEN
    if item.kind == LOG:
        return LOG, f"{value['level']} {value['logger']}: {value['message']}"
    return (TEXT, value) if isinstance(value, str) else (JSON_LINE, json.dumps(value, ensure_ascii=False))


def hidden(item: Output) -> Output:
    return item if item.kind == RESTART else replace(item, value=HIDDEN)


def sensitivities(connection: sa.Connection, tables: Tables, job_id: int) -> set[bool]:
    """
    Whether the runs that wrote a job's output were sensitive. Empty if it has none.
    """
    output = tables.output.c
    return set(connection.scalars(sa.select(output.is_sensitive).where(output.job_id == job_id).distinct()))
