"""
Lets a `db+` result backend outlast a short outage. With Celery's three retries, that can strand a chord.
"""

from typing import Any

from celery import Celery

__all__ = ["is_in_database", "retry_in_outages"]

MAX_RETRIES = 100
"""With Celery's default pauses, so many last about eight minutes."""


def retry_in_outages(app: Celery) -> None:
    """
    Each thread makes its own backend, from settings that may come later. So the method that makes them is wrapped.
    """
    make = app._get_backend  # noqa: SLF001  # Celery has no hook for a new backend
    app._get_backend = lambda: _patient(make())  # noqa: SLF001  # see above
    _patient(app._backend)  # noqa: SLF001  # `backend` would read the settings


def is_in_database(backend: object) -> bool:
    return any(base.__module__ == "celery.backends.database" for base in type(backend).__mro__)


def _patient(backend: Any) -> Any:
    if is_in_database(backend) and not backend.app.conf.value_set_for("result_backend_max_retries"):
        backend.max_retries = MAX_RETRIES
    return backend
