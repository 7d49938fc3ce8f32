"""
A private Citus cluster on loopback: a coordinator and two data nodes.
"""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from sqlalchemy.pool import NullPool

from tests.support.servers import PASSWORD, USER, Guardian, PostgreSQL, find_program, output_of

NOT_FOUND = "the PostgreSQL that was found has no extension citus"
PATIENCE = 60.0
GATE, COMMITTING = 4711, 4712
"""Advisory locks on a data node: the one that commits wait for, and one that they hold until they are decided."""


def find_citus() -> Path | None:
    """The server program, if it has the extension."""
    program = find_program("postgresql")
    if program is None or not (config := program.with_name("pg_config")).exists():
        return None
    return program if Path(output_of(str(config), "--sharedir").strip(), "extension/citus.control").exists() else None


class Node(PostgreSQL):
    def command(self) -> list[str]:
        settings = {
            "shared_preload_libraries": "citus",
            "max_prepared_transactions": 200,
            "citus.enable_statistics_collection": "off",  # it would report to the vendor
            "citus.local_hostname": "127.0.0.1",
            "citus.node_conninfo": "sslmode=disable",
            "citus.shard_count": 4,
        }
        options = [option for name, value in settings.items() for option in ("-c", f"{name}={value}")]
        return ["env", f"PGPASSWORD={PASSWORD}", *super().command(), *options]  # the nodes log in to each other

    def crash(self) -> None:
        """End all of its processes at once. After SIGKILL the sessions would outlive the server for a moment."""
        self.discard()

    def engine(self, database: str) -> sa.Engine:
        return sa.create_engine(self.url.set(database=database), poolclass=NullPool, isolation_level="AUTOCOMMIT")


@dataclass
class Cluster:
    """One database of the cluster."""

    coordinator: Node
    data_nodes: list[Node]
    database: str = "postgres"

    @property
    def url(self) -> str:
        return self.coordinator.url.set(database=self.database).render_as_string(hide_password=False)

    def ask(self, *statements: str, node: Node | None = None) -> Any:
        """The first value that the last statement returns."""
        with (node or self.coordinator).engine(self.database).connect() as connection:
            for statement in statements:
                result = connection.execute(sa.text(statement))
            return result.scalar() if result.returns_rows else None

    def create_database(self, name: str) -> Cluster:
        created = Cluster(self.coordinator, self.data_nodes, name)
        for node in (self.coordinator, *self.data_nodes):
            self.ask(f"CREATE DATABASE {name} OWNER {USER}", node=node)
            created.ask("CREATE EXTENSION citus", node=node)
        created.ask(f"SELECT citus_set_coordinator_host('127.0.0.1', {self.coordinator.port})")
        for node in self.data_nodes:
            created.ask(f"SELECT citus_add_node('127.0.0.1', {node.port})")
        return created

    def distribute(self, table: str, column: str) -> None:
        """Distribute a table. Its shards get a deferred trigger, so that `commits_held` can stop them."""
        self.ask(
            f"SELECT create_distributed_table('{table}', '{column}')",
            # Not kept: a transaction that has passed one node's gate and waits at another would deadlock with `commits_held`.
            f"""CREATE OR REPLACE FUNCTION wait_at_gate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
                PERFORM pg_advisory_xact_lock_shared({COMMITTING}), pg_advisory_lock_shared({GATE}), pg_advisory_unlock_shared({GATE});
                RETURN NULL;
            END'""",
            "SET citus.enable_unsafe_triggers = on",
            f"CREATE CONSTRAINT TRIGGER gate AFTER INSERT ON {table} INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION wait_at_gate()",
        )

    @contextmanager
    def commits_held(self, *nodes: Node) -> Iterator[None]:
        """Inside the block a data node that is told to commit or prepare waits. Afterwards it goes on, whoever has told it."""
        with ExitStack() as stack:
            for node in nodes or self.data_nodes:
                connection = node.engine(self.database).connect()
                stack.callback(connection.close)
                stack.callback(connection.invalidate)  # its node may have crashed
                connection.execute(sa.select(sa.func.pg_advisory_lock(GATE)))
            yield

    def held_commits(self) -> int:
        waiting = f"SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = {GATE} AND NOT granted"
        return sum(self.ask(waiting, node=node) for node in self.data_nodes)

    def recover(self) -> None:
        """Return when every transaction that a crash has left at the gate or in doubt is committed or rolled back."""
        undecided = f"SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = {COMMITTING}"
        until = time.monotonic() + PATIENCE
        while any(self.ask(undecided, node=node) for node in self.data_nodes):
            assert time.monotonic() < until, "transactions stay in doubt"
            self.ask("SELECT recover_prepared_transactions()")


@contextmanager
def citus_cluster(program: Path) -> Iterator[Cluster]:
    """Three running nodes. `create_database` makes a database that spans them."""
    with ExitStack() as stack:
        folder = Path(
            stack.enter_context(tempfile.TemporaryDirectory(prefix="sqlqueue-citus-", dir=os.environ.get("PYTEST_DEBUG_TEMPROOT")))
        )
        folder.chmod(0o711)  # PostgreSQL may run as another user
        guardian = Guardian(folder)
        stack.callback(guardian.dismiss)
        nodes = [Node(program, folder / str(number), guardian.watch) for number in range(3)]
        for node in nodes:
            stack.callback(node.discard)
            node.start()
        yield Cluster(nodes[0], nodes[1:])
