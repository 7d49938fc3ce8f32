"""
Row-level security and grants on PostgreSQL that do not fit the queue's tables.

Each function yields problems with their fixes.
"""

from collections.abc import Iterator, Sequence

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue.migrations import VERSION
from sqlqueue.migrations._api_roles import API_ROLES, find_grants

from .base import table_name

__all__ = ["find_exposed_tables", "find_hidden_tables"]

COMMANDS = {"r": "SELECT", "a": "INSERT", "w": "UPDATE", "d": "DELETE"}
NAMED_TABLES = "unnest(CAST(:tables AS text[])) AS name JOIN pg_class ON pg_class.oid = to_regclass(name)"


def find_hidden_tables(connection: sa.Connection, tables: Sequence[sa.Table]) -> Iterator[tuple[str, str]]:
    """
    Find tables whose row-level security has no policy for the user. The server then returns no rows and no error.
    """
    if connection.dialect.name != "postgresql":
        return
    secured = f"SELECT name, quote_ident(current_user) FROM {NAMED_TABLES} WHERE row_security_active(pg_class.oid)"
    names = [table_name(connection, table) for table in tables]
    for name, user in connection.execute(sa.text(secured), {"tables": names}).all():
        if refused := [command for code, command in COMMANDS.items() if not _is_admitted(connection, name, code)]:
            yield (
                f"row-level security on {name} admits no {' or '.join(refused)} by {user}",
                f"leave {user} out of restrictive policies, "
                f"and run: CREATE POLICY sqlqueue ON {name} TO {user} USING (true)",
            )


def _is_admitted(connection: sa.Connection, table: str, command: str) -> bool:
    """
    Whether the table's policies allow this command to the user.

    A condition that reads a column counts as true, since a worker may be meant to see only some rows.
    """
    query = """
        SELECT polpermissive,
            CASE WHEN strpos(CAST(condition AS text), '{VAR ') = 0 THEN pg_get_expr(condition, polrelid) END
        FROM pg_policy, COALESCE(CASE WHEN :command = 'a' THEN polwithcheck END, polqual) AS condition
        WHERE polrelid = to_regclass(:table) AND CAST(polcmd AS text) IN (:command, '*')
            AND EXISTS (SELECT FROM unnest(polroles) AS role
                WHERE CASE WHEN role = 0 THEN true ELSE pg_has_role(role, 'USAGE') END)"""
    permissive: list[bool] = []
    restrictive: list[bool] = []
    for is_permissive, condition in connection.execute(sa.text(query), {"table": table, "command": command}).all():
        holds = condition is None or connection.scalar(sa.select(sa.literal_column(condition)))
        if is_permissive:
            permissive.append(bool(holds))
        else:
            restrictive.append(bool(holds))
    return any(permissive) and all(restrictive)


def find_exposed_tables(connection: sa.Connection, tables: Tables) -> Iterator[tuple[str, str]]:
    """
    Find the grants to `API_ROLES` that a migration would revoke, and what they hold through PUBLIC or another role.
    """
    if connection.dialect.name != "postgresql":
        return
    grants = find_grants(connection, tables.prefix, connection.schema_for_object(tables.jobs), VERSION)
    direct = {(grant.role, grant.relation) for grant in grants if grant.is_usable}
    query = f"""
        SELECT quote_ident(rolname), CAST(CAST(pg_class.oid AS regclass) AS text) FROM pg_roles, {NAMED_TABLES}
        WHERE rolname = ANY(CAST(:roles AS text[])) AND rolname <> current_user AND NOT relrowsecurity
            AND has_schema_privilege(pg_roles.oid, relnamespace, 'USAGE')
            AND (has_table_privilege(pg_roles.oid, pg_class.oid, 'DELETE, TRUNCATE')
                OR has_any_column_privilege(pg_roles.oid, pg_class.oid, 'SELECT, UPDATE')
                OR has_any_column_privilege('public', pg_class.oid, 'INSERT'))"""
    values = {"tables": [table_name(connection, table) for table in tables.all], "roles": API_ROLES}
    exposed = direct.union((role, name) for role, name in connection.execute(sa.text(query), values))
    for role in sorted({role for role, _ in exposed}):
        names = sorted(name for holder, name in exposed if holder == role)
        revoke = f"REVOKE ALL ON {', '.join(names)} FROM {role}"
        if all((role, name) in direct for name in names):
            remedy = f"as the tables' owner, run «sqlqueue migrate», or: {revoke}"
        else:
            remedy = f"revoke them from any role that it is a member of, and run: {revoke}, PUBLIC"
        yield (
            f"the role {role} has privileges on the queue's tables, "
            "so callers of the database's HTTP API may read or push jobs",
            remedy,
        )
