"""
The code blocks and command lines in the manual.
"""

from __future__ import annotations

import re

import click

from sqlqueue.cli import main
from tests.support.paths import ROOT


def blocks(page: str, language: str) -> list[str]:
    """The code blocks of a page in one language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)


def parse(arguments: list[str]) -> None:
    """Read a command line as the program does, without running anything."""
    group: click.Command = main
    name, context = "sqlqueue", None
    while isinstance(group, click.Group) and not arguments[0].startswith("-"):
        context = click.Context(group, info_name=name, parent=context)
        found, subcommand, arguments = group.resolve_command(context, arguments)
        assert found is not None
        assert subcommand is not None
        name, group = found, subcommand
    if not isinstance(group, click.Group):
        group.make_context(name, list(arguments), parent=context).find_root().close()  # which undoes --log-format


def uses_an_adapter(code: str) -> bool:
    """It changes the global state of Celery or Dramatiq, so test_recipes.py runs it in a process of its own."""
    return "from sqlqueue.celery import" in code
