"""
Rules about the source that no linter knows.
"""

from __future__ import annotations

import ast
import re
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from sqlqueue import Fixed
from tests.support.private_names import modules, private_names_of_others
from tests.support.stepped import SteppedWorker

ROOT = Path(__file__).parents[2]
TEST_FOLDERS = {path.name for path in (ROOT / "tests").iterdir() if path.is_dir()}
SOURCES = sorted((ROOT / "sqlqueue").rglob("*.py"))


def sources_outside(*prefixes):
    return [path for path in SOURCES if not path.relative_to(ROOT / "sqlqueue").as_posix().startswith(prefixes)]


def matches(pattern, paths):
    return [(path.name, found[0]) for path in paths for found in re.finditer(pattern, path.read_text())]


def test_only_the_driver_the_schema_and_the_migrations_name_the_columns_of_a_lease():
    column = r"reserved_(until|by|token)"
    assert matches(column, SOURCES)
    assert matches(column, sources_outside("_driver/", "_database/schema.py", "migrations/")) == []


def test_only_the_driver_changes_queued_and_failed_jobs():
    table = r"[\w.]*\b(jobs|failed)\b(?!\.c\b)"
    helper = r"delete_by_keys?|update_row|replace_from|insert_all|insert_missing|insert_if_absent|insert_or_lock"
    expression = rf"\b(sa\.(insert|update|delete)|{helper})\(\s*([\w.]*connection,\s*)?{table}"
    method = r"tables\.(jobs|failed)\.(insert|update|delete)\("
    text = r"\b(INSERT INTO|UPDATE|DELETE)\b[^\n]*\{[^}\n]*\b(jobs|failed)\b"
    change = f"{expression}|{method}|{text}"
    assert {"insert.py", "claim.py", "settle.py", "failed.py"} <= {name for name, _ in matches(change, SOURCES)}
    # These two are never executed. They ask a session's router where it would send a write.
    routing = [("sessions.py", "sa.update(tables.jobs"), ("pool_shares.py", "sa.update(tables.jobs")]
    assert matches(change, sources_outside("_driver/", "migrations/")) == routing


def test_the_table_of_transitions_names_functions_that_exist():
    driver = ROOT / "sqlqueue/_driver"
    named = re.findall(r"`(\w+)\.(?!py`)(\w+)`", (driver / "__init__.py").read_text().split("| from ")[1])
    assert named
    for module, function in named:
        assert f"\ndef {function}(" in (driver / f"{module}.py").read_text()


def stops_of(title, choice=0):
    tour = (ROOT / "docs/contributing/architecture.md").read_text().split(f"## {title}")[1].split("\n## ")[0]
    rows = re.findall(r"\| `([\w/]+\.py)` \| `([^|]+)` \|", tour)
    return [(file, functions.split("` or `")[choice]) for file, functions in rows]


@contextmanager
def passing(stops):
    """The block has to call these functions in this order."""

    def follow(frame, event, argument):
        if event == "call" and stops and frame.f_code.co_qualname == stops[0][1] and frame.f_code.co_filename.endswith(stops[0][0]):
            del stops[0]

    sys.setprofile(follow)
    try:
        yield
    finally:
        sys.setprofile(None)
    assert stops == []


@pytest.mark.parametrize(("jobs", "choice"), [(1, 0), (3, -1)], ids=["a lone job", "a group"])
def test_jobs_pass_the_ten_stops_of_the_tour_in_their_order(queue, jobs, choice):
    stops = stops_of("A tour of one job", choice)
    assert len(stops) == 10
    job = queue.job(name="job")(lambda: None)
    with passing(stops):
        with queue.begin() as session:
            for _ in range(jobs):
                job.push(session)
        with SteppedWorker(queue) as worker:
            worker.run_until(lambda: worker.counts["done"] == jobs)


