"""
The chart of the last hours, as SVG.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta

from markupsafe import Markup

from .._admin.history import Period

__all__ = ["chart"]

WIDTH, HEIGHT, BOTTOM, LEFT = 720, 150, 20, 58
BARS = 72


def chart(periods: Iterable[Period], moment: datetime, hours: int) -> Markup:
    """
    Draw how many runs have ended in each part of the last hours: a bar of done ones, and on it one of failed ones.
    """
    length = timedelta(hours=hours) / BARS
    done, failed = [0] * BARS, [0] * BARS
    for period in periods:
        place = BARS - 1 - (moment - period.at) // length
        if 0 <= place < BARS:
            done[place] += period.done
            failed[place] += period.failed
    most = max(10, *map(sum, zip(done, failed, strict=True)))
    space, step = HEIGHT - BOTTOM - 8, (WIDTH - LEFT) / BARS
    parts = []
    for place in range(BARS):
        x, base = LEFT + place * step, float(HEIGHT - BOTTOM)
        for value, kind in ((done[place], "done"), (failed[place], "failed")):
            if value:
                high = max(space * value / most, 1.5)
                base -= high
                parts.append(f'<rect class="{kind}" x="{x + 1:.1f}" y="{base:.1f}" width="{step - 2:.1f}" height="{high:.1f}"/>')
    lines = "".join(
        f'<line x1="{LEFT}" x2="{WIDTH}" y1="{y:.1f}" y2="{y:.1f}"/><text x="{LEFT - 6}" y="{y + 4:.1f}" text-anchor="end">{label}</text>'
        for y, label in ((HEIGHT - BOTTOM, "0"), (HEIGHT - BOTTOM - space, f"{most:,}"))
    )
    times = "".join(
        f'<text x="{LEFT + (WIDTH - LEFT) * part / hours:.1f}" y="{HEIGHT - 4}" text-anchor="{"end" if part == hours else "middle"}">'
        f"{moment - timedelta(hours=hours - part):%H:%M}</text>"
        for part in range(1, hours + 1)
    )
    about = f"{sum(done):,} runs were done and {sum(failed):,} failed in the last {hours} hours"
    return Markup(  # only numbers and times are written into it
        f'<svg class="chart" viewBox="0 0 {WIDTH} {HEIGHT}" role="img" aria-label="{about}"><title>{about}</title>'
        f"{lines}{''.join(parts)}{times}</svg>"
    )
