from __future__ import annotations

import json
import shutil
import socket

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.apps import sharded_shop as shop
from tests.support.apps.sharded_shop import NAMES


@pytest.fixture(scope="session")
def databases(server):
    """Two on a server, with their tables."""
    made = [server.create_database() for _ in NAMES] if server.url is not None else []
    for database in made:
        engine = sa.create_engine(database.url, poolclass=sa.NullPool)
        Queue().metadata.create_all(engine)
        shop.Base.metadata.create_all(engine)
    yield made
    for database in made:
        server.drop_database(database)


@pytest.fixture
def urls(databases, file_with_tables, tmp_path):
    if databases:
        return {name: database.url for name, database in zip(NAMES, databases, strict=True)}
    return {name: f"sqlite:///{shutil.copyfile(file_with_tables, tmp_path / f'{name}.db')}" for name in NAMES}


@pytest.fixture
def engines(urls):
    engines = {name: sa.create_engine(url) for name, url in urls.items()}
    for engine in engines.values():
        with engine.begin() as connection:
            shop.Base.metadata.create_all(connection)
            for table in (*reversed(Queue().metadata.sorted_tables), shop.Note.__table__):
                connection.execute(table.delete())
    return engines


@pytest.fixture
def queue(engines, urls):
    """One shard is given as an engine and one as a URL."""
    with Queue(shards={"eu": engines["eu"], "us": urls["us"]}) as queue:
        yield queue


@pytest.fixture
def write(queue):
    return queue.job(name="write")(shop.write)


@pytest.fixture
def down():
    """The URL of a server that refuses connections."""
    pytest.importorskip("psycopg")
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"postgresql://shop:secret@127.0.0.1:{unused.getsockname()[1]}/shop"


@pytest.fixture
def deploy(engines, urls, monkeypatch):
    """Gives `shop.create` the two shards, after these others. Returns the queue of the two."""
    monkeypatch.setenv("SQLQUEUE_APP", "tests.support.apps.sharded_shop:create()")
    monkeypatch.setenv("SHOP_SHARDS", json.dumps(urls))
    with shop.create() as queue:

        def deploy(**others):
            monkeypatch.setenv("SHOP_SHARDS", json.dumps(others | urls))
            return queue

        yield deploy
