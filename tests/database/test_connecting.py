"""
How the queue opens its own connections: passwords, host lists and timeouts.
"""

import asyncio
import socket
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import psycopg
import pytest
import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import create_async_engine

from sqlqueue import NotConfigured, Queue, Worker
from tests.support.internals import database_of, own_database
from tests.support.workers import PATIENCE, ends, eventually, push, run_beside, work_off, work_off_in_threads, working

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")


def async_url(url):
    return url.set(drivername="postgresql+asyncpg" if url.get_backend_name() == "postgresql" else "mysql+asyncmy")


def reconnect(queue):
    queue.close()
    assert queue.size("default") == 0
    with queue.begin() as session:
        session.connection()
    queue.close()


class Account:
    """A user whose password changes."""

    def __init__(self, connection):
        self.run = connection.exec_driver_sql
        self.name = f"sqlqueue_{uuid.uuid4().hex[:8]}"
        self.url = async_url(connection.engine.url).set(username=self.name, password="expired")
        self.is_postgresql = connection.dialect.name == "postgresql"

    def rotate(self):
        self.password = uuid.uuid4().hex
        self.run(f"ALTER USER {self.name} {'PASSWORD' if self.is_postgresql else 'IDENTIFIED BY'} '{self.password}'")


@pytest.fixture
def account(queue, observer):
    with observer.connect() as connection:
        account = Account(connection)
        account.run(f"CREATE USER {account.name}")
        account.run(f"GRANT {observer.url.username if account.is_postgresql else 'SELECT ON *'} TO {account.name}")
        yield account
        account.run(f"DROP USER {account.name}")


@pytest.mark.parametrize("way", ["listener", "listener that connects", "function"])
def test_a_rotating_password_is_read_at_each_connect(account, way):
    function = {"password" if account.is_postgresql else "password_creator": lambda: account.password}
    engine = create_async_engine(account.url, connect_args=function if way == "function" else {})
    queue = Queue(engine)

    @event.listens_for(engine.sync_engine, "do_connect")
    def provide(dialect, record, args, arguments):
        if way != "function":
            arguments["password"] = account.password
        return dialect.connect(*args, **arguments) if way == "listener that connects" else None

    for _ in range(2):
        account.rotate()
        reconnect(queue)


def test_a_worker_outlasts_a_failing_password_service(queue, engine, caplog):
    application, down = create_async_engine(async_url(engine.url)), [True]

    @event.listens_for(application.sync_engine, "do_connect")
    def provide(*_):
        if down:
            raise RuntimeError("the vault is sealed")

    with Queue(application) as own:
        own.job(name="note")(lambda: None)
        with working(own):
            eventually(lambda: "the vault is sealed" in caplog.text)
            down.clear()
            push(own, "note")
            assert queue.wait_empty(PATIENCE)


async def test_the_application_connects_as_before_while_the_queue_does(queue, engine):
    application = create_async_engine(async_url(engine.url), poolclass=sa.NullPool)
    with ThreadPoolExecutor(2) as threads:
        ours = [threads.submit(reconnect, Queue(application)) for _ in range(10)]
        for _ in range(10):
            async with application.connect() as connection:
                assert await connection.scalar(sa.text("SELECT 1")) == 1
        for future in ours:
            future.result()


@pytest.mark.parametrize("way", ["async_creator", "async password"])
def test_what_needs_the_applications_loop_is_refused_with_the_url_to_give(queue, engine, way, request):
    def on_the_loop():
        coroutine = asyncio.sleep(0)
        request.addfinalizer(coroutine.close)
        return coroutine

    name = "password" if engine.dialect.name == "postgresql" else "password_creator"
    options = {way: on_the_loop} if way == "async_creator" else {"connect_args": {name: on_the_loop}}
    own = Queue(create_async_engine(async_url(engine.url), **options))
    with pytest.raises(NotConfigured, match="event loop") as refused:
        run_beside(Worker(own, stop_when_empty=True)).result(PATIENCE)
    assert f"{engine.url}?ssl" in str(refused.value)


