"""
Formats values for the dashboard.
"""

import json
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from functools import partial

from markupsafe import Markup, escape

from sqlqueue._admin.jobs.display import (
    can_run_now,
    format_age,
    format_arguments,
    format_duration,
    format_relative,
    format_run_time,
    format_share,
    format_value,
    run_seconds,
    shown_state,
    timestamp_of,
    waits_for_ever,
)
from sqlqueue._admin.jobs.error_lines import format_message
from sqlqueue._admin.jobs.headers import header_filter
from sqlqueue._model.text.public_names import with_public_names
from sqlqueue._model.text.wording import plural
from sqlqueue._schedules.rules import format_in_zone

__all__ = ["FILTERS", "escape_overrides", "with_notes"]

OVERRIDES = re.compile("[\u202a-\u202e\u2066-\u2069]")  # they change the direction of the text that follows them


def escape_overrides(html: str) -> str:
    """
    Show Unicode's bidirectional overrides as escapes, as the CLI does.
    """
    return OVERRIDES.sub(lambda found: f"\\u{ord(found[0]):04x}", html)


def _exact(value: object) -> Markup:
    """
    Escape a form value with character references, so that `escape_overrides` cannot alter it.
    """
    return Markup(OVERRIDES.sub(lambda found: f"&#{ord(found[0])};", escape(value)))


def _moment(value: datetime | None) -> str:
    return "–" if value is None else value.astimezone(UTC).strftime("%Y-%m-%d %H:%M:%S")


def _dotted(name: str) -> Markup:
    """
    Write a long name so that it may wrap after its dots and underscores.
    """
    return Markup("<wbr>").join(re.split(r"(?<=[.:_])", str(name)))


FILTERS: Mapping[str, Callable[..., object]] = {
    "age": format_age,
    "relative": format_relative,
    "run_seconds": run_seconds,
    "shown_state": shown_state,
    "run_time": format_run_time,
    "moment": _moment,
    "in_zone": format_in_zone,
    "message": format_message,
    "count": "{:,}".format,
    "as_json": partial(json.dumps, indent=2, ensure_ascii=False),
    "dotted": _dotted,
    "exact": _exact,
    "header_filter": header_filter,
    "public_names": lambda text: with_public_names(str(text)),
    "plural": plural,
    "arguments": format_arguments,
    "duration": format_duration,
    "share": format_share,
    "timestamp": timestamp_of,
    "value": format_value,
    "can_run_now": can_run_now,
    "waits_for_ever": waits_for_ever,
}


def with_notes(outcome: str, notes: list[str]) -> str:
    """
    Append each note to a message as a sentence. The page adds the last full stop.
    """
    return ". ".join([outcome, *(note[0].upper() + note[1:] for note in notes)])
