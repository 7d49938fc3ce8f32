"""
The files in schemas/statements/ show what the product sends today.
"""

from __future__ import annotations

import difflib

import pytest

from tests.statements.layout import lay_out
from tests.statements.record import FOLDER, record, render

pytestmark = pytest.mark.integration


def test_the_rendered_statements_are_up_to_date(fresh_database):
    name = fresh_database.name
    sections = record(fresh_database.url)
    for statement in (statement for statements in sections.values() for statement in statements):
        assert "".join(lay_out(statement).split()) == "".join(statement.split())
    stored, sent = (FOLDER / f"{name}.sql").read_text(encoding="utf-8"), render(name, sections)
    if diff := list(difflib.unified_diff(stored.splitlines(), sent.splitlines(), f"schemas/statements/{name}.sql", "sent", lineterm="")):
        pytest.fail("\n".join([*diff, "", "If the change is intended, run: python -m tests.statements"]), pytrace=False)
