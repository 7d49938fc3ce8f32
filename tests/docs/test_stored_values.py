"""
The page of stored values agrees with the code, so it also notices a spelling that changes.
"""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from tests.support.private_names import PACKAGE, modules

PAGE = (Path(__file__).parents[2] / "docs/contributing/stored-values.md").read_text()
SECTIONS = dict(section.split("\n", 1) for section in re.split(r"\n#+ ", PAGE))
ROW = re.compile(r"^\| `([A-Z_]+)` \| `([^`]+)`(.*)", re.MULTILINE)
MODULE = re.compile(r"`((?!tests/)[\w/]+\.py)`")


def listed(title):
    return {name: stored for name, stored, _ in ROW.findall(SECTIONS[title])}


def assignments(module, inside=None):
    body = ast.parse((PACKAGE / module).read_text()).body
    if inside:
        body = next(node.body for node in body if isinstance(node, ast.ClassDef) and node.name == inside)
    return {node.targets[0].id: node.value for node in body if isinstance(node, ast.Assign)}


def strings(module, inside=None):
    return {name: node.value for name, node in assignments(module, inside).items() if isinstance(getattr(node, "value", None), str)}


def test_all_kinds_of_keys_are_listed():
    assert listed("The table of keys") == strings("_model/key_kinds.py", "KeyKind")


def test_all_suffixes_of_keys_are_listed():
    suffixes = {name: text for name, text in strings("_model/key_kinds.py").items() if text.startswith("/")}
    assert listed("Limits and waiting lists") == suffixes


def test_all_controls_are_listed():
    assert listed("Controls") == strings("_database/controls.py")


@pytest.mark.parametrize("title", ["Marks in `keys.owner`", "The journal", "Steps"])
def test_marks_have_the_listed_values(title):
    rows = ROW.findall(SECTIONS[title])
    assert rows
    for name, stored, rest in rows:
        module = MODULE.search(rest) or MODULE.search(SECTIONS[title])
        assert str(eval(ast.unparse(assignments(module[1])[name]))) == stored


def test_the_named_modules_exist():
    assert [module for module in MODULE.findall(PAGE) if not (PACKAGE / module).exists()] == []


@pytest.mark.integration
def test_no_other_module_spells_the_prefix_of_a_key_or_a_control():
    prefixes = [f"{kind}:" for kind in listed("The table of keys").values()]
    prefixes += [name for name in listed("Controls").values() if name.endswith(":")]
    spelling = re.compile(rf"({'|'.join(prefixes)}|sha256:)\S*")
    spellers = {
        path.relative_to(PACKAGE).as_posix()
        for path, tree in modules().items()
        if path.parent.name != "migrations"  # they are frozen
        for node in ast.walk(tree)
        if isinstance(node, ast.Constant) and spelling.fullmatch(str(node.value))
    }
    assert spellers == {"_model/key_kinds.py", "_database/controls.py"}
