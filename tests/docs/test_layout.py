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


def test_databases_are_named_only_where_their_differences_live() -> None:
    others = [path for path in SOURCES if path.relative_to(ROOT / "sqlqueue").parts[0] not in ("_database", "migrations")]
    assert others
    assert [path for path in others if re.search(r"""["'](postgresql|mysql|mariadb|sqlite)["']""", path.read_text())] == []


def test_the_migrations_folder_does_not_shadow_the_library() -> None:
    assert not (ROOT / "alembic" / "__init__.py").exists()


@pytest.mark.integration
def test_the_private_names_of_dependencies_are_listed_with_their_tests() -> None:
    page = (ROOT / "docs/background/architecture.md").read_text().split("## Private names of dependencies")[1]
    listed = re.findall(r"^\| `(_\w+)` \|.*`(\w+/test_\w+\.py)::(test_\w+)` \|$", page, re.MULTILINE)
    assert {name for name, _, _ in listed} == private_names_of_others(modules())
    for _, file, function in listed:
        assert f"def {function}(" in (ROOT / "tests" / file).read_text()


def test_the_patches_to_sqlalchemy_name_tests_that_exist() -> None:
    page = (ROOT / "docs/background/architecture.md").read_text().split("## Patches to SQLAlchemy")[1].split("\n## ")[0]
    listed = re.findall(r"`(\w+/test_\w+\.py)::(test_\w+)` \|$", page, re.MULTILINE)
    assert listed
    for file, function in listed:
        assert f"def {function}(" in (ROOT / "tests" / file).read_text()
