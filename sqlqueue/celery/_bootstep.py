"""
The bootstep through which Celery's own worker hands over to sqlqueue. See `_command/`.
"""

from __future__ import annotations

from typing import Any

from celery import bootsteps

from .._queue import Queue
from ._applications import Applications
from ._differences import OWN_STEP
from ._library import CeleryLibrary

__all__ = ["bootstep_for"]


def bootstep_for(applications: Applications, library: CeleryLibrary) -> type:
    class HandOver(bootsteps.Step):  # type: ignore[misc]  # Celery has no types
        name = OWN_STEP

        def __init__(self, controller: Any, **options: object) -> None:
            # Celery constructs all steps after its init signals, and before any step creates its component.
            from ._command import hand_over  # a process that only sends does not import the worker

            self.choose_application()
            hand_over(controller, library)

        @staticmethod
        def choose_application() -> Queue:
            applications.choose(library)
            return library.bridge.queue

    return HandOver
