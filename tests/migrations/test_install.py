from __future__ import annotations

import io
import py_compile
import re
import subprocess
import sys
from importlib.metadata import entry_points
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.script import ScriptDirectory
from click.testing import CliRunner

from sqlqueue import Queue
from sqlqueue.cli import main
from sqlqueue.install import InstallError, migrate, render_sql, write_revision
from tests.support.installing import (
    USERS,
    Project,
    autogenerate,
    connect,
    describe,
    difference,
    run_script,
    table_names,
    tables_of,
)
from tests.support.internals import OFFLINE_URLS, POSTGRESQL_STORAGE, Tables, build_tables
from tests.support.servers import Database

pytestmark = pytest.mark.sampled

PREFIXES = ["order", "work queue", "Select", "a-b_", ""]


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path / "shop")


@pytest.fixture
def tables() -> Tables:
    return tables_of()


# The DDL


@pytest.mark.integration
@pytest.mark.parametrize("prefix", ["sqlqueue_", *PREFIXES])
def test_the_printed_ddl_makes_what_the_tables_are(fresh_database: Database, prefix: str) -> None:
    tables = tables_of(prefix)
    run_script(fresh_database.url, render_sql(tables, fresh_database.name))
    assert table_names(fresh_database.url) >= {table.name for table in tables.all}
    assert difference(fresh_database.url, tables) == []


def test_the_printed_ddl_makes_what_create_all_makes(fresh_database: Database, tables: Tables) -> None:
    run_script(fresh_database.url, render_sql(tables, fresh_database.name))
    printed = describe(fresh_database.url)
    tables.metadata.drop_all(connect(fresh_database.url))
    tables.metadata.create_all(connect(fresh_database.url))
    assert describe(fresh_database.url) == printed != []


def test_only_postgresql_gets_the_storage_settings(tables: Tables) -> None:
    having = [name for name in OFFLINE_URLS if POSTGRESQL_STORAGE in render_sql(tables, name)]
    assert having == ["postgresql"]


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(("prefix", "schema"), [*((prefix, None) for prefix in PREFIXES), ("Select", "Some where")])
def test_the_key_of_the_jobs_has_room_for_a_second_entry_of_each(fresh_database: Database, prefix: str, schema: str | None) -> None:
    tables = tables_of(prefix, schema)
    with connect(fresh_database.url).begin() as connection:
        if schema is not None:
            connection.execute(sa.schema.CreateSchema(schema))
        tables.metadata.create_all(connection)
        options = "SELECT reloptions FROM pg_class JOIN pg_index ON indexrelid = oid WHERE indisprimary AND reloptions IS NOT NULL"
        assert connection.scalars(sa.text(options)).all() == [["fillfactor=50"]]


def test_an_application_may_name_keys_itself(fresh_database: Database, project: Project) -> None:
    tables = build_tables(sa.MetaData(naming_convention={"pk": "key_of_%(table_name)s", "ix": "ix_%(table_name)s_%(column_0_name)s"}))
    engine = connect(fresh_database.url)
    migrate(engine, tables)
    made = describe(fresh_database.url)
    tables.metadata.drop_all(engine)
    tables.metadata.create_all(engine)
    assert describe(fresh_database.url) == made


