"""
The geometry of the chart of ended runs.

Positions are percentages, so that bars stretch with the page and labels do not.
"""

import itertools
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from sqlqueue._features.finished.statistics import Period

__all__ = ["RANGES", "Chart", "Range", "build_chart"]

SERIES = ("done", "retried", "failed")
MAX_INTERVALS = 4
MIN_HEIGHT = 1.0  # one failure among thousands stays visible
MIDNIGHT = datetime(2000, 1, 1, tzinfo=UTC)


@dataclass(frozen=True, slots=True)
class Range:
    """
    A chart's time range, with the minutes per bar and between two labels.
    """

    length: timedelta
    bar_minutes: int
    tick_minutes: int


RANGES = {
    "15m": Range(timedelta(minutes=15), 1, 5),
    "1h": Range(timedelta(hours=1), 1, 15),
    "6h": Range(timedelta(hours=6), 5, 60),
    "24h": Range(timedelta(hours=24), 20, 240),
    "48h": Range(timedelta(hours=48), 60, 720),
}


@dataclass(frozen=True, slots=True)
class Bar:
    x: float
    title: str
    segments: list[tuple[str, float, float]]
    """Series, top and height."""


@dataclass(frozen=True, slots=True)
class Chart:
    """
    Stacked bars, and ticks as pairs of a position and a label.
    """

    bars: list[Bar]
    bar_width: float
    x_ticks: list[tuple[float, str]]
    y_ticks: list[tuple[float, str]]
    totals: dict[str, int]


def build_chart(periods: Iterable[Period], moment: datetime, span: Range) -> Chart:
    """
    Lay out the chart. Bars begin at round times, so the last one is incomplete.
    """
    length = timedelta(minutes=span.bar_minutes)
    start = moment - (moment - MIDNIGHT) % length + length - span.length
    counts = [dict.fromkeys(SERIES, 0) for _ in range(span.length // length)]
    for period in periods:
        index = (period.at - start) // length
        if 0 <= index < len(counts):
            for series in SERIES:
                counts[index][series] += getattr(period, series)
    highest = max(MAX_INTERVALS, *(sum(interval.values()) for interval in counts))
    round_sizes = (digit * 10**power for power in itertools.count() for digit in (1, 2, 5))
    step = next(size for size in round_sizes if size * MAX_INTERVALS >= highest)
    top = -(-highest // step) * step
    width = 100 / len(counts)
    starts = [start + index * length for index in range(len(counts))]
    return Chart(
        bars=[
            _bar((index + 0.1) * width, starts[index], interval, top)
            for index, interval in enumerate(counts)
            if any(interval.values())
        ],
        bar_width=0.8 * width,
        x_ticks=[
            (index * width, f"{at:%H:%M}" if at.hour or at.minute else f"{at:%b} {at.day}")
            for index, at in enumerate(starts)
            if not (at - MIDNIGHT) % timedelta(minutes=span.tick_minutes)
        ],
        y_ticks=[(100 - 100 * value / top, _short(value)) for value in range(0, top + 1, step)],
        totals={series: sum(interval[series] for interval in counts) for series in SERIES},
    )


def _bar(x: float, at: datetime, counts: dict[str, int], top: int) -> Bar:
    segments = []
    y = 100.0
    for series, count in counts.items():
        if count:
            height = max(100 * count / top, MIN_HEIGHT)
            y -= height
            segments.append((series, y, height))
    return Bar(x, f"{at:%H:%M}: " + ", ".join(f"{count:,} {series}" for series, count in counts.items()), segments)


def _short(value: int) -> str:
    return next((f"{value / size:g}{unit}" for size, unit in ((10**6, "M"), (1000, "k")) if value >= size), str(value))
