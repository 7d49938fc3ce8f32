"""
`sqlqueue install` with Flask-Migrate and Flask-Alembic, whose settings are in the application.
"""

import os
from pathlib import Path
from unittest import mock

import pytest

from tests.migrations.layouts import failure_of, has_tables, install, next_command, shell, write, written_by
from tests.support.cli import directory

__all__ = ["directory"]

pytestmark = pytest.mark.integration

APP = """
from pathlib import Path

from flask import Flask
from flask_alembic import Alembic
from flask_migrate import Migrate
from flask_sqlalchemy import SQLAlchemy
from sqlqueue import Queue

HERE = Path(__file__).parent
db = SQLAlchemy()
queue = Queue()

def create_app():
    app = Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = f"sqlite:///{HERE}/shop.db"
    app.config["SQLALCHEMY_BINDS"] = {"jobs": f"sqlite:///{HERE}/jobs.db"}
    db.init_app(app)
    EXTENSION
    with app.app_context():
        queue.reconfigure(db.engines[BIND])
    app.queue = queue
    return app
"""
READS_THE_APP = """
from flask import current_app

revision = "old"
down_revision = None
NAME = current_app.name

def upgrade():
    pass
"""


@pytest.fixture(autouse=True)
def environment(directory):
    with mock.patch.dict(os.environ):
        os.environ.pop("FLASK_APP", None)
        yield


def start(file="wsgi.py", extension="Migrate(app, db)", *, bind=None, folder="migrations", template="flask"):
    from alembic import command
    from flask_migrate import Config

    write(file, APP.replace("EXTENSION", extension).replace("BIND]", f"{bind!r}]"))
    if folder is not None:
        command.init(Config(f"{folder}/alembic.ini"), folder, template=template)


@pytest.mark.parametrize(
    ("bind", "options", "expected"),
    [
        (None, "", "shop.db"),
        ("jobs", "--app wsgi:queue", "jobs.db"),
        (None, "--app wsgi:queue --url sqlite:///jobs.db", "jobs.db"),
    ],
)
def test_with_several_databases_only_that_of_the_queue_gets_the_tables(bind, options, expected):
    start(bind=bind, template="flask-multidb")
    shell(next_command(install(*options.split())))
    assert [file for file in ("shop.db", "jobs.db") if has_tables(file)] == [expected]


def test_a_url_that_no_bind_has_is_refused():
    start(template="flask-multidb")
    assert "none of the databases default, jobs" in failure_of("--url", "sqlite:///other.db")[0]


def test_a_revision_may_read_the_application_however_it_is_named():
    start("acme.py")
    write("migrations/versions/old.py", READS_THE_APP)
    assert "set FLASK_APP" in failure_of()[0]
    assert next_command(install(env={"FLASK_APP": "acme"})) == "flask db upgrade"
    shell(next_command(install("--app", "acme.create_app()")))
    assert has_tables("shop.db")


def test_the_folder_and_the_command_come_from_the_application():
    start("api/wsgi.py", "Migrate(app, db, directory='db/changes', command='schema')", folder="api/db/changes")
    shell(next_command(install("--dir", "api")))
    assert has_tables("api/shop.db")


def test_a_second_folder_is_passed_on_to_flask():
    start(folder="other")
    write("other/versions/old.py", READS_THE_APP)
    assert next_command(install("--dir", "other")) == "flask db upgrade -d other"


def test_env_py_need_not_mention_flask():
    start()
    write("migrations/env.py", "from wsgi import db")
    write("migrations/versions/old.py", READS_THE_APP)
    assert next_command(install()) == "flask db upgrade"


def test_an_application_that_cannot_start_is_not_needed_in_a_plain_project():
    start(extension="raise SystemExit('no secret key')")
    result = install()
    assert next_command(result) == "flask db upgrade"
    assert "no secret key" in result.stderr


def test_inside_the_folder_of_scripts_the_next_command_leaves_it(monkeypatch):
    start()
    monkeypatch.chdir("migrations")
    assert next_command(install()) == "cd .. && flask db upgrade"


def test_an_application_without_its_folder_is_told_to_create_it():
    start(folder=None)
    assert "flask db init" in failure_of()[0]


def test_a_given_folder_comes_before_that_of_flask_alembic(directory):
    start(extension="Alembic(app)", folder="other")
    assert written_by(install("--dir", "other")).parent == directory / "other/versions"


def test_an_application_that_runs_its_server_at_import_does_not_start_it(monkeypatch):
    start(extension="Migrate(app, db, command='schema'); app.run()")
    monkeypatch.delenv("FLASK_RUN_FROM_CLI", raising=False)
    monkeypatch.setattr("werkzeug.serving.run_simple", lambda *_, **__: pytest.fail("the server was started"))
    assert next_command(install()) == "flask schema upgrade"


def test_a_project_of_plain_alembic_does_not_import_the_application():
    start(extension="(HERE / 'imported').touch()")
    write("alembic.ini", "[alembic]\nscript_location = migrations")
    Path("migrations/alembic.ini").unlink()
    assert next_command(install()) == "alembic upgrade head"
    assert not Path("imported").exists()


def test_flask_alembic_goes_on_in_its_default_branch(directory):
    start("acme/__init__.py", "Alembic(app)", folder=None)
    os.environ["FLASK_APP"] = "acme"
    first = written_by(install())
    assert first.parent == directory / "acme/migrations"
    write("acme/migrations/plugin.py", f"{READS_THE_APP}\nbranch_labels = ['plugin']")
    result = install("--prefix", "mail_")
    assert first.name[:12] in written_by(result).read_text()
    shell(next_command(result))
    assert has_tables("acme/shop.db")


def test_flask_alembic_with_several_databases():
    engines = "{'default': db.engine, 'jobs': db.engines['jobs']}"
    metadatas = "{'default': db.metadata, 'jobs': db.metadatas['jobs']}"
    start(extension=f"with app.app_context(): Alembic(app, engines={engines}, metadatas={metadatas})", bind="jobs", folder=None)
    shell(next_command(install("--app", "wsgi:create_app()")))
    assert [file for file in ("shop.db", "jobs.db") if has_tables(file)] == ["jobs.db"]
