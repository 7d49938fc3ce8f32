"""
Converts between stored tasks and Dramatiq's messages.
"""

from dataclasses import replace
from datetime import datetime
from typing import Any

from dramatiq.common import current_millis

import dramatiq
from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._tasks.text import not_json, parse, unparse

__all__ = ["checked_encoder", "encode_fields", "restore_message"]

RETRY_OPTIONS = ("retries", "traceback", "requeue_timestamp")


def checked_encoder() -> dramatiq.Encoder:
    encoder = dramatiq.get_encoder()
    if isinstance(encoder, dramatiq.PickleEncoder):
        raise not_json("PickleEncoder")
    return encoder


def encode_fields(fields: dict[str, Any]) -> Any:
    encoder = checked_encoder()
    return parse(encoder.encode(fields), type(encoder).__name__)


def restore_message(task: StoredTask, deadline: datetime | None, *, has_started_over: bool) -> dramatiq.Message[Any]:
    """
    Rebuild a stored Dramatiq message, with its age and retries adjusted to the job's row.
    """
    assert task.message is not None
    fields = task.message["fields"] | {"args": task.args, "kwargs": task.kwargs}
    message: dramatiq.Message[Any] = dramatiq.Message(**checked_encoder().decode(unparse(fields).encode()))
    if task.message["max_age"] and deadline is not None:  # a retry from the failed table moves the deadline
        message = replace(message, message_timestamp=round(deadline.timestamp() * 1000 - task.message["max_age"]))
    elif task.message["max_age"] and "ending" not in task.entry:  # such a retry has dropped a deadline that had passed
        message = replace(message, message_timestamp=current_millis())
    if has_started_over:
        for name in RETRY_OPTIONS:
            message.options.pop(name, None)
    return message
