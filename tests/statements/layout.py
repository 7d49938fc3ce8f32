"""
Breaks a statement into lines, and changes nothing but its white space.

A general formatter would change its output between releases, and takes `FOR UPDATE SKIP LOCKED` and index hints apart.
"""

from __future__ import annotations

import re
from itertools import pairwise

WIDTH, INDENT = 120, "    "
CLAUSE = (
    r"(?<!DISTINCT) (?=(?:SELECT|FROM|WHERE|GROUP BY|ORDER BY|LIMIT|UNION|VALUES|RETURNING|FOR UPDATE|FOR SHARE|ON CONFLICT|ON DUPLICATE"
    r"|(?:CROSS|LEFT OUTER) JOIN|INSERT|DELETE|SET)\b)|(?<=\)) (?=(?:UPDATE|JOIN)\b)"
)
SEPARATORS = (r"(?<=,) ", r" (?=(?:AND|OR)\b)", r" (?=(?:WHEN|ELSE)\b)")


def lay_out(text: str, indent: str = "", hanging: str = INDENT) -> str:
    if len(indent + text) <= WIDTH:
        return indent + text
    if len(clauses := split(text, CLAUSE)) > 1:
        return "\n".join(lay_out(clause, indent) for clause in clauses)
    for separator in SEPARATORS:
        if len(items := split(text, separator)) > 1:
            first, *rest = fill(items, WIDTH - len(indent + INDENT))
            return "\n".join([lay_out(first, indent), *(lay_out(line, indent + hanging) for line in rest)])
    if groups := list(re.finditer(r"\(_+\)", masked(text))):
        start, end = max(groups, key=lambda group: len(group[0])).span()
        parts = (text[: start + 1], indent), (text[start + 1 : end - 1], indent + INDENT, ""), (text[end - 1 :], indent)
        return "\n".join(lay_out(*part) for part in parts)
    return indent + text


def masked(text: str) -> str:
    """With underscores for what stands in quotes or parentheses."""
    found, depth = [], 0
    for character in re.sub(r"'[^']*'", lambda quoted: "_" * len(quoted[0]), text):
        depth = max(depth - (character == ")"), 0)
        found.append("_" if depth else character)
        depth += character == "("
    return "".join(found)


def split(text: str, separator: str) -> list[str]:
    """At the spaces that the pattern matches outside quotes and parentheses."""
    cuts = [-1, *(match.start() for match in re.finditer(separator, masked(text))), len(text)]
    return [text[start + 1 : end] for start, end in pairwise(cuts)]


def fill(items: list[str], width: int) -> list[str]:
    lines = items[:1]
    for item in items[1:]:
        if len(lines[-1]) + 1 + len(item) <= width:
            lines[-1] += f" {item}"
        else:
            lines.append(item)
    return lines
