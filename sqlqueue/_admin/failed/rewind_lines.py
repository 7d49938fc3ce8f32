"""
What a retry from a step repeats, as the command line and the dashboard list it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator

from sqlqueue._features.steps.forgetting import StepRow
from sqlqueue._lifecycle.rewinding import Rewind
from sqlqueue._model.runs.steps import Kind

__all__ = ["describe_rewind"]


def describe_rewind(plan: Rewind) -> Iterator[str]:
    """
    The lines that say what a retry from a step repeats.
    """
    children: defaultdict[int | None, Counter[tuple[str, str]]] = defaultdict(Counter)
    for row in plan.rows:
        if row.kind == Kind.CHILD:
            children[row.batch][row.name, row.state] += 1
    for row in plan.rows:
        if row.kind != Kind.CHILD:
            yield f"  {row.kind} «{row.name}» ({row.state.replace('_', ' ')}): {_consequence(row)}"
            for (name, state), count in children[row.batch].items():
                yield f"    {count} job{'' if count == 1 else 's'} named {name} ({state}): may repeat"
    if plan.has_checkpoint:
        yield "its checkpoint is forgotten too, so its work outside steps repeats"
    yield "no compensation is undone: an earlier step still counts as done, even if one of these has reversed it"


def _consequence(row: StepRow) -> str:
    if row.is_final:
        return "stays timed out"
    if row.has_taken_value:
        return "its value returns to the job"
    if row.kind == Kind.BACKOFF:
        return "the step gets its attempts back"
    return "may repeat" if row.kind in (Kind.STEP, Kind.JOIN) else "waits again"
