"""
Scripts that change PostgreSQL's tables while they are in use, and that may fail at any statement.

psql goes on after an error, and concurrent builds cannot share a transaction. So whatever cannot be undone first checks
that the statements before it have worked, and the script can be run again. `\\set ON_ERROR_STOP` would be a syntax
error in every other client.
"""

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from ._locking import POSTGRESQL_WAIT
from ._resumable import Resumable


def operations_for(
    op: Any,
    prefix: str,
    schema: str | None,
    assumed: Sequence[str] = (),
    *,
    start: int,
    end: int,
    is_unused: bool = False,
) -> Resumable:
    """
    Wrap Alembic's `op` so that a migration from version `start` to `end` can be rerun after an interruption.
    """
    context = op.get_context()
    if context.as_sql and context.dialect.name == "postgresql" and not is_unused:
        return Script(op, prefix, schema, start, end)
    return Resumable(op, schema, assumed, is_unused=is_unused)


class Script(Resumable):
    """
    Stands in for `alembic.op` in a PostgreSQL script, and collects SQL conditions that verify each statement's effect.
    """

    def __init__(self, op: Any, prefix: str, schema: str | None, start: int, end: int) -> None:
        super().__init__(op, schema)
        self.quote = op.get_context().dialect.identifier_preparer.quote
        self._controls = self.qualified(f"{prefix}controls")
        self._end = end
        self._begin_at(start)

    def _begin_at(self, version: int) -> None:
        low, high = sorted((version, self._end))
        other = (
            f"SELECT FROM {self._controls} "
            f"WHERE name = 'schema_version' AND CAST(value AS integer) NOT BETWEEN {low} AND {high}"
        )
        self.expected = {f"version {version} of the tables": f"NOT EXISTS ({other})"}
        """Conditions in SQL, by their description."""

    def create_table(self, name: str, *columns: sa.Column[Any], **options: Any) -> Any:
        self._expect_columns(f"the table {name}", name, [column.name for column in columns])
        return self._op.create_table(name, *columns, if_not_exists=True, **options)

    def create_index(self, name: str, table: str, columns: Sequence[str], **options: Any) -> None:
        self.expect_index(name)
        self._op.create_index(name, table, columns, if_not_exists=True, **options)

    def add_column(self, table: str, column: sa.Column[Any], **_: Any) -> None:
        self._expect_columns(f"the column {table}.{column.name}", table, [column.name])
        self._op.add_column(table, column, schema=self._schema, if_not_exists=True)

    def record(self, version: int, update: sa.Update) -> None:
        compiled = update.compile(dialect=self._op.get_context().dialect, compile_kwargs={"literal_binds": True})
        self.run_checked(str(compiled))
        self._begin_at(version)

    def run_checked(self, *statements: str) -> None:
        """
        Emit SQL that runs these statements together, or raises if an earlier one failed, so Alembic records no
        revision.
        """
        # No line of the block ends with a semicolon, since simple clients split a script there.
        cases = "".join(
            f"    WHEN NOT {condition} THEN {_literal(what)}\n" for what, condition in self.expected.items()
        )
        stop = (
            "IF unmet IS NOT NULL THEN "
            "RAISE USING MESSAGE = 'expected ' || unmet || ': fix the first error, and run this again'; END IF"
        )
        body = "; ".join((stop, *statements))
        self._op.execute(f"DO $$ DECLARE unmet text DEFAULT CASE\n{cases}END; BEGIN {body}; END $$")

    def expect_index(self, name: str, condition: str = "indisvalid") -> None:
        self.expected[f"a valid index {name}"] = self.has_index(name, condition)

    def has_index(self, name: str, condition: str = "true") -> str:
        index = _literal(self.qualified(name))
        return f"EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass({index}) AND {condition})"

    def qualified(self, name: str) -> str:
        return ".".join(self.quote(part) for part in (self._schema, name) if part)

    def _expect_columns(self, what: str, table: str, columns: Sequence[str]) -> None:
        found = f"SELECT count(*) FROM pg_attribute WHERE attrelid = to_regclass({_literal(self.qualified(table))})"
        self.expected[what] = f"({found} AND attname IN ({', '.join(map(_literal, columns))})) = {len(columns)}"


class ScriptedIndexes:
    """
    Writes concurrent index changes into an offline SQL script.

    A concurrent drop cannot be conditional, so an index is first renamed, if all earlier statements worked.
    """

    def __init__(self, script: Script, table: str) -> None:
        self._script = script
        self._table = script.qualified(table)

    def create(self, name: str, definition: str, condition: str = "indisvalid") -> None:
        script = self._script
        drop = f"SET LOCAL lock_timeout = '{POSTGRESQL_WAIT}'; DROP INDEX {script.qualified(name)}"
        script.execute(f"DO $$ BEGIN IF {script.has_index(name, f'NOT ({condition})')} THEN {drop}; END IF; END $$")
        script.execute(f"CREATE INDEX CONCURRENTLY IF NOT EXISTS {script.quote(name)} ON {self._table} {definition}")
        script.expect_index(name, condition)

    def replace(self, name: str, columns: str, where: str | None = None) -> None:
        new = f"{name}_new"
        condition = f"indisvalid AND indpred IS {'NOT ' if where else ''}NULL"
        self.create(new, f"{columns} WHERE {where}" if where else columns, condition)
        self._retire(name, self._rename(new, name))
        del self._script.expected[f"a valid index {new}"]
        self._script.expect_index(name, condition)

    def drop(self, name: str) -> None:
        if name.endswith(("_new", "_old")):  # nothing depends on these
            self._script.execute(f"DROP INDEX CONCURRENTLY IF EXISTS {self._script.qualified(name)}")
        else:
            self._retire(name)
        self._script.expected[f"no index {name}"] = f"NOT {self._script.has_index(name)}"

    def _retire(self, name: str, *then: str) -> None:
        old = f"{name}_old"
        self.drop(old)  # left by an earlier run
        self._script.run_checked(self._rename(name, old), *then)
        self.drop(old)

    def _rename(self, name: str, to: str) -> str:
        return f"ALTER INDEX IF EXISTS {self._script.qualified(name)} RENAME TO {self._script.quote(to)}"


def _literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"
