"""
Finds out whether a task that raises `Retry` has sent one. Its base class may have dropped or deferred the send.
"""

from collections.abc import Mapping
from typing import Any
from weakref import WeakValueDictionary

from celery import Task, exceptions, signals
from sqlqueue._tasks.runs import TaskRun, current_task

__all__ = ["NOT_SENT", "RetryWatch"]

NOT_SENT = (
    "the task raised Retry, but no retry was sent during its run. "
    "A deferred send may exist, such as one that waits for a commit: check that before you retry this job"
)

_watches: WeakValueDictionary[str, RetryWatch] = WeakValueDictionary()
"""By task id, because another thread may make the send."""


class RetryWatch:
    """
    Watches this process's sends during one run, also to a broker, for the task's retry.
    """

    def __init__(self, task: Task, run: TaskRun) -> None:
        self._task = task
        self._run = run
        self._has_sent_retry = False
        self._has_sent_same_task = False
        _watches[run.id] = self

    def note(self, name: str, headers: Mapping[str, Any]) -> None:
        if headers.get("id") == self._run.id or (headers.get("retries") or 0) > self._run.retries:
            self._has_sent_retry = True
        if name == self._task.name:
            self._has_sent_same_task = True

    def was_sent(self, retry: exceptions.Retry) -> bool:
        if self._run.resent is not None or self._has_sent_retry or self._task.app.conf.task_always_eager:
            return True
        is_by_hand = retry.sig is None
        return is_by_hand and self._has_sent_same_task


def _note_send(sender: str, headers: Mapping[str, Any] | None = None, **more: object) -> None:
    headers = headers or {}
    run = current_task()
    watch = _watches.get(headers.get("id", "") if run is None else run.id)
    if watch is not None:
        watch.note(sender, headers)


signals.after_task_publish.connect(_note_send)
