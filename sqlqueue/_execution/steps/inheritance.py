"""
What the children of a join take over from their parent.
"""

from dataclasses import replace

from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.own_headers import CHECKPOINT
from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._model.jobs.options import HEADERS_LENGTH
from sqlqueue._model.jobs.stored_keys import StoredKey, fair_key_in
from sqlqueue.errors import OptionError

__all__ = ["inherit"]

NOT_INHERITED = (CHECKPOINT.name, "schedule", "scheduled_at")
"""They describe the parent alone. A schedule also finds the job that it has pushed by its header."""


def inherit(parent: Delivery, given: BoundJob, prepared: BoundJob) -> BoundJob:
    """
    Give a child its parent's headers, fair key and priority, where it has none of its own.

    Args:
        given: the child as it was bound.
        prepared: the child with the headers of functions and tracers. These win, so it is in the trace of this run.

    Raises:
        OptionError: the headers are too large together.
    """
    own = prepared.options
    headers = {name: value for name, value in parent.headers.items() if name not in NOT_INHERITED}
    # A header function often returns the empty default of a variable that only requests set.
    headers |= {name: value for name, value in (own.headers or {}).items() if value or name not in headers}
    headers |= given.options.headers or {}
    if len("".join((*headers, *map(str, headers.values()))).encode(errors="replace")) > HEADERS_LENGTH:
        raise OptionError(f"headers: with those that {given.name} inherits, it has more than {HEADERS_LENGTH} bytes")
    fair_key = fair_key_in(parent.fair_key)
    fair_by = own.fair_by or (StoredKey(fair_key) if fair_key else None)
    priority = own.priority if given.options.has_own_priority else parent.priority
    return replace(prepared, options=replace(own, headers=headers, fair_by=fair_by, priority=priority))