@pytest.mark.integration
def test_ddl_needs_no_driver() -> None:
    code = """
import sys
sys.modules.update(dict.fromkeys(["psycopg", "pymysql"]))
import sqlalchemy as sa
from sqlqueue._database.schema import build_tables
from sqlqueue._database.dialects.urls import OFFLINE_URLS
from sqlqueue.install import render_sql
print(sum("CREATE TABLE" in render_sql(build_tables(sa.MetaData()), name) for name in OFFLINE_URLS))
"""
    done = subprocess.run([sys.executable, "-c", code], cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("4\n", "")


# The revision


def test_an_empty_project_gets_its_first_revision(project: Project, tables: Tables) -> None:
    path = write_revision(tables, project.directory).path
    assert path.parent == project.versions
    assert list(project.parents().values()) == [None]


def test_the_revision_comes_after_the_one_head(project: Project, tables: Tables) -> None:
    orders = project.add_orders()
    before = project.files()
    path = write_revision(tables, project.directory).path
    added = set(project.parents()) - {orders}
    assert project.parents() == {orders: None, added.pop(): orders}
    assert project.files() == before | {path.name: path.read_bytes()}


def test_several_heads_ask_for_a_choice_and_write_nothing(project: Project, tables: Tables) -> None:
    heads = [project.add("one"), project.add("two", head="base", splice=True)]
    before = project.files()
    with pytest.raises(InstallError, match=r"2 heads: .*; choose one with --head") as caught:
        write_revision(tables, project.directory)
    assert all(head in str(caught.value) for head in heads)
    assert project.files() == before


def test_the_chosen_head_is_taken(project: Project, tables: Tables) -> None:
    first, second = project.add("one"), project.add("two", head="base", splice=True)
    write_revision(tables, project.directory, head=second[:6])
    assert sorted(map(str, project.parents().values())) == sorted(["None", "None", second])
    assert first in ScriptDirectory.from_config(project.config()).get_heads()


def test_a_branch_is_chosen_by_its_label(project: Project, tables: Tables) -> None:
    project.add("one")
    labelled = project.add("two", head="base", splice=True, branch_label="shop")
    write_revision(tables, project.directory, head="shop@head")
    assert labelled in project.parents().values()


@pytest.mark.parametrize("head", ["nowhere", "old"])
def test_what_is_not_a_head_is_refused(project: Project, tables: Tables, head: str) -> None:
    old = project.add("one")
    project.add("two")
    before = project.files()
    with pytest.raises(InstallError, match=r"Can't locate revision|is not a head revision"):
        write_revision(tables, project.directory, head=old if head == "old" else head)
    assert project.files() == before


def test_a_second_run_says_so_and_writes_nothing(project: Project, tables: Tables) -> None:
    project.add("one")
    path = write_revision(tables, project.directory).path
    project.add("after")
    project.add("aside", head="base", splice=True)
    before = project.files()
    again = write_revision(tables, project.directory)
    assert (again.path, again.is_new) == (path, False)
    assert project.files() == before


def test_a_reformatted_revision_is_still_found(project: Project, tables: Tables) -> None:
    path = write_revision(tables, project.directory).path
    path.write_text(path.read_text().replace("upgrade(op, version=5", "upgrade(\n    op,\n    version = 5"))
    assert not write_revision(tables, project.directory).is_new


def test_another_prefix_or_schema_is_another_queue(project: Project, tables: Tables) -> None:
    for other in (tables, tables_of("second_"), tables_of(schema="jobs"), tables_of(schema="more")):
        write_revision(other, project.directory)
    assert len(project.files()) == 4
    for other in (tables, tables_of("second_"), tables_of(schema="jobs"), tables_of(schema="more")):
        assert not write_revision(other, project.directory).is_new


@pytest.mark.parametrize("schema", [None, "Select"])
@pytest.mark.parametrize("prefix", ["sqlqueue_", *PREFIXES])
def test_the_revision_calls_two_functions(project: Project, prefix: str, schema: str | None) -> None:
    path = write_revision(tables_of(prefix, schema), project.directory).path
    py_compile.compile(str(path), doraise=True)
    assert path.read_text().count("migrations.") == 2


def test_the_projects_own_template_and_file_names_are_used(project: Project, tables: Tables) -> None:
    project.set_option("file_template", "%%(year)d-%%(slug)s_%%(rev)s")
    project.edit_template("def upgrade()", "# by the book\ndef upgrade()")
    path = write_revision(tables, project.directory).path
    assert path.name[4:].startswith("-sqlqueue_tables_version_5_")
    assert "# by the book" in path.read_text()


def test_two_queues_have_two_files_whatever_the_file_names_are(project: Project, tables: Tables) -> None:
    project.set_option("file_template", "%%(slug)s")
    paths = {write_revision(other, project.directory).path for other in (tables, tables_of("second_"), tables_of(schema="jobs"))}
    assert len(paths) == len(project.files()) == 3


def test_a_directory_without_alembic_says_what_else_can_be_done(tmp_path: Path, tables: Tables) -> None:
    with pytest.raises(InstallError, match=r"no alembic\.ini in .*--dir.*`alembic init`.*sqlqueue migrate"):
        write_revision(tables, tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_a_directory_that_is_not_there_is_named(tmp_path: Path, tables: Tables) -> None:
    with pytest.raises(InstallError, match=r"no such directory: .*nowhere"):
        write_revision(tables, tmp_path / "nowhere")


def test_broken_projects_get_one_line(project: Project, tables: Tables) -> None:
    broken = project.versions / "broken.py"
    for code, reason in (("import nowhere_to_be_found", "ModuleNotFoundError"), ("revision = (", "SyntaxError")):
        broken.write_text(code)
        with pytest.raises(InstallError, match=f"Alembic cannot use the project in .*: {reason}") as caught:
            write_revision(tables, project.directory)
        assert "\n" not in str(caught.value)
    broken.unlink()
    project.set_option("script_location", "elsewhere")
    with pytest.raises(InstallError, match="Path doesn't exist"):
        write_revision(tables, project.directory)


def test_relative_paths_mean_the_project_whatever_the_current_directory(project: Project, tables: Tables) -> None:
    project.set_option("script_location", "migrations")
    project.set_option("prepend_sys_path", ".")
    before = Path.cwd()
    path = write_revision(tables, project.directory).path
    assert path.parent == project.versions
    assert Path.cwd() == before


def test_the_directory_may_be_relative(project: Project, tables: Tables, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(project.directory.parent)
    assert write_revision(tables, Path("shop")).path.parent == project.versions


def test_an_ini_inside_the_script_directory_is_understood(project: Project, tables: Tables) -> None:
    project.set_option("script_location", None)
    project.ini.rename(project.scripts / "alembic.ini")
    assert write_revision(tables, project.scripts).path.parent == project.versions


def test_a_project_configured_in_pyproject_is_found(project: Project, tables: Tables) -> None:
    project.ini.unlink()
    (project.directory / "pyproject.toml").write_text('[tool.alembic]\nscript_location = "%(here)s/migrations"\n')
    assert write_revision(tables, project.directory).path.parent == project.versions


def test_a_pyproject_without_alembic_is_no_project(tmp_path: Path, tables: Tables) -> None:
    (tmp_path / "pyproject.toml").write_text("[tool.other]\n")
    with pytest.raises(InstallError, match=r"no alembic\.ini"):
        write_revision(tables, tmp_path)


def test_nothing_is_printed(project: Project, tables: Tables, capfd: pytest.CaptureFixture[str]) -> None:
    capfd.readouterr()
    write_revision(tables, project.directory)
    assert capfd.readouterr() == ("", "")


# The revision at work


def check_life_of_a_revision(project: Project, url: str, tables: Tables, **options: Any) -> list[str]:
    """Install, upgrade, check, downgrade; returns what the database said in between."""
    schema = tables.jobs.schema
    names = {table.name for table in tables.all}
    project.add_orders()
    write_revision(tables, project.directory)
    config = project.config(url, tables.metadata, **options)
    command.upgrade(config, "head")
    assert table_names(url, schema) >= names
    command.check(config)
    made = describe(url)
    command.downgrade(config, "base")
    assert table_names(url) | table_names(url, schema) == {"alembic_version"}
    return made


def test_upgrade_makes_what_create_all_makes_and_downgrade_removes_it(fresh_database: Database, project: Project, tables: Tables) -> None:
    url = fresh_database.url
    made = check_life_of_a_revision(project, url, tables)
    USERS.create_all(connect(url))
    tables.metadata.create_all(connect(url))
    assert describe(url) == made


@pytest.mark.databases("mariadb")
def test_the_same_under_the_dialect_called_mariadb(fresh_database: Database, project: Project, tables: Tables) -> None:
    made = check_life_of_a_revision(project, fresh_database.mariadb_url, tables)
    USERS.create_all(connect(fresh_database.url))
    tables.metadata.create_all(connect(fresh_database.url))
    assert describe(fresh_database.url) == made


@pytest.mark.integration
@pytest.mark.parametrize("prefix", PREFIXES)
def test_odd_prefixes_live_as_well(fresh_database: Database, project: Project, prefix: str) -> None:
    check_life_of_a_revision(project, fresh_database.url, tables_of(prefix))


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("prefix", ["sqlqueue_", "Select"])
def test_a_schema_of_any_name_works(fresh_database: Database, project: Project, prefix: str) -> None:
    tables = tables_of(prefix, "Select")
    with connect(fresh_database.url).begin() as connection:
        connection.execute(sa.schema.CreateSchema("Select"))
    check_life_of_a_revision(project, fresh_database.url, tables, include_schemas=True)
    run_script(fresh_database.url, render_sql(tables, fresh_database.name))
    assert difference(fresh_database.url, tables) == []


def test_check_finds_no_difference_with_one_metadata_for_both(fresh_database: Database, project: Project) -> None:
    shared = sa.MetaData()
    tables = build_tables(shared)
    write_revision(tables, project.directory)
    config = project.config(fresh_database.url)
    config.attributes["options"] = {"target_metadata": shared}
    command.upgrade(config, "head")
    command.check(config)


# Autogenerate

ENV_KNOWS = [pytest.param(False, id="env.py does not know the tables"), pytest.param(True, id="env.py knows the tables")]


def test_alembic_finds_the_plugin() -> None:
    found = entry_points(group="alembic.plugins", name="alembic.autogenerate.sqlqueue")
    assert found, "install this package again: it has got another entry point"
    [entry_point] = found
    plugin = entry_point.load()
    assert isinstance(plugin, ModuleType)


def test_an_autogenerated_revision_creates_the_tables_in_plain_sqlalchemy(fresh_database: Database, project: Project) -> None:
    tables = tables_of()
    config = project.config(fresh_database.url, tables.metadata)
    code = autogenerate(project, config)
    assert "op.create_table('sqlqueue_jobs'" in code
    assert not re.findall(r"import .*sqlqueue|sqlqueue\.", code)
    command.upgrade(config, "head")
    command.check(config)
    assert table_names(fresh_database.url) >= {table.name for table in tables.all}


@pytest.mark.integration
@pytest.mark.parametrize("known", ENV_KNOWS)
@pytest.mark.parametrize("prefix", ["sqlqueue_", *PREFIXES])
def test_autogenerate_finds_nothing_to_do_after_install(fresh_database: Database, project: Project, prefix: str, known: bool) -> None:
    tables = tables_of(prefix)
    project.add_orders()
    write_revision(tables, project.directory)
    config = project.config(fresh_database.url, *([tables.metadata] if known else []))
    command.upgrade(config, "head")
    command.check(config)
    assert "op." not in autogenerate(project, config)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("known", ENV_KNOWS)
@pytest.mark.parametrize(
    "searched",
    [
        pytest.param(False, id="only the default schema is compared"),
        pytest.param(True, id="all schemas are compared"),
    ],
)
def test_autogenerate_finds_nothing_to_do_in_a_schema_of_their_own(
    fresh_database: Database, project: Project, known: bool, searched: bool
) -> None:
    engine = connect(fresh_database.url)
    schema = f"{engine.url.database}_jobs"  # on MySQL and MariaDB this is another database of the server
    tables = tables_of("work queue", schema)
    with engine.begin() as connection:
        connection.execute(sa.schema.CreateSchema(schema))
    try:
        write_revision(tables, project.directory)
        metadata = [tables.metadata] if known else []
        USERS.create_all(engine)
        config = project.config(
            fresh_database.url,
            *metadata,
            include_schemas=searched,
            include_name=lambda name, kind, _: kind != "schema" or name in {None, schema},
        )
        command.upgrade(config, "head")
        command.check(config)
    finally:
        with engine.begin() as connection:
            connection.execute(sa.schema.DropSchema(schema, cascade=engine.dialect.name == "postgresql"))


def test_autogenerate_still_drops_the_applications_own_tables(fresh_database: Database, project: Project, tables: Tables) -> None:
    engine = connect(fresh_database.url)
    own = sa.MetaData()
    for name in ("sqlqueue_notes", "print_jobs"):
        sa.Table(name, own, sa.Column("id", sa.Integer, primary_key=True))
    for metadata in (USERS, own, tables.metadata):
        metadata.create_all(engine)
    code = autogenerate(project, project.config(fresh_database.url))
    upgrade = code.partition("def downgrade")[0]
    assert sorted(re.findall(r"op\.drop_table\('(\w+)'", upgrade)) == ["print_jobs", "sqlqueue_notes"]


def forget_version(engine, tables):
    with engine.begin() as connection:
        connection.execute(sa.delete(tables.controls))


@pytest.mark.parametrize("prefix", ["sqlqueue_", ""])
def test_autogenerate_keeps_tables_that_have_lost_their_version(fresh_database, project, prefix):
    tables = tables_of(prefix)
    project.add_orders()
    write_revision(tables, project.directory)
    config = project.config(fresh_database.url)
    command.upgrade(config, "head")
    forget_version(connect(fresh_database.url), tables)
    assert "op." not in autogenerate(project, config)


@pytest.mark.parametrize("names_the_default_schema", [False, True])
def test_autogenerate_changes_declared_tables_without_a_version(fresh_database, project, names_the_default_schema):
    engine = connect(fresh_database.url)
    tables = tables_of(schema=sa.inspect(engine).default_schema_name if names_the_default_schema else None)
    migrate(engine, tables_of())
    forget_version(engine, tables)
    tables.controls.append_column(sa.Column("note", sa.Integer()))
    assert "op.add_column('sqlqueue_controls'" in autogenerate(project, project.config(fresh_database.url, tables.metadata))


def test_autogenerate_takes_no_table_of_the_application_for_ours(fresh_database, project):
    own = sa.MetaData()
    for name in ("access_controls", "access_jobs"):
        sa.Table(name, own, sa.Column("id", sa.Integer, primary_key=True), sa.Column("payload", sa.Text))
    own.create_all(connect(fresh_database.url))
    assert autogenerate(project, project.config(fresh_database.url)).count("op.drop_table('access_") == 2


@pytest.mark.parametrize("known", ENV_KNOWS)
def test_autogenerate_reports_only_the_tables_of_the_application(fresh_database, project, tables, caplog, known):
    engine = connect(fresh_database.url)
    migrate(engine, tables)
    sa.Table("print_jobs", sa.MetaData(), sa.Column("id", sa.Integer)).create(engine)
    tables.controls.append_column(sa.Column("note", sa.Integer()))
    with caplog.at_level("INFO", "alembic"):
        autogenerate(project, project.config(fresh_database.url, *([tables.metadata] if known else [])))
    reports = [message for message in caplog.messages if "Detected" in message or "sqlqueue_" in message]
    assert reports == ["Detected added table 'orders'", "Detected removed table 'print_jobs'"]


def statements_in(script: str) -> list[tuple[str, list[str]]]:
    """The statements of a script in order of their text, each with its table options sorted."""
    statements = (" ".join(part.split()) for part in re.sub(r"(?m)^--.*$", "", script).split(";\n"))
    parts = (part.replace(" )", ")").replace("COLLATE utf8mb4", "COLLATE=utf8mb4").rpartition(")") for part in statements)
    return sorted((definition, sorted(options.split())) for definition, _, options in parts if definition)


@pytest.mark.integration
@pytest.mark.parametrize("name", OFFLINE_URLS)
def test_the_offline_upgrade_is_the_printed_ddl(project: Project, tables: Tables, name: str) -> None:
    write_revision(tables, project.directory)
    config = project.config(OFFLINE_URLS[name])
    command.upgrade(config, "head", sql=True)
    assert isinstance(config.output_buffer, io.StringIO)
    printed = statements_in(render_sql(tables, name))
    assert [statement for statement in statements_in(config.output_buffer.getvalue()) if "sqlqueue_" in statement[0]] == printed


# Without Alembic


def test_migrate_creates_the_tables_once(fresh_database: Database, tables: Tables) -> None:
    engine = connect(fresh_database.url)
    assert migrate(engine, tables) == 0
    assert difference(fresh_database.url, tables) == []
    assert migrate(engine, tables) == 5
    with engine.begin() as connection:
        connection.execute(sa.delete(tables.controls))
        connection.execute(sa.insert(tables.keys), [{"key": key} for key in ("once:old", "once:/new", "once:both", "once:/both")])
    tables.history.drop(engine)
    assert [migrate(engine, tables), migrate(engine, tables)] == [0, 5], "tables without a version are completed and taken over"
    assert difference(fresh_database.url, tables) == []
    with engine.connect() as connection:
        assert set(connection.scalars(sa.select(tables.keys.c.key))) == {"once:/old", "once:/new", "once:/both"}


def test_migrate_leaves_a_table_of_the_application_with_the_same_name_alone(fresh_database):
    engine = connect(fresh_database.url)
    sa.Table("print_jobs", sa.MetaData(), sa.Column("id", sa.Integer, primary_key=True)).create(engine)
    with pytest.raises(InstallError, match=r"print_jobs exists.*another prefix"):
        migrate(engine, Queue(prefix="print_"))
    assert table_names(fresh_database.url) == {"print_jobs"}


def test_a_revision_leaves_tables_that_have_its_version_already(fresh_database: Database, project: Project, tables: Tables) -> None:
    tables.metadata.create_all(connect(fresh_database.url))
    write_revision(tables, project.directory)
    config = project.config(fresh_database.url)
    command.upgrade(config, "head")
    command.downgrade(config, "base")
    assert table_names(fresh_database.url) == {"alembic_version"}


def test_autogenerate_leaves_the_next_version_to_install(fresh_database: Database, project: Project, tables: Tables) -> None:
    tables.metadata.create_all(connect(fresh_database.url))
    USERS.create_all(connect(fresh_database.url))
    tables.controls.append_column(sa.Column("note", sa.Integer()))
    config = project.config(fresh_database.url, tables.metadata)
    command.check(config)


@pytest.mark.parametrize("template", ["%%(year)d", "revision", "%%(rev).0sx", "%%(year)d/%%(slug).0sx"])
def test_a_file_template_without_the_revision_never_overwrites_a_file(project: Project, tables: Tables, template: str) -> None:
    """H3: the user's revision stays as it is."""
    project.set_option("file_template", template)
    project.set_option("recursive_version_locations", "true")
    theirs = project.add("orders")
    (path,) = project.versions.rglob("*.py")
    before = path.read_bytes()
    written = write_revision(tables, project.directory).path
    assert path.read_bytes() == before
    assert set(project.versions.rglob("*.py")) == {path, written}
    assert set(project.parents().values()) == {None, theirs}


def test_a_file_template_without_the_revision_is_followed_if_the_name_is_free(project: Project, tables: Tables) -> None:
    project.set_option("file_template", "%%(slug)s")
    assert write_revision(tables, project.directory).path.name == "sqlqueue_tables_version_5.py"
    assert list(project.files()) == ["sqlqueue_tables_version_5.py"]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("given", "schemas", "used"), [(None, {None: "tenant"}, "tenant"), ("x", {"x": "y"}, "y"), ("x", {"x": None}, None)]
)
def test_the_revision_and_the_sql_follow_the_schema_translate_map(
    project: Project, monkeypatch: pytest.MonkeyPatch, given: str | None, schemas: dict[Any, Any], used: str | None
) -> None:
    application = ModuleType("translated")
    engine = connect(f"sqlite:///{project.directory}/shop.db").execution_options(schema_translate_map=schemas)
    vars(application)["queue"] = queue = Queue(engine, schema=given)
    monkeypatch.setitem(sys.modules, "translated", application)

    def run(*arguments: str) -> str:
        return CliRunner().invoke(main, [*arguments, "--app", "translated:queue"], catch_exceptions=False).stdout

    expected = render_sql(tables_of(schema=used), "postgresql")
    assert render_sql(queue, "postgresql") == run("migrate", "--sql", "--dialect", "postgresql") == expected
    assert run("install", "--dir", str(project.directory)).startswith("written")
    assert not write_revision(tables_of(schema=used), project.directory).is_new
    assert not write_revision(queue, project.directory).is_new
