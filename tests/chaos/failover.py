"""
Replicated servers whose primary changes during a chaos run. Everything listens on loopback.
"""

import itertools
import random
import select
import shutil
import socket
import socketserver
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from sqlalchemy.pool import NullPool

from tests.chaos.cluster import Arena
from tests.support.servers import PASSWORD, USER, Guardian, Instance, MySQL, PostgreSQL, find_program

PATIENCE = 180.0


@contextmanager
def _nodes[Node: Instance](kind: type[Node], count: int) -> Iterator[list[Node]]:
    """
    Private servers that are prepared and not started.
    """
    program = find_program(kind.name) or sys.exit(f"no {kind.name} server was found")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sqlqueue-cluster-")))
        folder.chmod(0o711)  # PostgreSQL may run as another user
        guardian = Guardian(folder)
        stack.callback(guardian.dismiss)
        nodes = [kind(program, folder / str(number), guardian.watch) for number in range(count)]
        for node in nodes:
            stack.callback(node.discard)
        yield nodes


def _ask(node: Instance, statement: str) -> Any:
    with sa.create_engine(node.url, poolclass=NullPool, isolation_level="AUTOCOMMIT").connect() as connection:
        result = connection.exec_driver_sql(statement)
        return result.scalar() if result.returns_rows else None


def _wait_for(condition: Callable[[], Any], what: str) -> Any:
    until = time.monotonic() + PATIENCE
    while not (answer := condition()):
        if time.monotonic() > until:
            raise TimeoutError(f"waited {PATIENCE:g} s for {what}")
        time.sleep(0.1)
    return answer


# --- PostgreSQL -------------------------------------------------------------------------------------------------------


class ReplicatedPostgreSQL(PostgreSQL):
    """
    Replicates synchronously. Otherwise a failover loses acknowledged commits, and no queue could keep its promises.
    """

    def command(self) -> list[str]:
        return [*super().command(), "-c", "synchronous_standby_names=*", "-c", "wal_keep_size=256MB"]

    def follow(self, primary: Instance) -> None:
        """
        Start as a new streaming standby.
        """
        shutil.rmtree(self.data)
        source = primary.url.set(drivername="postgresql").render_as_string(hide_password=False)
        options = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync", f"--dbname={source}", f"--pgdata={self.data}"]
        self.run([f"{self.program.parent}/pg_basebackup", *options])
        self.start()
        _wait_for(lambda: _ask(primary, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'"), "the standby")


@contextmanager
def postgresql_failover() -> Iterator[Arena]:
    """
    A primary and a standby in one multi-host URL. The primary crashes or shuts down, and returns as the standby.
    """
    with _nodes(ReplicatedPostgreSQL, 2) as nodes:
        nodes[0].start()
        nodes[1].follow(nodes[0])
        crashes = itertools.cycle((True, False))

        def fail_over(dice: random.Random) -> str:
            old, new = nodes
            old.discard() if (crash := next(crashes)) else old.stop()
            time.sleep(dice.uniform(0, 1))  # only a read-only server answers
            _ask(new, "SELECT pg_promote()")
            old.follow(new)
            nodes.reverse()
            return "failover" if crash else "switchover"

        hosts = "&".join(f"host=127.0.0.1:{node.port}" for node in nodes)
        url = f"postgresql+psycopg://{USER}:{PASSWORD}@/postgres?{hosts}&target_session_attrs=read-write"
        yield Arena("postgresql-failover", [url], fail_over, strikes_after=(8.0, 14.0))


# --- MySQL Group Replication ------------------------------------------------------------------------------------------


class GroupMember(MySQL):
    """
    Talks to the group on its SQL port, which needs MySQL 8.0.27. The default stack would listen on all interfaces.
    """

    def prepare(self) -> None:
        super().prepare()
        users = self.home / "users.sql"
        users.write_text(f"SET sql_log_bin = 0;\n{users.read_text()}")  # a member with transactions of its own cannot join

    def command(self) -> list[str]:
        return [
            *(option for option in super().command() if option != "--skip-log-bin"),
            f"--server-id={self.port}",
            "--sync-binlog=0",
            "--gtid-mode=ON",
            "--enforce-gtid-consistency=ON",
            "--report-host=127.0.0.1",
            "--performance-schema=ON",
            "--plugin-load-add=group_replication.so",
            "--group-replication-start-on-boot=OFF",
            "--group-replication-communication-stack=MYSQL",
            f"--group-replication-local-address=127.0.0.1:{self.port}",
            "--group-replication-ssl-mode=REQUIRED",
            "--group-replication-recovery-use-ssl=ON",
            "--group-replication-consistency=BEFORE_ON_PRIMARY_FAILOVER",
        ]

    def join(self) -> None:
        _ask(self, f"START GROUP_REPLICATION USER = '{USER}', PASSWORD = '{PASSWORD}'")
        state = "SELECT member_state FROM performance_schema.replication_group_members WHERE member_id = @@server_uuid"
        _wait_for(lambda: _ask(self, state) == "ONLINE", "a member to join")


class Router(socketserver.ThreadingTCPServer):
    """
    Sends new connections to the primary and leaves open ones where they are, as a DNS name does. Clients have to notice by themselves that
    their server has become read-only.
    """

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, primary: GroupMember) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.primary = primary

    def finish_request(self, client: Any, address: Any) -> None:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.primary.port)) as server:
            peers = {client: server, server: client}
            for end in peers:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for end in select.select(peers, [], [])[0]:
                    if not (data := end.recv(65536)):
                        return
                    peers[end].sendall(data)


def _form_group(members: list[GroupMember]) -> None:
    name, seeds = uuid.uuid4(), ",".join(f"127.0.0.1:{member.port}" for member in members)
    for member in members:
        member.start(PATIENCE)
        _ask(member, f"SET GLOBAL group_replication_group_name = '{name}', GLOBAL group_replication_group_seeds = '{seeds}'")
        _ask(member, f"SET GLOBAL group_replication_bootstrap_group = {member is members[0]}")
        member.join()
        _ask(member, "SET GLOBAL group_replication_bootstrap_group = OFF")


def _writable(members: list[GroupMember]) -> GroupMember:
    return _wait_for(lambda: [member for member in members if not _ask(member, "SELECT @@read_only")], "a primary")[0]


@contextmanager
def group_replication() -> Iterator[Arena]:
    """
    Three members with a single primary, which in turn hands over its role and leaves the group.
    """
    with _nodes(GroupMember, 3) as members, Router(members[0]) as router:
        _form_group(members)
        _ask(_writable(members), "CREATE DATABASE chaos")
        planned = itertools.cycle((True, False))

        def change_primary(dice: random.Random) -> str:
            old = router.primary
            others = [member for member in members if member is not old]
            if next(planned):
                _ask(old, f"SELECT group_replication_set_as_primary('{_ask(dice.choice(others), 'SELECT @@server_uuid')}')")
                router.primary = _writable(others)
                return "switchover"
            _ask(old, "STOP GROUP_REPLICATION")
            router.primary = _writable(others)
            old.join()
            return "STOP GROUP_REPLICATION"

        threading.Thread(target=router.serve_forever, daemon=True).start()
        url = members[0].url.set(port=router.server_address[1], database="chaos").render_as_string(hide_password=False)
        try:
            yield Arena("group-replication", [url], change_primary, strikes_after=(8.0, 14.0))
        finally:
            router.shutdown()
