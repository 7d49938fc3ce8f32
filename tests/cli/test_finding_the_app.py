"""
How the commands find the application: by its module alone, and from anywhere in its project.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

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
