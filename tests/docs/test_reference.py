"""
The generated pages are complete and current.
"""

from __future__ import annotations

import importlib
import pkgutil
import re

import sqlqueue
from tests.docs import command_line
from tests.support.paths import ROOT


def test_every_public_name_has_its_place_in_the_reference() -> None:
    reference = "".join(page.read_text() for page in (ROOT / "docs/reference").glob("*.md"))
    described = set(re.findall(r"^::: (sqlqueue[\w.]*)$", reference, re.MULTILINE))
    modules = {name for _, name, _ in pkgutil.iter_modules(sqlqueue.__path__) if not name.startswith("_")}
    for module in modules - {"cli", "demo"}:
        names = importlib.import_module(f"sqlqueue.{module}").__all__
        assert f"sqlqueue.{module}" in described or {f"sqlqueue.{module}.{name}" for name in names} <= described
    errors = set(importlib.import_module("sqlqueue.errors").__all__)
    assert {f"sqlqueue.{name}" for name in sqlqueue.__all__ if name != "__version__" and name not in errors} <= described


def test_the_command_reference_is_current() -> None:
    assert command_line.PAGE.read_text() == command_line.render(), f"run: {command_line.REGENERATE}"
