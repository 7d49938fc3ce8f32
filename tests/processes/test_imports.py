"""
A process that pushes imports little, and a worker imports nothing after its start.
"""

import ast
import shutil
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tests.support.workers import eventually

pytestmark = pytest.mark.slow

MAX_MODULES = 180
PUSH = """
import os, sys
from sqlqueue import Queue

queue = Queue(os.environ["SQLQUEUE_URL"])

@queue.job(name="greet")
def greet(user: int) -> None: ...

with queue.begin() as session:
    greet.push(session, 1)
    greet.options(unique=True, ordered_by="key").push(session, 2)
print(*[name for name in sys.modules if name.split(".")[0] == "sqlqueue"])
assert "psutil" not in sys.modules
"""


def test_a_push_loads_a_small_part_of_the_package(host):
    (host.folder / "push.py").write_text(PUSH)
    program = host.python("push.py")
    assert program.wait() == 0
    modules = program.log.split()
    assert len(modules) <= MAX_MODULES
    unused = (
        "_admin",
        "_consumer",
        "_execution",
        "_features.waiting",
        "_lifecycle.transition",
        "_schedules.rules",
        "_worker",
        "events",
        "relay",
    )
    assert [name for name in unused if f"sqlqueue.{name}" in modules] == []


# With a flag, the interpreter starts afresh, and is not forked from one that has imported the package.
WORK = "-u -m sqlqueue work --app shop:queue --concurrency 1"


@pytest.mark.parametrize("command", ["shop.py", f"{WORK} --isolated", f"{WORK} --isolated --fork"], ids=["embedded", "spawned", "forked"])
def test_a_worker_and_its_children_import_nothing_after_their_start(host, command):
    shutil.copy(Path(__file__).with_name("importing_app.py"), host.folder / "shop.py")
    host.push("everything")
    worker = host.python(*command.split())
    host.notes("done")
    host.notes("scheduled")
    eventually(lambda: host.queue.failed.list(name="failing"))
    assert worker.stop() == 0
    assert host.notes("imported", 0) == []


def test_no_function_of_the_core_imports_our_modules():
    """This covers what a short run does not reach, such as rare maintenance."""
    paths = [path for folder in ("_*", "middleware", "relay") for path in (ROOT / "sqlqueue").glob(f"{folder}/**/*.py")]
    assert paths
    nodes = (node for path in paths for node in ast.walk(ast.parse(path.read_text())))
    functions = (node for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))
    imports = [ast.unparse(node) for function in functions for node in ast.walk(function) if isinstance(node, ast.Import | ast.ImportFrom)]
    assert [line for line in imports if line.split()[1].startswith((".", "sqlqueue"))] == []
