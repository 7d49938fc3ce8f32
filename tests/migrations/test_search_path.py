"""
A project whose env.py creates all tables in a schema, by setting the search_path.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa
from alembic import command

from sqlqueue import Queue, UnusableDatabase, Worker
from tests.support.cli import directory, done, run
from tests.support.installing import Project, connect

__all__ = ["directory"]  # a fixture

pytestmark = pytest.mark.databases("postgresql")


@pytest.fixture
def url(fresh_database):
    with connect(fresh_database.url).begin() as connection:
        connection.execute(sa.text("CREATE SCHEMA app"))
    return fresh_database.url


@pytest.fixture
def project(directory, url):
    project = Project(directory)
    env = project.scripts / "env.py"
    setting = "poolclass=sa.NullPool, connect_args={'options': '-c search_path=app'}"
    env.write_text(env.read_text().replace("poolclass=sa.NullPool", setting))
    done("install")
    return project


def test_the_errors_name_the_schema_and_no_second_revision_is_written(project, url):
    command.upgrade(project.config(url), "head")
    advice = "give it Queue(schema='app'), which needs no further revision"
    assert advice in run("doctor", "--url", url).stdout
    assert advice in run("install", "--url", url).stderr
    with Queue(url) as queue, pytest.raises(UnusableDatabase, match="there are some in the schema app"):
        Worker(queue).run()
    assert "the project has this revision already" in done("install", "--url", url, "--schema", "app")
    assert len(project.files()) == 1
    assert run("doctor", "--url", url, "--schema", "app").exit_code == 0


@pytest.mark.parametrize("has_url", [True, False])
def test_no_revision_is_written_while_the_database_cannot_tell(project, url, has_url):
    result = run("install", "--schema", "app", *(["--url", url] if has_url else []))
    assert result.exit_code == 1
    assert "may already create the tables in the schema app" in result.stderr
    assert len(project.files()) == 1


@pytest.mark.parametrize(("first", "second", "count"), [(None, "public", 1), ("public", None, 1), (None, "app", 2), ("app", None, 2)])
def test_only_other_tables_get_another_revision(directory, url, first, second, count):
    def options(schema):
        return ["--url", url, *(["--schema", schema] if schema else [])]

    project = Project(directory)
    done("install", *options(first))
    command.upgrade(project.config(url), "head")
    done("migrate", *options(second))  # tables that exist do not prove that a revision has created them
    done("install", *options(second))
    assert len(project.files()) == count
