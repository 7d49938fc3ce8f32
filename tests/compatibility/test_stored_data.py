"""
What a release has stored opens whole today, and its workers and producers work beside today's.
"""

import io
import itertools
import re
from contextlib import ExitStack

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config

from sqlqueue import Queue, UnusableDatabase, Worker, migrations
from sqlqueue.install import migrate
from sqlqueue.migrations import recorded_version
from tests.compatibility.cases import CASES, LAST_IN_GATE
from tests.compatibility.stored import PROBED
from tests.support.installing import Project, connect, difference, table_names, tables_of
from tests.support.releases import LAST_RELEASE, ROOT, TODAY
from tests.support.workers import eventually

pytestmark = pytest.mark.compatibility


def create_and_fill(release, url):
    release.sqlqueue(*(("install", "--apply") if release.name == "0.1" else ("migrate",)), url=url)
    return release.shop("fill", url)


def assert_finishes(release, url, filled):
    found = release.shop("finish", url)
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


REVOCATION = re.compile(r"DO \$\$ DECLARE held record;.*?END \$\$;\n\n", re.DOTALL)
"""It follows the steps, and changes no table."""
PRINT_STEPS = """
import sys
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlqueue import migrations
for dialect in ("postgresql", "mysql", "mariadb", "sqlite"):
    op = Operations(MigrationContext.configure(dialect_name=dialect, opts={"as_sql": True, "literal_binds": True}))
    migrations.upgrade(op, int(sys.argv[1]))
    migrations.downgrade(op, int(sys.argv[1]))
"""


@pytest.mark.parametrize("name", CASES[1:])
def test_the_migration_steps_of_a_release_are_frozen(built, name):
    version = built(name).python("-c", "from sqlqueue import migrations; print(migrations.VERSION)")
    scripts = (REVOCATION.sub("", one.python("-c", PRINT_STEPS, version)) for one in (built(name), TODAY))
    # Older releases of SQLAlchemy print a table's options in any order.
    released, today = ([sorted(line.rstrip(";").replace(")", ") ").split()) for line in script.splitlines()] for script in scripts)
    assert ["CREATE", "TABLE", "sqlqueue_jobs"] in [words[1:] for words in released]
    assert today == released


def test_migrate_upgrades_what_a_release_has_stored(fresh_database, release):
    filled = create_and_fill(release, fresh_database.url)
    assert not TODAY.sqlqueue("migrate", url=fresh_database.url).startswith("created")
    assert_whole(fresh_database.url, filled)


def test_today_runs_on_the_tables_of_the_last_release_without_a_migration(fresh_database, built):
    filled = create_and_fill(built(LAST_RELEASE), fresh_database.url)
    assert_finishes(TODAY, fresh_database.url, filled)


def test_the_last_release_runs_on_the_newest_tables(fresh_database, built):
    url = fresh_database.url
    last = built(LAST_RELEASE)
    TODAY.sqlqueue("migrate", url=url)
    assert_finishes(last, url, create_and_fill(last, url))


@pytest.mark.sampled
def test_install_upgrades_an_alembic_project_and_its_history_replays(fresh_database, release, tmp_path):
    url, project = fresh_database.url, Project(tmp_path / "shop")
    config = project.config(url)
    release.sqlqueue("install", cwd=project.directory)
    command.upgrade(config, "head")
    filled = release.shop("fill", url)
    TODAY.sqlqueue("install", cwd=project.directory)
    command.upgrade(config, "head")
    assert_whole(url, filled)
    command.downgrade(config, "base")
    assert table_names(url) == {"alembic_version"}
    command.upgrade(config, "head")
    assert difference(url, tables_of()) == []


def test_the_revisions_of_this_repository_upgrade_and_downgrade_the_first_release(fresh_database, built, monkeypatch):
    url, first = fresh_database.url, built("0.1")
    monkeypatch.setenv("SQLQUEUE_URL", url)
    first.python("-m", "alembic", "upgrade", "head", url=url, cwd=first.source)
    filled, config = first.shop("fill", url), Config(ROOT / "alembic.ini", stdout=io.StringIO())
    command.upgrade(config, "head")
    command.downgrade(config, "3f7c1d08a95e")
    assert first.shop("probe", url).items() >= PROBED.items()
    command.upgrade(config, "head")
    assert_whole(url, filled)


