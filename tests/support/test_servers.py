"""
The tests' private servers: what parallel processes must not share, and the start after a crash.
"""

import os
import signal
import threading
from itertools import islice

import pytest
import sqlalchemy as sa

from tests.support.servers import PORT_SET, port_sequence

needs_private_server = pytest.mark.skipif(bool(os.environ.get("SQLQUEUE_TEST_POSTGRESQL_URL")), reason="the server is given")


@pytest.mark.databases("postgresql")
@needs_private_server
def test_each_process_starts_its_own_postgresql(server):
    """Otherwise the open write of one test is an old snapshot for the workers of another, which then use the journal."""
    assert server.instance is not None


@pytest.mark.parametrize("environments", [[{}, {"PYTEST_XDIST_WORKER": "gw0"}], [{PORT_SET: "0"}, {PORT_SET: "1"}]])
def test_parallel_processes_draw_different_ports(environments):
    first, second = (set(islice(port_sequence(environment), 1000)) for environment in environments)
    assert first.isdisjoint(second)


@pytest.mark.databases("postgresql")
@pytest.mark.own_server
@needs_private_server
def test_a_killed_server_starts_again_when_its_last_orphan_has_ended(server, database):
    """On a starved host, a backend can outlive its server by many seconds. PostgreSQL refuses to start until then."""
    connection = sa.create_engine(database.url, poolclass=sa.NullPool).connect()
    backend = connection.scalar(sa.text("SELECT pg_backend_pid()"))
    os.kill(backend, signal.SIGSTOP)
    threading.Timer(7, os.kill, (backend, signal.SIGCONT)).start()
    server.instance.kill()
    connection.invalidate()
    server.instance.start()
    assert database.committed("SELECT 1") == [(1,)]
