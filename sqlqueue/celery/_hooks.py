"""
Lets the CLI and the dashboard show and edit a Celery task.
"""

from typing import Any

from kombu import serialization

from celery import Task
from sqlqueue._model.arguments.json_codecs import JSON
from sqlqueue._tasks.text import not_json, parse

__all__ = ["CeleryHooks"]

CHANGED = "(changed by a retry)"


class CeleryHooks:
    """
    Implements `TaskHooks` (`_model/jobs/tasks.py`) for a Celery task.
    """

    def __init__(self, task: Task) -> None:
        self._task = task

    def locate_result(self, task_id: str | None) -> str:
        # From the settings, because some backends connect when they are made.
        app = self._task.app
        backend = app.backend_cls or app.conf.result_backend
        if self._task.ignore_result:
            return "not stored, because the task has ignore_result"
        if not backend or backend == "disabled":
            return "not stored, because Celery has no result backend"
        scheme, has_address, _ = str(backend).partition("://")  # the address may hold a password
        kind = f" ({scheme})" if has_address or scheme.replace("-", "").isalnum() else ""
        how = f": AsyncResult({task_id!r})" if task_id else ""
        return f"in Celery's result backend{kind}, unless the send had ignore_result or the result has expired{how}"

    def encode(self, value: object) -> JSON:
        serializer = self._task.serializer
        if serializer == "pickle":
            raise not_json(serializer)
        _, _, text = serialization.dumps([value], serializer=serializer)
        encoded: JSON = parse(text, serializer)[0]
        return encoded

    def after_change(self, message: dict[str, Any]) -> dict[str, Any]:
        # Celery logs these two. They are not made anew, because a sender may have set them to hide a secret.
        return message | {"headers": message["headers"] | {"argsrepr": CHANGED, "kwargsrepr": CHANGED}}
