"""
Reads what the revisions of a project have done to the queue's tables.
"""

import ast
import re
from collections.abc import Collection
from itertools import islice
from pathlib import Path

import sqlalchemy as sa
from alembic.script import ScriptDirectory

from sqlqueue._database.schema import Tables, build_tables

from ._tables import names_of

# A random id of Alembic has twelve characters, and all of them may happen to be digits.
NUMBERED_ID = re.compile(r"(?!\d{12}$)(?P<number>\d+)(?P<title>_.+)?")


def find_versions(scripts: ScriptDirectory, tables: Tables, synonyms: Collection[str | None] = ()) -> dict[int, Path]:
    """
    The revisions that create or upgrade the tables, by the version that they bring them to.

    Args:
        synonyms: other values of `schema=` that mean the same tables.
    """
    paths = [Path(revision.path) for revision in scripts.walk_revisions()]
    prefix, _ = names_of(tables)
    spellings = [*(build_tables(metadata=None, prefix=prefix, schema=schema) for schema in synonyms), tables]
    versions = ((_version_in(path, spelling), path) for spelling in spellings for path in paths)
    return {version: path for version, path in versions if version is not None}


def has_other_schema(scripts: ScriptDirectory, tables: Tables) -> bool:
    """
    Whether a revision upgrades sqlqueue's tables with a `schema=` other than this queue's.
    """
    for revision in scripts.walk_revisions():
        for node in _nodes(Path(revision.path)):
            given = _upgrade_arguments(node)
            if "version" in given and given.get("schema") != tables.jobs.schema:
                return True
    return False


def has_call(path: Path, call: str) -> bool:
    """
    Whether a revision contains this call, however it is formatted.
    """
    return any(isinstance(node, ast.Call) and ast.unparse(node) == call for node in _nodes(path))


def next_numbered_id(scripts: ScriptDirectory) -> str | None:
    """
    The next revision id if the latest ones are like `0042` or `0042_add_orders`, else None.
    """
    latest = islice(scripts.walk_revisions(), 5)  # a project may have begun with random ids
    matches = [NUMBERED_ID.fullmatch(revision.revision) for revision in latest]
    if not matches or not all(matches):
        return None
    last = max(filter(None, matches), key=lambda match: int(match["number"]))
    number = str(int(last["number"]) + 1).zfill(len(last["number"]))
    return f"{number}_sqlqueue" if last["title"] else number


def _nodes(path: Path) -> list[ast.AST]:
    if path.suffix != ".py":  # a project may keep compiled revisions only
        return []
    return list(ast.walk(ast.parse(path.read_bytes())))


def _version_in(path: Path, tables: Tables) -> int | None:
    """
    Return the version to which a revision brings the tables, or None if it does something else.
    """
    for node in _nodes(path):
        match node:
            case ast.Call(func=ast.Attribute(attr="upgrade")):
                given = _upgrade_arguments(node)
                version = given.get("version")
                names = (given.get("prefix", "sqlqueue_"), given.get("schema"))
                if isinstance(version, int) and names == names_of(tables):
                    return version
            # Release 0.1 or autogenerate has written the others.
            case ast.Call() if _is_operation(node, "create_table", tables.jobs):
                return _version_created_by(node)
            case ast.Call() if _is_operation(node, "add_column", tables.jobs) and _mentions(node, "checkpoint"):
                return 2
            case ast.With(items=[item]) if _is_operation(item.context_expr, "batch_alter_table", tables.jobs):
                if _mentions(node, "checkpoint"):
                    return 2
    return None


def _upgrade_arguments(node: ast.AST) -> dict[str | None, object]:
    """
    The keyword arguments if the node is a call of `upgrade`, and otherwise none.
    """
    match node:
        case ast.Call(func=ast.Attribute(attr="upgrade"), keywords=keywords):
            return {keyword.arg: getattr(keyword.value, "value", None) for keyword in keywords}
    return {}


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