def test_a_failing_job_passes_the_stops_of_its_tour_in_their_order(queue):
    stops = stops_of("A tour of a failing job")
    assert len(stops) == 7
    id = queue.job(name="job", max_attempts=2, backoff=Fixed(0))(lambda: 1 / 0).enqueue_now().id
    with passing(stops):
        with SteppedWorker(queue) as worker:
            worker.run_until(lambda: worker.counts["failed"] == 1)
        queue.failed.retry(id=id)


@pytest.mark.integration
def test_no_statement_packs_several_assignments():
    assignments = [(path, node) for path, tree in modules().items() for node in ast.walk(tree) if isinstance(node, ast.Assign)]
    packed = [(path.name, node.lineno) for path, node in assignments if type(node.targets[0]) is type(node.value) is ast.Tuple]
    assert packed == []
    assert [(path.name, node.lineno) for path, node in assignments if len(node.targets) > 1] == []


def test_only_dialects_migrations_and_the_driver_tell_databases_apart() -> None:
    """The schema may declare variants of its column types."""
    telling = re.compile(
        r"""["'](postgresql|mysql|mariadb|sqlite)["']|get_backend_name|is_mariadb|"""
        r"isinstance\([^#]*\b(PostgreSQL|MySQL|SQLite)\b|dialect\.name (==|!=|in|not in) |\[\w*\.?dialect\.name\]"
    )
    others = sources_outside("_database/dialects/", "migrations/", "_driver/claim.py", "_driver/settle.py")
    assert others
    found = [(path.name, line.strip()) for path in others for line in path.read_text().splitlines() if telling.search(line)]
    assert [(name, line) for name, line in found if not (name == "schema.py" and re.search(r"with_variant|^INNODB = ", line))] == []


def misplaced_imports(folder, source):
    """The modules that a file in this folder of tests/ must not use. Searches the text, to include the code of subprocesses."""
    used = re.findall(r"(?<![\w.])tests\.([\w.]+)", source)
    for package, names in re.findall(r"from tests\b\.?([\w.]*) import (\([^)]*|[\w, ]+)", source):
        used += [f"{package}.{name}".lstrip(".") for name in re.findall(r"(\w+)(?: as \w+)?", names)]
    others = TEST_FOLDERS - {folder, "support"}
    return [name for name in used if name.split(".")[0] in others or re.search(r"\b(test_|conftest\b)", name)]


def test_tests_import_helpers_only_from_support_and_their_own_folder() -> None:
    tests = ROOT / "tests"
    paths = [path.relative_to(tests) for path in tests.rglob("*.py")]
    assert [(str(path), name) for path in paths for name in misplaced_imports(path.parts[0], (tests / path).read_text())] == []


@pytest.mark.parametrize(
    "line", ["from {}.cli.test_cli import run", "from {}.cli import a, conftest", "import {}.model.plans", "from {} import web"]
)
def test_a_misplaced_import_is_noticed(line) -> None:
    assert misplaced_imports("cli", line.format("tests"))


def test_the_migrations_folder_does_not_shadow_the_library() -> None:
    assert not (ROOT / "alembic" / "__init__.py").exists()


@pytest.mark.integration
def test_the_private_names_of_dependencies_are_listed_with_their_tests() -> None:
    page = (ROOT / "docs/contributing/patches.md").read_text().split("## Private names of dependencies")[1]
    listed = re.findall(r"^\| `(_\w+)` \|.*`([\w/]+/test_\w+\.py)::(test_\w+)` \|$", page, re.MULTILINE)
    assert {name for name, _, _ in listed} == private_names_of_others(modules())
    for _, file, function in listed:
        assert f"def {function}(" in (ROOT / "tests" / file).read_text()


def test_the_patches_to_sqlalchemy_name_tests_that_exist() -> None:
    page = (ROOT / "docs/contributing/patches.md").read_text().split("## Patches to SQLAlchemy")[1].split("\n## ")[0]
    listed = re.findall(r"`([\w/]+/test_\w+\.py)::(test_\w+)` \|$", page, re.MULTILINE)
    assert listed
    for file, function in listed:
        assert f"def {function}(" in (ROOT / "tests" / file).read_text()
