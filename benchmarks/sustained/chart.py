"""
The figures over time: a row for each figure, and a column for each kind of job.
"""

import math
from collections.abc import Callable, Sequence
from html import escape
from typing import Any

from ..chart import STYLE, WIDTH

LEFT, TOP, GAP, HEIGHT, STEP = 52, 98, 12, 78, 110
# Title, name in the report, and whether the scale is logarithmic.
ROWS = (
    ("Backlog, jobs", "backlog", True),
    ("p99 wait, ms", "p99_wait_ms", True),
    ("Buffers a job", "buffers_per_job", True),
    ("WAL bytes a job", "wal_bytes_per_job", False),
    ("Tables, MiB", "tables_mib", False),
    ("Worker's memory, MiB", "memory_mib", False),
)
LINES = """
  polyline { fill: none; stroke-width: 1.6; stroke-linejoin: round }
  .first { stroke: #1f7a4d } .other { stroke: #0969da } .rival { stroke: #b4690e; stroke-dasharray: 4 2 }
  .held { fill: #8c959f; opacity: 0.16 } .grid { stroke: #8c959f; stroke-width: 0.7; opacity: 0.35 }
  @media (prefers-color-scheme: dark) { .first { stroke: #3fb950 } .other { stroke: #58a6ff } .rival { stroke: #d29922 } }
"""


def draw(report: dict[str, Any]) -> str:
    """
    An SVG without a background, for light and dark pages.
    """
    load, runs = report["load"], report["runs"]
    kinds, queues = (list(dict.fromkeys(run[name] for run in runs)) for name in ("kind", "queue"))
    styles = {queue: "rival" if queue in report["peers"] else "other" if place else "first" for place, queue in enumerate(queues)}
    width = (WIDTH - LEFT) / len(kinds) - GAP
    lefts = {kind: LEFT + place * (width + GAP) for place, kind in enumerate(kinds)}
    per_second, bottom = width / load["seconds"], TOP + STEP * (len(ROWS) - 1) + HEIGHT
    title = f"A steady {load['rate']} jobs a second on PostgreSQL {report['version']}, with a snapshot held for {load['snapshot']} s (grey)"
    parts = [text(8, 20, title, "title")]
    for place, (queue, style) in enumerate(styles.items()):
        parts += [line([(8 + 170 * place, 37), (32 + 170 * place, 37)], style), text(38 + 170 * place, 41, queue)]
    for kind, left in lefts.items():
        parts.append(text(left + width / 2, 68, kind, "title", "middle"))
        for share, anchor in ((0, "start"), (0.5, "middle"), (1, "end")):
            parts.append(text(left + width * share, bottom + 15, f"{load['seconds'] * share:g} s", "small", anchor))
    for place, (label, name, is_logarithmic) in enumerate(ROWS):
        top = TOP + STEP * place
        ticks, share_of = scale([window[name] for run in runs for window in run["windows"]], is_logarithmic)
        parts.append(text(8, top - 10, label + (" (log scale)" if is_logarithmic else "")))
        for left in lefts.values():
            x, length = left + load["held_from"] * per_second, load["snapshot"] * per_second
            parts.append(f'<rect class="held" x="{x:.1f}" y="{top}" width="{length:.1f}" height="{HEIGHT}"/>')
        for tick in ticks:
            y = top + HEIGHT * (1 - share_of(tick))
            parts.append(text(LEFT - 5, y + 4, f"{tick:,g}", "small", "end"))
            parts += [line([(left, y), (left + width, y)], "grid") for left in lefts.values()]
        for run in reversed(runs):
            left = lefts[run["kind"]]
            points = [(left + one["second"] * per_second, top + HEIGHT * (1 - share_of(one[name]))) for one in run["windows"]]
            parts.append(line(points, styles[run["queue"]]))
    height = bottom + 26
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" role="img">'
        f"<title>{escape(title)}</title><style>{STYLE}{LINES}</style>{''.join(parts)}</svg>\n"
    )


def scale(values: Sequence[float], is_logarithmic: bool) -> tuple[list[float], Callable[[float], float]]:
    """
    The ticks of an axis, and the function that gives a value's share of its height.
    """
    most = max(*values, 1)
    if is_logarithmic:
        low = math.floor(math.log10(max(min(values), 1)))
        high = max(math.ceil(math.log10(most)), low + 2)
        return [10**power for power in range(low, high + 1)], lambda value: (math.log10(max(value, 1)) - low) / (high - low)
    unit = 10 ** math.floor(math.log10(most))
    top = next(unit * step for step in (1, 2, 4, 6, 8, 10) if unit * step >= most)
    return [0, top / 2, top], lambda value: value / top


def text(x: float, y: float, words: str, style: str = "", anchor: str = "start") -> str:
    return f'<text class="{style}" x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}">{escape(words)}</text>'


def line(points: Sequence[tuple[float, float]], style: str) -> str:
    return f'<polyline class="{style}" points="{" ".join(f"{x:.1f},{y:.1f}" for x, y in points)}"/>'