def test_the_printed_sql_upgrades_the_first_release(fresh_database, built):
    filled = create_and_fill(built("0.1"), fresh_database.url)
    statements = TODAY.sqlqueue("migrate", "--sql", url=fresh_database.url).split(";\n")[:-1]
    with connect(fresh_database.url).begin() as connection:
        for statement in statements:
            connection.exec_driver_sql(statement)
    assert_whole(fresh_database.url, filled)


def test_an_upgrade_that_is_interrupted_after_each_statement_goes_on(fresh_database, built):
    filled = create_and_fill(built("0.1"), fresh_database.url)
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
                if version:  # MySQL and MariaDB commit each step, and version 1 is usable
                    assert Worker(queue, queues=["unused"], stop_when_empty=True).run() == 0
                else:
                    with pytest.raises(UnusableDatabase, match="sqlqueue migrate"):
                        Worker(queue, stop_when_empty=True).run()
                assert number < 200
    assert len(seen) > 20
    assert_whole(fresh_database.url, filled)


@pytest.mark.databases("sqlite")
def test_a_sqlite_that_cannot_drop_columns_is_upgraded_too(fresh_database, built):
    filled, engine = create_and_fill(built("0.1"), fresh_database.url), connect(fresh_database.url)
    engine.connect().close()
    engine.dialect.server_version_info = (3, 31, 0)
    migrate(engine, Queue())
    assert_whole(fresh_database.url, filled)


@pytest.mark.databases("sqlite")
def test_tables_that_were_made_without_alembic_are_left_to_install_by_autogenerate(fresh_database, built, tmp_path):
    url, project = fresh_database.url, Project(tmp_path / "shop")
    filled = create_and_fill(built("0.1"), url)
    config = project.config(url, Queue().metadata, include_object=lambda item, name, *_: name not in ("runs", "orders"))
    command.check(config)
    TODAY.sqlqueue("install", cwd=project.directory)
    command.upgrade(config, "head")
    assert_whole(url, filled)


@pytest.mark.sampled
@pytest.mark.parametrize("name", LAST_IN_GATE)
@pytest.mark.parametrize("tables", ["old tables", "new tables"])
def test_order_limits_and_exactly_once_hold_with_old_and_new_workers_together(fresh_database, built, name, tables):
    url, fleet = fresh_database.url, (built(name), TODAY)
    fleet[tables == "new tables"].sqlqueue("migrate", url=url)
    TODAY.shop("create_runs", url)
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
            release.shop("push_mixed", url)
        eventually(lambda: len(runs()) >= 260 and not queue.stats())
    done = runs()
    assert len(done) == len({run.label for run in done}) == 260
    assert {run.worker for run in done} == {name, "today"}
    for kind in ("limited", f"ordered {name}", "ordered today"):
        for earlier, later in itertools.pairwise(run for run in done if run.label.startswith(kind)):
            assert earlier.ended <= later.began
            assert kind == "limited" or earlier.label < later.label


FILL_ELSEWHERE = """
import sys
from sqlqueue import Queue
queue = Queue(sys.argv[1], prefix="shop_", schema=sys.argv[2])
with queue.begin() as session:
    queue.push_named(session, "job", {})
    queue.once(session, "welcome")
"""


def test_tables_with_a_prefix_and_a_schema_are_upgraded(fresh_database, built):
    url, engine = fresh_database.url, connect(fresh_database.url)
    schema = {"postgresql": "work", "sqlite": "main"}.get(fresh_database.name, engine.url.database)
    if fresh_database.name == "postgresql":
        with engine.begin() as connection:
            connection.execute(sa.schema.CreateSchema(schema))
    names = ("--prefix", "shop_", "--schema", schema)
    built("0.1").sqlqueue("install", "--apply", *names, url=url)
    built("0.1").python("-c", FILL_ELSEWHERE, url, schema)
    TODAY.sqlqueue("migrate", *names, url=url)
    with Queue(url, prefix="shop_", schema=schema) as queue:
        with queue.begin() as session:
            assert not queue.once(session, "welcome")
            queue.job(name="job")(lambda: None).push(session)
        worker = Worker(queue, stop_when_empty=True)
        assert (worker.run(), +worker.summary.counts) == (0, {"done": 2})