@pytest.fixture
def silent_port():
    """Accepts connections, and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener.getsockname()[1]


def set_default_timeout(monkeypatch, seconds):
    for module in ("dialects.postgresql", "dialects.mysql", "connections.async_engines"):
        monkeypatch.setattr(f"sqlqueue._database.{module}.CONNECT_TIMEOUT", seconds)


SOURCES = {"url": lambda url: url, "engine": sa.create_engine, "async engine": lambda url: create_async_engine(async_url(url))}


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("source", [*SOURCES, "own timeout"])
def test_a_silent_first_host_is_skipped_and_logged(queue, silent_port, source, request, caplog):
    url = request.getfixturevalue("engine").url
    hosts = [f"127.0.0.1:{silent_port}", f"{url.host}:{url.port or 5432}"]
    url = sa.URL.create(url.drivername, url.username, url.password, database=url.database, query={"host": hosts})
    set_default_timeout(request.getfixturevalue("monkeypatch"), 3 if source in SOURCES else 2 * PATIENCE)
    given = SOURCES[source](url) if source in SOURCES else create_async_engine(async_url(url), connect_args={"timeout": 2.5})
    with Queue(given) as own, ThreadPoolExecutor() as threads:
        assert threads.submit(own.size, "default").result(PATIENCE) == 0
    assert "a host is slow or does not answer" in caplog.text


@pytest.mark.parametrize("source", SOURCES)
def test_a_silent_server_is_reported_after_one_timeout(engine, silent_port, source, monkeypatch):
    set_default_timeout(monkeypatch, 2)
    errors = []
    with Queue(SOURCES[source](engine.url.set(host="127.0.0.1", port=silent_port))) as own:
        event.listen(own_database(own).engine, "handle_error", lambda context: errors.append(context))
        with pytest.raises(DBAPIError, match=r"timeout|timed out"):
            own.size("default")
    assert len(errors) == 1


@pytest.mark.databases("mariadb")
def test_the_connect_timeout_does_not_limit_statements(engine):
    with Queue(engine.url.update_query_dict({"connect_timeout": "3"})) as own, own.begin() as session:
        assert session.scalar(sa.text("SELECT SLEEP(3.2)")) == 0


def test_a_default_socket_timeout_does_no_harm(queue, engine, request):
    request.addfinalizer(lambda: socket.setdefaulttimeout(None))
    socket.setdefaulttimeout(30)
    with Queue(sa.create_engine(engine.url, connect_args={"ssl_disabled": True} if engine.dialect.name == "mysql" else {})) as own:
        own.job(name="note")(lambda: None)
        push(own, "note", 20)
        assert ends(work_off_in_threads(own)) == {"done": 20}


async def test_async_sessions_of_a_url_give_up_on_a_silent_server(engine, silent_port, monkeypatch):
    set_default_timeout(monkeypatch, 2)
    for url in (engine.url, async_url(engine.url)):
        async with asyncio.timeout(PATIENCE / 2), Queue(url.set(host="127.0.0.1", port=silent_port)).begin_async() as session:
            with pytest.raises((DBAPIError, TimeoutError)):
                await session.connection()


@pytest.mark.databases("postgresql")
def test_the_connection_that_a_static_pool_shares_stays_open(queue, database):
    url = sa.make_url(database.url)
    with psycopg.connect(url.set(drivername="postgresql").render_as_string(hide_password=False)) as shared:
        with Queue(sa.create_engine(url, creator=lambda: shared, poolclass=sa.StaticPool)) as own:
            assert own.size("default") == 0
        assert not shared.closed


@pytest.mark.databases("postgresql")
def test_a_connect_is_timed_once_after_a_worker_has_wrapped_the_applications_dialect(queue, engine, monkeypatch):
    """Otherwise each slow connect is logged twice."""
    queue.size("default")
    work_off(queue)
    queue.close()
    monkeypatch.setattr(database := database_of(engine.dialect), "connect", connect := Mock(wraps=database.connect))
    queue.size("default")
    assert connect.call_count == 1
