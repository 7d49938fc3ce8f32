"""
The generated pages are complete and current.
"""

from __future__ import annotations

import importlib
import pkgutil
import re

import pytest

import sqlqueue
from tests.docs import api, command_line, table_contents, tables


def read(page: str) -> str:
    return (api.FOLDER / f"{page}.md").read_text()


def test_every_public_name_has_its_place_in_the_reference() -> None:
    described = set(re.findall(r"^# sqlqueue\.([\w.]+)$", "".join(map(read, api.PAGES)), re.MULTILINE))
    modules = {name for _, name, _ in pkgutil.iter_modules(sqlqueue.__path__) if not name.startswith("_")}
    for module in modules - {"cli", "demo"}:
        names = set(importlib.import_module(f"sqlqueue.{module}").__all__)
        assert {f"{module}.{name}" for name in names} <= described
    assert set(sqlqueue.__all__) - {"__version__", *sqlqueue.errors.__all__} <= described


@pytest.mark.integration
def test_the_api_reference_is_current() -> None:
    for page in api.PAGES:
        assert read(page) == api.render(page), f"run: {api.REGENERATE}"


@pytest.mark.parametrize("page", api.PAGES)
def test_an_api_page_shows_nothing_private(page: str) -> None:
    assert re.findall(r"(?<!os\.)\b_[A-Za-z]\w*|[Nn]ot (?:part of the )?API", read(page)) == []


@pytest.mark.parametrize("page", [*api.PAGES, "tables"])
def test_no_anchor_is_repeated_because_github_and_mkdocs_would_number_it_differently(page: str) -> None:
    anchors = [api.anchor(title) for title in re.findall(r"^#+ (?!sqlqueue\.)(.*)$", read(page), re.MULTILINE)]
    assert sorted(anchors) == sorted(set(anchors))


def test_every_column_has_a_description() -> None:
    described = {name: set(columns) for name, (_, columns) in table_contents.TABLES.items()}
    assert described == {name: set(table.c.keys()) for name, table in tables.definitions().items()}


def test_the_page_of_the_tables_is_current() -> None:
    assert tables.PAGE.read_text() == tables.render(), f"run: {tables.REGENERATE}"


def test_the_command_reference_is_current() -> None:
    assert command_line.PAGE.read_text() == command_line.render(), f"run: {command_line.REGENERATE}"
