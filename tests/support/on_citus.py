"""
A pytest plugin that puts a Citus cluster in the place of PostgreSQL, without xdist:

    SQLQUEUE_TEST_DATABASES=postgresql python -m pytest -p tests.support.on_citus tests/producer
"""

from contextlib import ExitStack

import pytest
from sqlalchemy import make_url

from tests.support.citus import NOT_FOUND, citus_cluster, find_citus
from tests.support.servers import Database, Server, Servers


class CitusServer(Server):
    def __init__(self, cluster):
        self.cluster = cluster
        super().__init__("postgresql", cluster.coordinator.url, cluster.coordinator)
        self.version += " with Citus"

    def create_database(self):
        return Database(self.name, self.cluster.create_database(f"sqlqueue_test_{next(self._numbers)}").url)

    def drop_database(self, database):
        super().drop_database(database)
        for node in self.cluster.data_nodes:
            self.cluster.ask(f"DROP DATABASE {make_url(database.url).database} WITH (FORCE)", node=node)


def pytest_configure(config):
    if (program := find_citus()) is None:
        pytest.exit(NOT_FOUND, returncode=1)
    stack, start = ExitStack(), Servers._start
    config.add_cleanup(stack.close)
    Servers._start = lambda self, name: (
        CitusServer(stack.enter_context(citus_cluster(program))) if name == "postgresql" else start(self, name)
    )
