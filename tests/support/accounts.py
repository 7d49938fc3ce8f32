"""
Database users with limited privileges or connections.
"""

from __future__ import annotations

import os
from contextlib import ExitStack, contextmanager

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Queue
from tests.support.process_list import process_table
from tests.support.servers import Database

USER = f"sqlqueue_plain_{os.getpid()}"  # roles belong to the server, which parallel test processes share


class Account:
    """A user whose connections can be counted and limited."""

    def __init__(self, observer, queue, database):
        self.administrator, self.observer = Administrator(observer, queue), observer
        url = sa.make_url(database.url).set(username=USER, password="plain")
        self.database = Database(database.name, url.render_as_string(hide_password=False))
        self.url = self.database.url
        self.exit = ExitStack()

    def queue(self, source=None):
        return self.exit.enter_context(Queue(source or self.url))

    def sessions(self):
        postgresql = "SELECT pid FROM pg_stat_activity WHERE usename = :user"
        query = postgresql if self.administrator.postgresql else f"SELECT id FROM {process_table(self.observer)} WHERE user = :user"
        with self.observer.connect() as connection:
            return set(connection.scalars(sa.text(query), {"user": USER}))

    def limit(self, count):
        setting = "CONNECTION LIMIT" if self.administrator.postgresql else "WITH MAX_USER_CONNECTIONS"
        self.administrator.run(f"ALTER USER {self.administrator.user} {setting} {count}")

    @contextmanager
    def full(self):
        """Others take all connections that are left."""
        others = sa.create_engine(self.url, poolclass=sa.NullPool)
        self.limit(4)
        with ExitStack() as taken:
            with pytest.raises(sa.exc.OperationalError):  # noqa: PT012  # whichever is refused
                for _ in range(5):
                    taken.enter_context(others.connect())
            yield
        self.limit(100)


@pytest.fixture
def account(observer, queue, database):
    account = Account(observer, queue, database)
    account.administrator.create_user()
    with account.exit:
        yield account
    account.administrator.drop_user()


class Administrator:
    """Gives and takes privileges. In autocommit: what it does holds at once."""

    def __init__(self, observer: Engine, queue: Queue) -> None:
        self.observer = observer
        self.tables = [table.name for table in queue.metadata.sorted_tables]
        self.postgresql = observer.dialect.name == "postgresql"
        self.user = USER if self.postgresql else f"{USER}@'%%'"

    def create_user(self) -> None:
        self.drop_user()
        self.run(f"CREATE USER {self.user} {'PASSWORD' if self.postgresql else 'IDENTIFIED BY'} 'plain'")
        for table in self.tables:
            self.give("SELECT, INSERT, UPDATE, DELETE", table)
        if self.postgresql:
            self.run(f"GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO {self.user}")

    def drop_user(self) -> None:
        with self.observer.connect() as connection:
            there = "SELECT 1 FROM pg_roles WHERE rolname = :name" if self.postgresql else "SELECT 1 FROM mysql.user WHERE user = :name"
            if connection.scalar(sa.text(there), {"name": USER}):
                if self.postgresql:
                    self.run(f"DROP OWNED BY {self.user}")
                self.run(f"DROP USER {self.user}")

    def give(self, privileges: str, table: str) -> None:
        self.run(f"GRANT {privileges} ON {table} TO {self.user}")

    def take(self, privileges: str, table: str) -> None:
        self.run(f"REVOKE {privileges} ON {table} FROM {self.user}")

    def run(self, statement: str) -> None:
        with self.observer.connect() as connection:
            connection.exec_driver_sql(statement)
