"""
Lets the CLI and the dashboard show and edit a Dramatiq task.
"""

from typing import Any

from dramatiq.results import Results

import dramatiq
from sqlqueue._model.arguments.json_codecs import JSON

from ._messages import encode_fields

__all__ = ["DramatiqHooks"]


class DramatiqHooks:
    """
    Implements `TaskHooks` (`_model/jobs/tasks.py`) for an actor.
    """

    def __init__(self, actor: dramatiq.Actor[..., Any]) -> None:
        self._actor = actor

    def locate_result(self, task_id: str | None) -> str:
        results = next((layer for layer in self._actor.broker.middleware if isinstance(layer, Results)), None)
        if results is None:
            return "not stored, because Dramatiq has no Results middleware"
        if not self._actor.options.get("store_results", results.store_results):
            return "not stored, unless the send had store_results"
        return f"in Dramatiq's {type(results.backend).__name__} until it expires: message.get_result()"

    def encode(self, value: object) -> JSON:
        encoded: JSON = encode_fields({"args": [value], "kwargs": {}})["args"][0]
        return encoded

    def after_change(self, message: dict[str, Any]) -> dict[str, Any]:
        return message
