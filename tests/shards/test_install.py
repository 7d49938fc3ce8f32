"""
`sqlqueue install` and `copy` on a queue with shards.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config

from sqlqueue import Queue
from sqlqueue.install import InstallError, render_sql, write_revision
from tests.support.apps import sharded_shop as shop
from tests.support.apps.sharded_shop import NAMES, cli

pytestmark = pytest.mark.integration


@pytest.fixture
def empty(server, tmp_path, monkeypatch):
    """The URLs of the application's shards, which have no tables."""
    made = {name: server.create_database() for name in NAMES} if server.url is not None else {}
    urls = {name: made[name].url if made else f"sqlite:///{tmp_path}/{name}.db" for name in NAMES}
    monkeypatch.setenv("SQLQUEUE_APP", "tests.support.apps.sharded_shop:create()")
    monkeypatch.setenv("SHOP_SHARDS", json.dumps(urls))
    yield urls
    for database in made.values():
        server.drop_database(database)


def start_project(directory, template="generic", databases=None):
    ini = directory / "alembic.ini"
    command.init(Config(ini), str(directory / "alembic"), template=template)
    ini.write_text(ini.read_text().replace("engine1, engine2", databases or ""))
    env = directory / "alembic/env.py"
    env.write_text(env.read_text().replace("fileConfig(config.config_file_name)", "pass"))  # which would disable our loggers
    return Config(ini)


def has_tables(urls):
    return [sa.inspect(sa.create_engine(url, poolclass=sa.NullPool)).has_table("sqlqueue_jobs") for url in urls.values()]


def test_install_writes_one_revision_that_is_applied_on_each_shard(empty, tmp_path):
    config = start_project(tmp_path)
    assert cli(f"install --dir {tmp_path}").output.endswith(f"to apply it on each shard, run: cd {tmp_path} && alembic upgrade head\n")
    assert "has this revision already" in cli(f"install --dir {tmp_path} --shard us").output
    for url in empty.values():
        config.set_main_option("sqlalchemy.url", url.replace("%", "%%"))
        command.upgrade(config, "head")
    assert cli("migrate").output.count("nothing to do") == 2
    cli("push tick --shard us")
    assert "total: pending 1" in cli("status").output


def test_install_fills_in_each_shard_of_a_project_with_several_databases(empty, tmp_path):
    config, urls = start_project(tmp_path, "multidb", "eu, us, users"), empty | {"users": f"sqlite:///{tmp_path}/users.db"}
    for name, url in urls.items():
        config.file_config[name] = {"sqlalchemy.url": url.replace("%", "%%")}
    cli(f"install --dir {tmp_path} --shard eu")
    command.upgrade(config, "head")
    assert has_tables(urls) == [True, True, False]
    command.downgrade(config, "base")
    assert has_tables(urls) == [False, False, False]


@pytest.mark.databases("sqlite")
def test_install_writes_no_revision_that_would_miss_a_shard(empty, tmp_path):
    start_project(tmp_path, "multidb", "eu, america")
    assert "lacks us" in cli(f"install --dir {tmp_path}", 1).output
    assert list(tmp_path.glob("alembic/versions/*.py")) == []


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("databases", "given"), [("eu, us", "us"), ("us", None)])
def test_without_shards_install_finds_its_database_in_a_project_with_several(empty, tmp_path, monkeypatch, databases, given):
    monkeypatch.delenv("SQLQUEUE_APP")
    start_project(tmp_path, "multidb", databases)
    with (tmp_path / "alembic.ini").open("a") as ini:
        ini.writelines(f"\n[{name}]\nsqlalchemy.url = {url}\n" for name, url in empty.items())
    cli(f"install --dir {tmp_path}" + (f" --url {empty[given]}" if given else ""))
    command.upgrade(Config(tmp_path / "alembic.ini"), "head")
    assert has_tables(empty) == [False, True]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("url", ["", "sqlalchemy.url = not a URL", "sqlalchemy.url = sqlite:///other.db"])
def test_without_shards_install_writes_no_empty_revision(tmp_path, url):
    start_project(tmp_path, "multidb", "eu, us")
    with (tmp_path / "alembic.ini").open("a") as ini:
        ini.write(f"\n[eu]\n{url}\n")
    with Queue(f"sqlite:///{tmp_path}/queue.db") as queue, pytest.raises(InstallError, match=r"eu, us.*--app or --url"):
        write_revision(queue, tmp_path)
    assert list(tmp_path.glob("alembic/versions/*.py")) == []


@pytest.mark.databases("postgresql")
def test_shards_that_are_schemas_get_a_revision_each(fresh_database, tmp_path):
    engine, config = sa.create_engine(fresh_database.url, poolclass=sa.NullPool), start_project(tmp_path)
    config.set_main_option("sqlalchemy.url", fresh_database.url.replace("%", "%%"))
    with Queue(shards={name: engine.execution_options(schema_translate_map={None: name}) for name in NAMES}) as queue:
        for call in (lambda: write_revision(queue, tmp_path), lambda: render_sql(queue, "postgresql")):
            with pytest.raises(InstallError, match=r"different schemas.*--shard"):
                call()
        for name in NAMES:
            with engine.begin() as connection:
                connection.execute(sa.schema.CreateSchema(name))
            write_revision(queue.shard(name), tmp_path)
        command.upgrade(config, "head")
        assert [queue.shard(name).size("default") for name in NAMES] == [0, 0]


@pytest.mark.databases("sqlite")
def test_a_schema_that_all_shards_have_goes_into_the_revision(tmp_path):
    start_project(tmp_path)
    engines = {name: sa.create_engine(f"sqlite:///{name}.db").execution_options(schema_translate_map={None: "shop"}) for name in NAMES}
    assert "schema='shop'" in Path(write_revision(Queue(shards=engines), tmp_path).path).read_text()


def test_copy_moves_one_shard_and_leaves_the_other(deploy, urls, tmp_path, monkeypatch):
    for name in ("eu", "us", "us"):
        cli(f"push tick --shard {name}")
    monkeypatch.setenv("SHOP_SHARDS", json.dumps(urls | {"us": (new := f"sqlite:///{tmp_path}/new.db")}))
    cli("migrate")
    assert "2 jobs and 0 failed or cancelled jobs are in the new database" in cli(f"copy {urls['us']} {new}").output
    with shop.create() as queue:
        assert [run.shard for run in queue.drain()] == ["eu", "us", "us"]
