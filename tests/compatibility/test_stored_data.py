"""
What a release has stored opens whole today, and the workers and producers of the last one work beside today's.
"""

import io
import itertools
import shutil
from contextlib import ExitStack

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config

from sqlqueue import Queue, UnusableDatabase, Worker, migrations
from sqlqueue.install import migrate
from sqlqueue.migrations import recorded_version
from tests.compatibility.dumps import FOLDER, Dump, execute, load
from tests.compatibility.migration_steps import sql_of
from tests.support.installing import Project, connect, difference, table_names, tables_of
from tests.support.releases import LAST_RELEASE, RELEASES, ROOT, TODAY
from tests.support.workers import eventually

pytestmark = pytest.mark.compatibility

PROBED = {"first_times": ["only-slash"], "duplicates": [], "limits": ["released", "released"], "error": "for good"}
FIRST_REVISION = "3f7c1d08a95e"


def assert_finishes(release, url, filled):
    found = release.call("shop", "finish", url)
    labels = found.pop("labels")
    assert found.pop("new_id") > filled["last_id"]
    assert found == PROBED | {"too_early": []}
    assert sorted(labels) == filled["labels"]
    for kind in ("link", "ordered"):
        in_order = [label for label in labels if label.startswith(kind)]
        assert in_order == sorted(in_order)


def assert_whole(url, filled):
    assert_finishes(TODAY, url, filled)
    with connect(url).begin() as connection:
        assert migrations.recorded_version(connection, "sqlqueue_", None) == migrations.VERSION
        connection.exec_driver_sql("DROP TABLE runs")
    assert difference(url, tables_of()) == []


def statements_of(script):
    """Without the revocation of privileges, which follows the steps and changes no table."""
    return [line for line in script.splitlines() if not line.startswith("DO $$ DECLARE held record;")]


@pytest.mark.parametrize("path", sorted(FOLDER.glob("steps/*.sql")), ids=lambda path: path.stem)
def test_the_migration_steps_of_a_release_are_frozen(path):
    released = statements_of(path.read_text("utf-8"))
    assert sum(line.startswith("CREATE TABLE sqlqueue_jobs ") for line in released) == 4
    assert statements_of(sql_of(int(path.stem))) == released


@pytest.mark.sampled
@pytest.mark.parametrize("release", RELEASES)
def test_migrate_upgrades_what_a_release_has_stored(fresh_database, release):
    filled = load(release, "shop", fresh_database)
    assert not TODAY.sqlqueue("migrate", url=fresh_database.url).startswith("created")
    assert_whole(fresh_database.url, filled)


def test_today_runs_on_the_tables_of_the_last_release_without_a_migration(fresh_database):
    assert_finishes(TODAY, fresh_database.url, load(LAST_RELEASE, "shop", fresh_database))


def test_the_last_release_runs_on_the_newest_tables(fresh_database, last_release):
    url = fresh_database.url
    TODAY.sqlqueue("migrate", url=url)
    last_release.sqlqueue("migrate", url=url)
    assert_finishes(last_release, url, last_release.call("shop", "fill", url))


@pytest.mark.sampled
@pytest.mark.parametrize("release", RELEASES)
def test_install_upgrades_an_alembic_project_and_its_history_replays(fresh_database, release, tmp_path):
    url, project = fresh_database.url, Project(tmp_path / "shop")
    config = project.config(url)
    shutil.copyfile(FOLDER / release / "revision.py.txt", project.versions / "released.py")
    command.upgrade(config, "head")
    execute(url, "DELETE FROM sqlqueue_controls;\n")  # the dump has the version too
    filled = Dump(release, "shop", fresh_database.name).insert_rows(url)
    TODAY.sqlqueue("install", cwd=project.directory)
    command.upgrade(config, "head")
    assert_whole(url, filled)
    command.downgrade(config, "base")
    assert table_names(url) == {"alembic_version"}
    command.upgrade(config, "head")
    assert difference(url, tables_of()) == []


def test_the_revisions_of_this_repository_upgrade_and_downgrade_the_first_release(fresh_database, monkeypatch):
    def stored():
        with connect(url).connect() as connection:
            queries = (sa.text(f"SELECT * FROM sqlqueue_{table} ORDER BY 1") for table in ("jobs", "failed_jobs", "keys"))
            return [connection.execute(query).mappings().all() for query in queries]

    url, config = fresh_database.url, Config(ROOT / "alembic.ini", stdout=io.StringIO())
    monkeypatch.setenv("SQLQUEUE_URL", url)
    command.upgrade(config, FIRST_REVISION)
    filled, before = Dump("0.1", "shop", fresh_database.name).insert_rows(url), stored()
    command.upgrade(config, "head")
    command.downgrade(config, FIRST_REVISION)
    assert stored() == before
    command.upgrade(config, "head")
    assert_whole(url, filled)


