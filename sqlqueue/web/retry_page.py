"""
The form that retries one failed job with other arguments, or from one of its steps.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from sqlqueue._admin.failed.changed_retries import RetryChanges
from sqlqueue._admin.failed.step_advice import describe_rewind
from sqlqueue._admin.failed.typed_arguments import TypedText, takes_anything
from sqlqueue._admin.jobs.records import JobRecord
from sqlqueue._model.arguments.encryption import PLACEHOLDERS
from sqlqueue._model.arguments.serialization import REST
from sqlqueue._model.arguments.signature import Signature
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.jobs.tasks import TaskSignature
from sqlqueue._model.text.parsing import parse_timestamp
from sqlqueue.errors import SqlQueueError

from .format import with_notes
from .problems import NotFound, Unchanged
from .view import Rendering, View, typed_text

__all__ = ["has_fields", "retry_page", "retry_with_changes"]

MAX_PREFILLED = 20_000
"""Characters of all values together. The form has to stay below its size limit when they are URL-encoded."""


class Field(NamedTuple):
    """
    One argument in the form.
    """

    name: str
    text: str
    """Its value as JSON. Empty if it has none, or if that is secret or too long."""
    hint: str
    is_secret: bool
    is_stored: bool
    is_removable: bool
    """A required argument is only removed together with a new value, in order to change its type."""


def retry_page(view: View, problem: str | None = None) -> Rendering:
    """
    Show the form that retries a failed job with changes.

    Args:
        problem: why the form was refused. It is shown again with what was typed, except for secrets.
    """
    id = view.path["id"]
    job = view.queue.lookup(id)
    if job is None or job.state != "failed":
        raise NotFound(f"There is no failed job {id}. It may have been retried or deleted.")
    from_step = view.typed.get("from_step") or None
    plan = None
    try:
        plan = view.parts.admin.changed_retries.check(id, RetryChanges(from_step=from_step))
    except SqlQueueError as error:
        problem = str(error)
    return "retry.html", {
        "title": f"Retry job {id}",
        "job": job,
        "fields": list(_fields(job, view.parts.registry)),
        "from_step": from_step,
        "consequences": list(describe_rewind(plan.rewind)) if plan and plan.rewind else [],
        "plan": plan,
        "problem": problem,
    }


def retry_with_changes(view: View) -> Rendering | str:
    """
    Retry a failed job as its form says. Returns a message, or the form again if it is refused.
    """
    id = view.path["id"]
    too_late = Unchanged(f"job {id} was retried or deleted meanwhile, so nothing was changed")
    if (job := view.queue.lookup(id)) is None or job.state != "failed":
        raise too_late
    changes = _changes(view.typed, list(_fields(job, view.parts.registry)))
    failed_at = parse_timestamp(view.parameters.get("failed_at", ""), "failed_at")
    try:
        retried = view.parts.admin.changed_retries.retry(id, changes, failed_at)
    except SqlQueueError as error:
        if failed_at != job.finished_at:  # what was typed is about other values
            raise
        return retry_page(view, str(error))
    if retried is None:
        raise too_late
    _, report = retried
    return with_notes(f"job {id} retried {changes.describe()}", report.notes())


def has_fields(job: JobRecord, registry: Registry) -> bool:
    return any(_fields(job, registry))


def _fields(job: JobRecord, registry: Registry) -> Iterator[Field]:
    """
    A form field for each stored argument, and for each parameter without one.
    """
    if job.arguments is None:
        return
    signature = registry.find(job.name).signature
    is_by_position = REST in job.arguments and not signature.takes(REST)  # a task from a sender without its code
    left = MAX_PREFILLED
    for name in dict.fromkeys((*job.arguments, *(() if is_by_position else signature.names))):
        is_stored = name in job.arguments
        is_secret = job.arguments.get(name) in PLACEHOLDERS or not signature.may_show(name)
        text = json.dumps(job.arguments[name], ensure_ascii=False) if is_stored and not is_secret else ""
        keeps_type = isinstance(job.arguments.get(name), str) and _lacks_annotation(signature, name)
        if not is_stored:
            hint = "Required, but missing." if name in signature.required else "Not given, so it has its default."
        elif not signature.takes(name) and name != REST:
            hint = "The job has no such parameter."
        elif is_secret:
            hint = "It is not shown. Leave it empty to keep its value."
        elif len(text) > left or not text.isprintable():
            text = ""
            hint = "Its value cannot be shown here. Leave it empty to keep it."
        else:
            left -= len(text)
            hint = "A new value keeps this type, unless you also tick Remove." if keeps_type else ""
        yield Field(name, text, hint, is_secret, is_stored, keeps_type or name not in signature.required)


def _lacks_annotation(signature: Signature, name: str) -> bool:
    if not signature.takes(name):
        return False
    find = signature.declared_serializer if isinstance(signature, TaskSignature) else signature.serializer_for
    return takes_anything(find(name).annotation)


def _changes(typed: Mapping[str, str], fields: list[Field]) -> RetryChanges:
    unset = [field.name for field in fields if f"unset:{field.name}" in typed]
    arguments = {}
    for field in fields:
        text = typed_text(typed.get(f"value:{field.name}", field.text))
        may_be_empty = field.text != "" and field.name not in unset
        if (text.strip() or may_be_empty) and not _is_same_json(text, field.text):
            arguments[field.name] = TypedText(text)
    return RetryChanges(arguments=arguments, unset=unset, from_step=typed.get("from_step") or None)


def _is_same_json(typed: str, shown: str) -> bool:
    with suppress(ValueError, RecursionError):
        return json.dumps(json.loads(typed), ensure_ascii=False) == shown
    return False
