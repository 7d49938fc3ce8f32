"""
How the commands find the application: by its module alone, and from anywhere in its project.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote

import pytest
from alembic import command
from alembic.config import Config

from tests.support.cli import directory, done, refused, run
from tests.support.cli_process import environment, program
from tests.support.workers import PATIENCE

__all__ = ["directory"]  # a fixture

pytestmark = pytest.mark.integration

IMPORT = "from sqlqueue import Queue\n"
QUEUE = f"{IMPORT}queue = Queue('sqlite:///acme.db')\n"
JOB = "@queue.job(name='touch')\ndef touch(): open('touched', 'w').close()\n"
CHILDREN = ["--processes=1", "--isolated"]


def write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def databases(directory: Path) -> list[str]:
    return sorted(str(path.relative_to(directory)) for path in directory.rglob("*.db"))


def work_off(directory: Path, *options: str) -> None:
    command = [*program(), "work", "--stop-when-empty", "--wait-for-database=0", *options]
    subprocess.run(command, cwd=directory, env=environment(), timeout=PATIENCE, check=True)


# --- a module without a name


@pytest.mark.parametrize(
    ("app", "files"),
    [
        ("acme", {"acme.py": QUEUE}),
        ("acme", {"acme.py": f"{QUEUE}alias = queue"}),
        ("acme", {"acme.py": f"{QUEUE}class Proxy:\n    __class__ = property(lambda self: 1 / 0)\nrequest = Proxy()"}),
        ("acme", {"acme.py": f"{IMPORT}queue = Queue(shards={{'eu': 'sqlite:///acme.db'}})\neu = queue.shard('eu')"}),
        ("acme.queue", {"acme/__init__.py": "", "acme/queue.py": QUEUE}),
        ("acme.queue", {"acme/queue.py": QUEUE}),
        ("acme.queue", {"acme.py": f"{QUEUE}other = Queue()"}),
        ("acme.queue", {"acme/__init__.py": QUEUE, "acme/queue.py": ""}),
        ("acme.queue", {"acme/__init__.py": "from .queue import queue", "acme/queue.py": f"{QUEUE}other = Queue()"}),
        ("acme.app", {"acme/__init__.py": "from .app import app", "acme/app.py": f"{QUEUE}app = object()"}),
        ("acme.app", {"acme.py": f"{IMPORT}class app:\n    queue = Queue('sqlite:///acme.db')"}),
        ("acme.create()", {"acme.py": f"{IMPORT}def create(): return Queue('sqlite:///acme.db')"}),
    ],
)
def test_a_dotted_name_leads_to_the_one_queue_of_a_module_or_to_an_attribute(directory, app, files):
    write(directory, files)
    done("migrate", "--app", app)
    assert databases(directory) == ["acme.db"]


@pytest.mark.parametrize(
    ("app", "code", "message"),
    [
        ("acme.jobs", f"{QUEUE}other = Queue()", "the module acme.jobs has several queues; name one: acme.jobs:queue, acme.jobs:other"),
        ("acme.jobs", "", "the module acme.jobs has no Queue; name an object with a .queue or a function, as in acme.jobs:create()"),
        ("acme.job", "", "there is no module acme.job, and the module acme has no attribute job"),
        ("acme.jobs.que", QUEUE, "the module acme.jobs has no attribute que; its queues are: queue"),
        ("acme()", "", "must have the form MODULE or MODULE:NAME"),
        ("acme/jobs.py", "", "must have the form MODULE or MODULE:NAME"),
    ],
)
def test_a_module_without_exactly_one_queue_is_refused(directory, app, code, message):
    write(directory, {"acme/__init__.py": "", "acme/jobs.py": code})
    assert message in refused(2, "status", "--app", app)


@pytest.mark.slow
@pytest.mark.parametrize("option", CHILDREN)
def test_a_module_is_enough_in_the_environment_in_pyproject_and_for_child_processes(directory, option):
    write(directory, {"acme/__init__.py": "", "acme/queue.py": QUEUE + JOB})
    done("migrate", env={"SQLQUEUE_APP": "acme.queue"})
    write(directory, {"pyproject.toml": "[tool.sqlqueue]\napp = 'acme.queue'"})
    done("push", "touch")
    work_off(directory, option)
    assert (directory / "touched").exists()


# --- a package that is not on the path


@pytest.mark.parametrize(
    ("file", "folder"),
    [("src/acme/__init__.py", "src"), ("src/acme/jobs.py", "src"), ("src/acme.py", "src"), ("lib/acme/__init__.py", "lib")],
)
@pytest.mark.parametrize("options", ["--app acme.jobs:queue", "--app acme", "--app shop --import acme.jobs", "--app importing"])
def test_a_missing_module_that_lies_in_a_subdirectory_gets_a_hint(directory, file, folder, options):
    write(directory, {file: "", "shop.py": QUEUE, "importing.py": f"{IMPORT}queue = Queue('sqlite:///acme.db', imports=['acme'])"})
    hint = f"there is no module acme; acme is in {folder}/, so install your project (pip install -e .) or set PYTHONPATH={folder}"
    assert refused(2, "work", *options.split()).endswith(hint)


def test_a_package_that_is_named_with_src_and_imports_itself_gets_the_hint(directory):
    write(directory, {"src/acme/__init__.py": "import acme.jobs"})
    assert "from your code; acme is in src/, so install" in run("status", "--app", "src.acme:queue").stderr


def test_a_command_inside_the_package_gets_a_hint(directory, monkeypatch):
    write(directory, {"acme/__init__.py": QUEUE})
    monkeypatch.chdir("acme")
    assert refused(2, "status", "--app", "acme:queue").endswith("the current directory is that package, so run this in its parent")


def test_a_folder_that_is_no_source_root_gets_no_hint(directory):
    write(directory, {"templates/acme/index.html": "", "shop/__init__.py": "", "shop/acme.py": "", ".cache/acme.py": ""})
    assert refused(2, "status", "--app", "acme:queue").endswith("there is no module acme")


# --- from a subdirectory

APP = "[tool.sqlqueue]\napp = 'acme:queue'\n"
URL = "[tool.sqlqueue]\nurl = 'sqlite:///set.db'\n"


@pytest.fixture
def below(directory, monkeypatch):
    """The current directory, two levels below a project's root."""
    write(directory, {"pyproject.toml": APP, "acme.py": QUEUE + JOB, "docs/guides/index.md": ""})
    monkeypatch.chdir("docs/guides")
    return directory / "docs/guides"