def test_the_printed_sql_upgrades_the_first_release(fresh_database):
    filled = load("0.1", "shop", fresh_database)
    statements = TODAY.sqlqueue("migrate", "--sql", url=fresh_database.url).split(";\n")[:-1]
    with connect(fresh_database.url).begin() as connection:
        for statement in statements:
            connection.exec_driver_sql(statement)
    assert_whole(fresh_database.url, filled)


def test_an_upgrade_that_is_interrupted_after_each_statement_goes_on(fresh_database):
    filled = load("0.1", "shop", fresh_database)
    engine, seen = connect(fresh_database.url), set()

    @sa.event.listens_for(engine, "after_cursor_execute")
    def interrupt(connection, cursor, statement, parameters, *_):
        if statement.split()[0] in ("CREATE", "ALTER", "DROP", "INSERT", "UPDATE", "DELETE") and (statement, str(parameters)) not in seen:
            seen.add((statement, str(parameters)))
            raise InterruptedError

    with Queue(fresh_database.url) as queue:
        for number in itertools.count():
            try:
                migrate(engine, queue)
                break
            except InterruptedError:
                with engine.connect() as connection:
                    version = recorded_version(connection, "sqlqueue_", None)
                if (version or 0) >= 4:  # MySQL and MariaDB commit each step
                    assert Worker(queue, queues=["unused"], stop_when_empty=True).run() == 0
                else:
                    with pytest.raises(UnusableDatabase, match="sqlqueue migrate"):
                        Worker(queue, stop_when_empty=True).run()
                assert number < 200
    assert len(seen) > 20
    assert_whole(fresh_database.url, filled)


@pytest.mark.databases("sqlite")
def test_a_sqlite_that_cannot_drop_columns_is_upgraded_too(fresh_database):
    filled, engine = load("0.1", "shop", fresh_database), connect(fresh_database.url)
    engine.connect().close()
    engine.dialect.server_version_info = (3, 31, 0)
    migrate(engine, Queue())
    assert_whole(fresh_database.url, filled)


@pytest.mark.databases("sqlite")
def test_tables_that_were_made_without_alembic_are_left_to_install_by_autogenerate(fresh_database, tmp_path):
    url, project = fresh_database.url, Project(tmp_path / "shop")
    filled = load("0.1", "shop", fresh_database)
    config = project.config(url, Queue().metadata, include_object=lambda item, name, *_: name not in ("runs", "orders"))
    command.check(config)
    TODAY.sqlqueue("install", cwd=project.directory)
    command.upgrade(config, "head")
    assert_whole(url, filled)


def test_order_limits_and_exactly_once_hold_with_old_and_new_workers_together(fresh_database, last_release):
    url, name, fleet = fresh_database.url, last_release.name, (last_release, TODAY)
    TODAY.sqlqueue("migrate", url=url)
    TODAY.call("shop", "create_runs", url)
    engine = sa.create_engine(url, connect_args={"timeout": 60} if fresh_database.name == "sqlite" else {})

    def runs():
        with engine.connect() as connection:
            return connection.execute(sa.text("SELECT label, worker, began, ended FROM runs ORDER BY began")).all()

    with Queue(url) as queue, ExitStack() as stack:
        for release in fleet:
            worker = release.start("-m", "sqlqueue", "work", "--app", "shop:queue", "--concurrency", "2", "--poll-max", "0.02", url=url)
            stack.callback(worker.communicate)
            stack.callback(worker.terminate)
        eventually(lambda: len(queue.workers()) == 2)
        for release in fleet:
            release.call("shop", "push_mixed", url)
        eventually(lambda: len(runs()) >= 260 and not queue.stats())
    done = runs()
    assert len(done) == len({run.label for run in done}) == 260
    assert {run.worker for run in done} == {name, "today"}
    for kind in ("limited", f"ordered {name}", "ordered today"):
        for earlier, later in itertools.pairwise(run for run in done if run.label.startswith(kind)):
            assert earlier.ended <= later.began
            assert kind == "limited" or earlier.label < later.label


def test_tables_with_a_prefix_and_a_schema_are_upgraded(fresh_database):
    url, engine = fresh_database.url, connect(fresh_database.url)
    schema = {"postgresql": "work", "sqlite": "main"}.get(fresh_database.name, engine.url.database)
    load("0.1", "prefix", fresh_database)
    TODAY.sqlqueue("migrate", "--prefix", "shop_", "--schema", schema, url=url)
    with Queue(url, prefix="shop_", schema=schema) as queue:
        with queue.begin() as session:
            assert not queue.once(session, "welcome")
            queue.job(name="job")(lambda: None).push(session)
        worker = Worker(queue, stop_when_empty=True)
        assert (worker.run(), +worker.summary.counts) == (0, {"done": 2})
