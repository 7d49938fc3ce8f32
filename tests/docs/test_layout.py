"""
Rules about the source that no linter knows.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.private_names import modules, private_names_of_others

ROOT = Path(__file__).parents[2]
SOURCES = sorted((ROOT / "sqlqueue").rglob("*.py"))


def test_only_dialects_and_migrations_tell_databases_apart() -> None:
    """The schema may declare variants of its column types."""
    telling = re.compile(
        r"""["'](postgresql|mysql|mariadb|sqlite)["']|get_backend_name|is_mariadb|"""
        r"isinstance\([^#]*\b(PostgreSQL|MySQL|SQLite)\b|dialect\.name (==|!=|in|not in) |\[\w*\.?dialect\.name\]"
    )
    others = [path for path in SOURCES if not {"dialects", "migrations"} & set(path.relative_to(ROOT).parts)]
    assert others
    found = [(path.name, line.strip()) for path in others for line in path.read_text().splitlines() if telling.search(line)]
    assert [(name, line) for name, line in found if not (name == "schema.py" and re.search(r"with_variant|^INNODB = ", line))] == []


def test_the_migrations_folder_does_not_shadow_the_library() -> None:
    assert not (ROOT / "alembic" / "__init__.py").exists()


@pytest.mark.integration
def test_the_private_names_of_dependencies_are_listed_with_their_tests() -> None:
    page = (ROOT / "docs/contributing/architecture.md").read_text().split("## Private names of dependencies")[1]
    listed = re.findall(r"^\| `(_\w+)` \|.*`(\w+/test_\w+\.py)::(test_\w+)` \|$", page, re.MULTILINE)
    assert {name for name, _, _ in listed} == private_names_of_others(modules())
    for _, file, function in listed:
        assert f"def {function}(" in (ROOT / "tests" / file).read_text()


def test_the_patches_to_sqlalchemy_name_tests_that_exist() -> None:
    page = (ROOT / "docs/contributing/architecture.md").read_text().split("## Patches to SQLAlchemy")[1].split("\n## ")[0]
    listed = re.findall(r"`(\w+/test_\w+\.py)::(test_\w+)` \|$", page, re.MULTILINE)
    assert listed
    for file, function in listed:
        assert f"def {function}(" in (ROOT / "tests" / file).read_text()
