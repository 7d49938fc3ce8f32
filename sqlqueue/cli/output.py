"""
What commands print: JSON, and text with its escapes, tables and times.
"""

import json
import shutil
import sys
import unicodedata
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

import click

from sqlqueue._model.runs.held_job import Progress
from sqlqueue._model.text.wording import plain_number

__all__ = [
    "COLLECTED",
    "REPORT",
    "Collected",
    "add_to_total",
    "confirm",
    "cut",
    "describe_progress",
    "first_line_of",
    "format_time",
    "print_fields",
    "print_json",
    "print_lines",
    "print_report",
    "print_result",
    "print_table",
    "printable",
    "reserve_stdout",
    "say_if_cut",
    "start_json",
    "table",
    "terminal_width",
]

HARMFUL = ("Cc", "Cf", "Cs", "Cn", "Co", "Zl", "Zp")  # control, invisible and bidirectional characters, lone surrogates
COLLECTED = "sqlqueue.collected"
REPORT = "sqlqueue.report"
STDOUT = "sqlqueue.stdout"
STDOUT_FLAG = "sqlqueue.stdout_flag"


@dataclass(slots=True)
class Collected:
    """
    A command's result on one shard, for the summary of all shards.
    """

    json: Any = None
    totals: Counter[str] = field(default_factory=Counter)
    exit_code: int = 0


def add_to_total(what: str, count: int) -> None:
    """
    Add to the totals that a command prints after running on several shards.
    """
    if (collected := click.get_current_context().meta.get(COLLECTED)) is not None:
        collected.totals[what] += count


def printable(text: str, *, keep_newlines: bool = False) -> str:
    """
    Escape the characters that could move the cursor, change colours or reorder text.
    """
    checked = text.replace("\n", "") if keep_newlines else text
    if checked.isprintable():
        return text
    kept = "\n\t" if keep_newlines else ""
    return "".join(
        character
        if character in kept or unicodedata.category(character) not in HARMFUL
        else character.encode("unicode_escape", "surrogatepass").decode("ascii")
        for character in text
    )


def first_line_of(text: str) -> str:
    """
    The first non-blank line, escaped.
    """
    return printable(next((line.strip() for line in text.split("\n") if line.strip()), ""))


def cut(text: str, width: int | None) -> str:
    """
    Cut a line to the width of the terminal. None leaves it as it is.
    """
    return text if width is None or len(text) <= width else f"{text[: width - 1].rstrip()}…"


def terminal_width() -> int | None:
    """
    The number of columns, or None for a file or pipe.
    """
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else None


def table(head: Sequence[str], rows: Iterable[Sequence[object]], *, numbers: Iterable[int] = ()) -> Iterator[str]:
    """
    Align a table's columns, those in `numbers` to the right.
    """
    lines = [tuple(head), *(tuple(printable(str(cell)) for cell in row) for row in rows)]
    widths = [max(len(line[column]) for line in lines) for column in range(len(head))]
    right = set(numbers)
    for line in lines:
        cells = [
            cell.rjust(width) if n in right else cell.ljust(width)
            for n, (cell, width) in enumerate(zip(line, widths, strict=True))
        ]
        yield "  ".join(cells).rstrip()


def format_time(moment: datetime | None) -> str:
    """
    Write a time in UTC, to the second.
    """
    return "-" if moment is None else moment.astimezone(UTC).strftime("%Y-%m-%d %H:%M:%SZ")


def describe_progress(progress: Progress) -> str:
    """
    Write how far a job is: 40 of 100 (40 %), rows read.
    """
    total = "" if progress.total is None else f" of {_format_amount(progress.total)}"
    percent = "" if progress.percent is None else f" ({progress.percent} %)"
    return f"{_format_amount(progress.done)}{total}{percent}{f', {progress.note}' if progress.note else ''}"


def _format_amount(amount: float) -> str:
    return plain_number(float(f"{amount:g}")) if amount < 100_000 else f"{amount:.0f}"  # "g" keeps six digits


def print_fields(fields: Mapping[str, object]) -> None:
    """
    Print a line for each field. None is shown as a dash.
    """
    for label, value in fields.items():
        click.echo(f"{label:<12}{printable('-' if value is None else str(value))}")


def reserve_stdout(context: click.Context, option: click.Parameter, is_set: bool) -> bool:
    """
    The click callback of flags like `--json`. It redirects other output, such as the application's, to stderr.
    """
    if is_set:
        flag = option.opts[0]
        if (other := context.meta.setdefault(STDOUT_FLAG, flag)) != flag:
            context.fail(f"{' and '.join(sorted([flag, other]))} cannot be used together")
        context.meta[STDOUT] = sys.stdout
        context.find_root().with_resource(redirect_stdout(sys.stderr))
    return is_set


def start_json(context: click.Context, option: click.Parameter, is_set: bool) -> bool:
    """
    The click callback of `--json`. What `print_report` collects is printed when the command ends, also by an error.
    """
    if reserve_stdout(context, option, is_set):
        report = Collected()
        context.meta[REPORT] = report
        context.call_on_close(lambda: None if report.json is None else print_json(report.json))
    return is_set


def print_report(*lines: str, **fields: object) -> None:
    """
    Print the lines, or with `--json` put the fields into the command's one object. A list extends an earlier one.
    """
    meta = click.get_current_context().meta
    if REPORT not in meta:
        print_lines(lines)
        return
    report = meta.get(COLLECTED, meta[REPORT])
    report.json = report.json or {}
    for name, value in fields.items():
        report.json[name] = [*report.json.get(name, ()), *value] if isinstance(value, list) else value


def confirm(question: str, **if_declined: object) -> None:
    """
    Ask on stderr. Unless the answer is yes, report the fields and abort.
    """
    try:
        click.confirm(f"{question} (--yes does not ask)", abort=True, err=True)
    except click.Abort:
        print_report(**if_declined)
        raise


def print_result(text: str = "", *, newline: bool = True) -> None:
    """
    Print to the real stdout, also after `reserve_stdout`.
    """
    click.echo(text, file=click.get_current_context().meta.get(STDOUT), nl=newline)


def print_json(value: object) -> None:
    """
    Print JSON, with times in ISO format. With several shards, the value is collected for the summary instead.
    """
    if (collected := click.get_current_context().meta.get(COLLECTED)) is not None:
        collected.json = value
        return
    print_result(json.dumps(value, indent=2, default=_as_text))


def _as_text(value: object) -> str:
    return value.isoformat() if isinstance(value, datetime) else str(value)


def print_table(
    head: Sequence[str], rows: Sequence[Sequence[object]], empty: str, *, numbers: Iterable[int] = ()
) -> None:
    """
    Print a table whose lines are cut to the terminal, or `empty` if it has no rows.
    """
    print_lines((cut(line, terminal_width()) for line in table(head, rows, numbers=numbers)) if rows else [empty])


def say_if_cut(is_cut: bool, advice: str = "raise --limit") -> None:
    """
    Say on stderr that a list is cut, so that a script's output stays valid and its log shows it.
    """
    if is_cut:
        click.echo(f"there are more: {advice}", err=True)


def print_lines(lines: Iterable[str]) -> None:
    """
    Print each line, escaped.
    """
    for line in lines:
        click.echo(printable(line))
