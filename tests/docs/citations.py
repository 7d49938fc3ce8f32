"""
Finds the codes of promises that the tests cite.

Any code in Markdown, a docstring, a comment or an assertion message is a citation, unless it is quoted in backticks. Other strings are
data, except in the harnesses, whose labels and patterns begin with codes.

A citation shows that a promise is tested only if it begins an assertion message, or if it begins the docstring of a test or test module or
stands there in parentheses.
"""

from __future__ import annotations

import ast
import io
import re
import tokenize
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.support.guarantees import CODE, leading_codes

LOOK_ALIKES = {"S3"}
"""Ordinary words, which no promise may have as its code."""
HARNESSES = ("simulation/", "support/simulation/", "chaos/")

WORD = re.compile(rf"(?<![\w<#%/\\-]){CODE}(?![>-]|\.\d)")
QUOTED = re.compile(r"```.*?```|`[^`\n]*`|https?://\S+", re.DOTALL)
PRAGMA = re.compile(r"#\s*(?:(?:ruff|flake8):\s*)?(?:noqa|type:|pylint:|pyright:)[^#]*")
IN_PARENTHESES = re.compile(rf"\(({CODE}(?:(?:,? and |, ){CODE})*)\)")
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


class Citation(NamedTuple):
    place: str
    codes: list[str]
    role: str = "mention"
    """Or "test" for a docstring that says what is tested, or "assertion"."""


def find_citations(folder: Path) -> list[Citation]:
    citations = []
    for path in sorted([*folder.rglob("*.py"), *folder.rglob("*.md")]):
        name, text = path.relative_to(folder).as_posix(), path.read_text(encoding="utf-8")
        if path.suffix == ".md":
            citations.append(Citation(name, _codes_in(text)))
        elif re.search(rf"\b{CODE}", text):  # most files need no parsing
            citations += _in_python(name, text)
    return [citation for citation in citations if citation.codes]


def _codes_in(prose: str) -> list[str]:
    return [code for code in WORD.findall(QUOTED.sub("", prose)) if code not in LOOK_ALIKES]


def _leading(text: str) -> list[str]:
    return [code for code in leading_codes(text) if code in _codes_in(text)]


def _in_python(name: str, source: str) -> Iterator[Citation]:
    tree = ast.parse(source)
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT:
            yield Citation(f"{name}:{token.start[0]}", _codes_in(PRAGMA.sub("", token.string)))
    for node in ast.walk(tree):
        place = f"{name}:{getattr(node, 'lineno', 1)}"
        if message := _text_of(_message_of(node)):
            yield Citation(place, _codes_in(message))
            yield Citation(place, _leading(message), "assertion")
        elif isinstance(node, ast.Expr):  # a docstring, if it is a string
            yield Citation(place, _codes_in(_text_of(node.value)))
        elif name.startswith(HARNESSES) and isinstance(node, ast.Constant) and _leading(_text_of(node).lstrip("^(|")):
            yield Citation(place, _codes_in(node.value))
    tests = list(_tests_in(tree)) if Path(name).name.startswith("test_") else []
    for node in (tree, *tests) if tests else ():
        docstring = QUOTED.sub("", ast.get_docstring(node) or "")
        codes = _leading(docstring) + _codes_in(" ".join(IN_PARENTHESES.findall(docstring)))
        yield Citation(f"{name}:{node.body[0].lineno}", codes, "test")


def _tests_in(parent: ast.Module | ast.ClassDef) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    for node in parent.body:
        if isinstance(node, FUNCTIONS) and node.name.startswith("test_"):
            yield node
        elif isinstance(node, ast.ClassDef) and node.name.startswith("Test"):
            yield from _tests_in(node)


def _message_of(node: ast.AST) -> ast.expr | None:
    match node:
        case ast.Assert(msg=message):
            return message
        case ast.Call(func=ast.Name("AssertionError") | ast.Attribute(ast.Name("pytest"), "fail"), args=[message, *_]):
            return message
    return None


def _text_of(node: ast.AST | None) -> str:
    """The literal text of a string, with an ellipsis for each field of an f-string."""
    match node:
        case ast.Constant(str(text)):
            return text
        case ast.JoinedStr(parts):
            return "".join(_text_of(part) or "…" for part in parts)
    return ""
