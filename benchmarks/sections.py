"""
The parts of the benchmarks page that stand between markers, and the tables that the smaller benchmarks write there.
"""

import argparse
import shlex
import statistics
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from textwrap import fill

from .arena import ROOT
from .chart import NAMES
from .environments import commit, hardware
from .servers import Server

PAGE = ROOT / "docs/background/benchmarks.md"
MIN_ROUNDS = 5


def replace_section(name: str, text: str, path: Path | None = None) -> None:
    path, begin, end = path or PAGE, f"<!-- {name} -->", f"<!-- /{name} -->"
    before, _, rest = path.read_text().partition(begin)
    _, found, after = rest.partition(end)
    if not found:
        raise SystemExit(f"{path} needs the markers {begin} and {end}")
    path.write_text(f"{before}{begin}\n\n{text}\n\n{end}{after}")


def table(head: list[str], rows: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows)) if rows else ""


def check_publishable(rounds: int, *, syncs: bool = True) -> None:
    if rounds < MIN_ROUNDS:
        raise SystemExit(f"published figures need at least {MIN_ROUNDS} rounds")
    if not syncs:
        raise SystemExit("figures measured with --no-fsync cannot be published")


def parse_arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """With the options that `medians` needs."""
    parser.add_argument("--rounds", type=int, default=MIN_ROUNDS, help="of which the medians are taken (default: %(default)s)")
    parser.add_argument("--publish", action="store_true", help="replace this benchmark's table in the manual")
    asked = parser.parse_args()
    if asked.publish:
        check_publishable(asked.rounds, syncs=not getattr(asked, "no_fsync", False))
    return asked


class Count(int):
    """
    A value that is shown without decimals.
    """


class Medians:
    """
    A table whose cells collect a value in each round.
    """

    def __init__(self) -> None:
        self.cells: dict[str, dict[str, dict[str, list[float]]]] = {}
        self.products: dict[str, str] = {}
        self._extra_tables: dict[str, Medians] = {}

    def extra_table(self, title: str) -> Medians:
        """A table below this one, for figures that need other columns."""
        return self._extra_tables.setdefault(title, Medians())

    def add_row(self, row: str) -> None:
        """Fixes the position of a row before it has values."""
        self.cells.setdefault(row, {})

    def add(self, row: str, column: str, value: float, part: str = "") -> None:
        """The parts of a cell are shown with slashes between them, in the order of their first values."""
        print(f"{row}; {column}{part and f', {part}'}: {short(value)}", flush=True)
        self.cells.setdefault(row, {}).setdefault(column, {}).setdefault(part, []).append(value)

    def median(self, row: str, column: str, part: str = "") -> float:
        return statistics.median(self.cells[row][column][part])

    def uses(self, server: Server) -> str:
        """Names the server below the table. Returns its title."""
        self.products[NAMES[server.name]] = server.version
        return NAMES[server.name]

    def as_markdown(self, title: str = "") -> str:
        columns = list(dict.fromkeys(column for cells in self.cells.values() for column in cells))
        rows = [
            [row, *("/".join(short(self.median(row, column, part)) for part in cells.get(column, ())) for column in columns)]
            for row, cells in self.cells.items()
        ]
        extras = [extra.as_markdown(name) for name, extra in self._extra_tables.items()]
        return "\n\n".join(filter(None, [table([title, *columns], rows), *extras]))


def short(value: float) -> str:
    if isinstance(value, Count):
        return f"{value:,}"
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


@contextmanager
def medians(name: str, asked: argparse.Namespace, *, statistic: str = "Medians") -> Iterator[Medians]:
    """Prints the table of `benchmarks.<name>` at the end, and publishes it if asked."""
    found, code = Medians(), commit()
    yield found
    products = ", ".join(f"{product} {version}" for product, version in found.products.items())
    origin = f"{statistic} of {asked.rounds} rounds. {products}, commit {code}, {time.strftime('%Y-%m-%d')}, {hardware()}."
    text = f"{found.as_markdown()}\n\n{fill(origin, 140)}\n`{shlex.join(['python', '-m', f'benchmarks.{name}', *sys.argv[1:]])}`"
    print(f"\n{text}")
    if asked.publish:
        replace_section(name, text)