@pytest.mark.parametrize(
    ("files", "options", "database"),
    [
        ({}, "", "acme.db"),
        ({"acme.py": f"{IMPORT}import sqlalchemy\nqueue = Queue(sqlalchemy.create_engine('sqlite:///engine.db'))"}, "", "engine.db"),
        ({"docs/guides/acme.py": "1 / 0"}, "", "acme.db"),
        ({"pyproject.toml": URL}, "", "set.db"),
        ({"pyproject.toml": URL, "acme.py": f"{IMPORT}queue = Queue()"}, "--app acme:queue", "set.db"),
        ({"pyproject.toml": URL + "app = 'acme:queue'"}, "", "set.db"),
        ({"pyproject.toml": URL}, "--prefix other_", "set.db"),
        ({}, "--app acme:queue", "acme.db"),
    ],
)
def test_a_command_in_a_subdirectory_uses_the_database_of_the_root(directory, below, files, options, database):
    write(directory, files)
    sys.path.insert(0, str(below))  # as with `python -m`
    done("migrate", *options.split())
    assert databases(directory) == [database]
    assert Path.cwd() == below


@pytest.mark.parametrize("url", ["sqlite:///here.db", "sqlite:///file:here.db?uri=true", "env:HERE", None])
def test_a_path_in_a_given_url_starts_where_the_command_was_typed(directory, below, url):
    variables = {"HERE" if url else "SQLQUEUE_URL": "sqlite:///here.db"}
    done("migrate", *(["--url", url] if url else []), env=variables)
    assert databases(directory) == ["docs/guides/here.db"]


def test_the_urls_of_copy_start_where_the_command_was_typed(directory, below):
    urls = ["sqlite:///old.db", "sqlite:///new.db"]
    for url in urls:
        done("migrate", "--url", url)
    done("copy", *urls)
    assert databases(directory) == ["docs/guides/new.db", "docs/guides/old.db"]


