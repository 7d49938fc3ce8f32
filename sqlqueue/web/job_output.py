"""
The output on a job's page. The page's script polls for what is new, so no request waits.

The server decides what is shown. The script only appends an answer, or replaces everything with it.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any, NamedTuple

from sqlqueue._admin.jobs.output_display import HIDDEN_ITEM, TEXT, describe_item, hidden
from sqlqueue._admin.jobs.records import JobRecord
from sqlqueue._admin.jobs.states import QUEUED
from sqlqueue._admin.output.following import Follower
from sqlqueue._model.runs.output import RESTART, VALUE, Output
from sqlqueue.errors import JobNotFinished

from .problems import NotFound
from .view import Rendering, View

__all__ = ["first_output", "output_page"]

MAX_SIZE = 1_000_000
"""The characters that a page begins with, at most. It is trimmed again when it has grown to twice as many."""
BLOCK_SIZE = 100
"""What an element counts for."""


class _Entry(NamedTuple):
    step: str | None
    kind: str
    text: str


@dataclass(slots=True)
class _Section:
    step: str | None
    entries: list[_Entry] = field(default_factory=list)

    def blocks(self) -> Iterator[tuple[str, str]]:
        """
        The kind and the text of each run of like entries.
        """
        for kind, entries in groupby(self.entries, key=lambda entry: entry.kind):
            texts = [entry.text for entry in entries]
            yield kind, texts[0] if kind == HIDDEN_ITEM else ("" if kind == TEXT else "\n").join(texts)


def first_output(view: View, job: JobRecord | None) -> dict[str, Any] | None:
    """
    The output for a job's page, or None. A refresh leaves it out, as the script has it already.
    """
    if not view.is_refresh:
        return _read(view, job, after=0)
    reports = view.parts.admin.reports
    has_output = job.has_output if job else reports.may_show_output(view.path["id"]) is not None
    return {"next": {}, "is_live": True} if has_output else None


def output_page(view: View) -> Rendering:
    """
    What has come since the position `after`.
    """
    job = view.parts.admin.reports.record(view.path["id"])
    if (output := _read(view, job, view.integer("after") or 0)) is None:
        raise NotFound(f"Job {view.path['id']} has no output.")
    return "output.html", {"output": output}


def _read(view: View, job: JobRecord | None, after: int) -> dict[str, Any] | None:
    reports = view.parts.admin.reports
    id = view.path["id"]
    if (job is not None and not job.has_output) or not view.parts.database.has_output():
        return None
    items = list(_stored(view, after))
    # After the items, so that it covers all steps that they may come from.
    if (may_show := reports.may_show_output(id)) is None:
        return None
    entries = [_Entry(item.step, *describe_item(item if may_show else hidden(item))) for item in _not_dropped(items)]
    latest, size = _latest(entries)
    is_cut = len(latest) < len(entries)
    if after:
        size += view.integer("size") or 0
        has_changed = may_show == ("hidden" in view.parameters) or any(item.kind == RESTART for item in items)
        if has_changed or is_cut or size > 2 * MAX_SIZE:
            return _read(view, job, after=0)
    return {
        "sections": _sections(latest),
        "is_addition": after > 0,
        "is_cut": is_cut,
        "is_hidden": not may_show,
        "is_live": job is not None and job.state in QUEUED,
        "next": {"after": items[-1].position if items else after, "size": size, "hidden": None if may_show else "yes"},
    }


def _stored(view: View, after: int) -> Iterator[Output]:
    # Not through the shared reader, which would hide an outage and has no time limit.
    follower = Follower(view.path["id"], after, timeout=0, logs=True, hides_secrets=True)
    with suppress(JobNotFinished):
        while follower.goes_on:
            yield from view.read(lambda connection, _: follower.read(connection, view.parts.database))


def _not_dropped(items: Iterable[Output]) -> Iterable[Output]:
    """
    The items without the values that a restart has dropped.
    """
    kept: dict[int, Output] = {}
    values: defaultdict[str | None, list[int]] = defaultdict(list)
    for item in items:
        kept[item.position] = item
        positions = values[item.step]
        if item.kind == VALUE:
            positions.append(item.position)
        while item.since is not None and positions and positions[-1] > item.since:
            del kept[positions.pop()]
    return kept.values()


def _latest(entries: Sequence[_Entry]) -> tuple[Sequence[_Entry], int]:
    """
    The last entries that fit a page, and their size.
    """
    size = 0
    last_kinds: dict[str | None, str] = {}
    for count, (step, kind, text) in enumerate(reversed(entries)):
        added = len(text) if kind != HIDDEN_ITEM else 0
        if last_kinds.get(step) != kind:
            added += BLOCK_SIZE
        if count and size + added > MAX_SIZE:
            return entries[-count:], size
        size += added
        last_kinds[step] = kind
    return entries, size


def _sections(entries: Iterable[_Entry]) -> list[_Section]:
    """
    One section for each try of a step, even if steps run side by side, and between them those of the handler's code.
    """
    sections: list[_Section] = []
    by_step: dict[str | None, _Section] = {}
    for entry in entries:
        if entry.step not in by_step:
            by_step.pop(None, None)
            by_step[entry.step] = _Section(entry.step)
            sections.append(by_step[entry.step])
        by_step[entry.step].entries.append(entry)
        if entry.kind == RESTART:
            del by_step[entry.step]
    return sections
