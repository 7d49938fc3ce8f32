"""
A private Pgpool-II that balances the reads of a primary and its standby.
"""

from __future__ import annotations

import os
import shutil
import signal
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import sqlalchemy as sa

from tests.support.servers import PASSWORD, USER, Guardian, Instance, PostgreSQL, find_program, free_port, needed

DATABASE = "shop"  # Pgpool-II keeps no sessions of the database postgres


def find_pgpool() -> Path | None:
    found = shutil.which("pgpool", path=f"{os.environ.get('PATH', os.defpath)}{os.pathsep}/usr/sbin")
    return Path(found) if found else None


class Standby(PostgreSQL):
    def __init__(self, primary: PostgreSQL, home: Path) -> None:
        self.primary = primary
        super().__init__(primary.program, home, primary.watch)

    def prepare(self) -> None:
        if os.geteuid() == 0:
            shutil.chown(self.home, self.account())
        source = f"host=127.0.0.1 port={self.primary.port} user={USER} password={PASSWORD}"
        options = ["--no-sync", "--checkpoint=fast", "--write-recovery-conf", f"--dbname={source}", f"--pgdata={self.data}"]
        self.run([f"{self.program.parent}/pg_basebackup", *options])


class Pgpool(PostgreSQL):
    """It sends all reads that it can balance to one of its nodes."""

    stop_signal = signal.SIGINT  # at once; SIGTERM would wait for clients
    discard_signal = signal.SIGINT
    clients = 12

    def __init__(self, program: Path, home: Path, nodes: list[PostgreSQL], reader: PostgreSQL, **settings: str) -> None:
        self.settings = settings
        self.nodes = nodes
        self.reader = reader
        super().__init__(program, home, reader.watch)
        self.url = self.url.set(database=DATABASE)

    def prepare(self) -> None:
        settings: dict[str, object] = {
            "backend_clustering_mode": "streaming_replication",
            "load_balance_mode": "on",
            "listen_addresses": "127.0.0.1",
            "port": self.port,
            "pcp_listen_addresses": "127.0.0.1",
            "pcp_port": free_port(),
            "socket_dir": self.home,
            "unix_socket_directories": self.home,  # its name since 4.4
            "pcp_socket_dir": self.home,
            "logdir": self.home,
            "pid_file_name": self.home / "pid",
            "pool_passwd": self.home / "passwords",
            "sr_check_user": USER,
            "sr_check_password": PASSWORD,
            "num_init_children": self.clients,
            "read_only_function_list": "pg_sleep,inet_server_port,pg_backend_pid,has_function_privilege,pg_lock_status,to_regclass",
            **self.settings,
        }
        for number, node in enumerate(self.nodes):
            settings[f"backend_hostname{number}"] = "127.0.0.1"
            settings[f"backend_port{number}"] = node.port
            settings[f"backend_weight{number}"] = int(node is self.reader)
        (self.home / "pgpool.conf").write_text("".join(f"{name} = '{value}'\n" for name, value in settings.items()))
        (self.home / "passwords").write_text(f"{USER}:TEXT{PASSWORD}\n")
        (self.home / "pcp.conf").touch()
        if os.geteuid() == 0:
            for path in (self.home, *self.home.iterdir()):
                shutil.chown(path, self.account())

    def command(self) -> list[str]:
        return [str(self.program), "-n", "-f", str(self.home / "pgpool.conf"), "-F", str(self.home / "pcp.conf")]

    def use_all_sessions(self, engine: sa.Engine) -> None:
        """Let each of its processes open sessions for this engine's kind of login, and keep them for the next client."""
        with ExitStack() as connections:
            for _ in range(self.clients):
                connections.enter_context(sa.create_engine(engine.url, poolclass=sa.NullPool).connect())


@contextmanager
def cluster(prepare: Callable[[str], object]) -> Iterator[dict[str, Pgpool]]:
    """
    A Pgpool-II for each node that may get the reads. The "remote" one also reads the catalogs on the standby.

    `prepare` gets the URL of the primary before that is copied.
    """
    program = needed(find_pgpool(), "pgpool", "postgresql")
    postgres = needed(find_program("postgresql"), "postgres", "postgresql")
    folder = Path(tempfile.mkdtemp(prefix="sqlqueue-tests-"))
    folder.chmod(0o711)
    guardian = Guardian(folder)
    with ExitStack() as cleanup:
        cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
        cleanup.callback(guardian.dismiss)

        def start(instance: Instance) -> None:
            cleanup.callback(instance.discard)
            instance.start()

        primary = PostgreSQL(postgres, folder / "primary", guardian.watch)
        start(primary)
        with sa.create_engine(primary.url, poolclass=sa.NullPool, isolation_level="AUTOCOMMIT").connect() as connection:
            connection.exec_driver_sql(f"CREATE DATABASE {DATABASE}")
        prepare(primary.url.set(database=DATABASE).render_as_string(hide_password=False))
        standby = Standby(primary, folder / "standby")
        start(standby)
        nodes = [primary, standby]
        poolers = {
            "primary": Pgpool(program, folder / "to-primary", nodes, primary),
            "standby": Pgpool(program, folder / "to-standby", nodes, standby),
            "remote": Pgpool(program, folder / "remote", nodes, standby, relcache_query_target="load_balance_node"),
        }
        for pooler in poolers.values():
            start(pooler)
        yield poolers