@pytest.mark.slow
@pytest.mark.parametrize("option", CHILDREN)
@pytest.mark.parametrize(("url", "database"), [([], "acme.db"), (["--url=sqlite:///here.db"], "docs/guides/here.db")])
def test_child_processes_use_the_same_database(directory, below, option, url, database):
    write(directory, {"acme.py": f"{QUEUE}{JOB}@queue.job(name='reads')\ndef reads(): queue.stats()\n"})
    done("migrate", *url)
    done("push", "touch", *url)
    done("push", "reads", *url)
    work_off(below, option, *url)
    assert (directory / "touched").exists()
    assert done("status", *url).startswith("no jobs\n0 failed")
    assert databases(directory) == [database]


def test_an_application_in_the_subdirectory_keeps_its_own_database(directory, below):
    write(directory, {"pyproject.toml": URL, "docs/guides/example.py": QUEUE})
    result = run("migrate", "--app", "example:queue")
    assert result.stderr == "warning: url in ../../pyproject.toml is not used, because example is in the current directory\n"
    assert databases(directory) == ["docs/guides/acme.db"]


def test_a_given_application_keeps_its_database_as_in_earlier_releases(directory, below):
    write(directory, {"pyproject.toml": URL})
    result = run("migrate", "--app", "acme:queue")
    assert result.stderr == "warning: url in ../../pyproject.toml is not used, because the given application has a database of its own\n"
    assert databases(directory) == ["acme.db"]


def test_a_command_that_needs_nothing_of_the_project_stays_where_it_is(directory, below):
    sys.path.append(str(directory))  # it is installed
    done("migrate", "--app", "acme:queue")
    assert databases(directory) == ["docs/guides/acme.db"]
    write(directory, {"pyproject.toml": "[tool"})
    done("status", "--app", "acme:queue", "--url", "sqlite:///acme.db")


def test_a_module_in_the_subdirectory_can_still_be_imported(below):
    write(below, {"extra.py": ""})
    done("migrate")
    work_off(below, "--import=extra")


@pytest.mark.parametrize("boundary", ["docs/pyproject.toml", "docs/guides/pyproject.toml", "docs/.git/HEAD", "docs/guides/.git"])
def test_the_search_ends_at_another_project(directory, below, boundary):
    write(directory, {boundary: ""})
    assert refused(2, "migrate").startswith("no database")


@pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="only root can give a file away")
def test_the_settings_of_a_stranger_are_not_used(directory, below):
    os.chown(directory / "pyproject.toml", 12345, -1)
    assert "../../pyproject.toml is not used, because it belongs to another user" in run("migrate").stderr
    assert databases(directory) == []
    os.chown(below, 12345, -1)
    done("migrate")


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("[tool", "../../pyproject.toml cannot be read"),
        ("[tool.sqlqueue]\nap = ''", "../../pyproject.toml: [tool.sqlqueue] accepts only"),
        ("[tool.sqlqueue]\napp = 'nowhere'", "app in ../../pyproject.toml nowhere: there is no module nowhere"),
    ],
)
def test_an_error_names_the_file_that_was_found(directory, below, content, message):
    write(directory, {"pyproject.toml": content})
    assert refused(2, "status").startswith(message)


@pytest.mark.parametrize(
    ("project", "options", "advice"),
    [("", [], "cd ../.. && alembic"), ("docs/guides", [], "run: alembic"), ("docs/db", ["--dir", "../db"], "cd ../db && alembic")],
)
def test_install_finds_the_alembic_project(directory, below, project, options, advice):
    for folder in {directory, directory / project}:
        folder.mkdir(exist_ok=True)
        command.init(Config(folder / "alembic.ini"), str(folder / "migrations"))
    assert f"{advice} upgrade head" in done("install", *options)
    assert [path.parent for path in directory.rglob("versions/*.py")] == [directory / project / "migrations/versions"]


def test_a_certificate_in_a_given_url_starts_where_the_command_was_typed(below):
    write(below, {"client.pem": ""})
    done("migrate", "--sql", "--dialect=postgresql", "--url=postgresql:///acme?sslcert=client.pem&sslrootcert=system")
    assert unquote(repr(sys.modules["acme"].queue)).endswith(f"?sslcert={below}/client.pem&sslrootcert=system>")


def test_a_folder_that_is_named_like_the_package_is_no_application(directory, below):
    write(below, {"acme/index.md": ""})
    done("migrate", "--app", "acme:queue")
    assert databases(directory) == ["acme.db"]
