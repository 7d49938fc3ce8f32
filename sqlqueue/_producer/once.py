"""
Taking the keys of `Queue.once` in the caller's transaction.
"""

from datetime import timedelta

from sqlqueue._database import database_of
from sqlqueue._database.expressions import microseconds
from sqlqueue._features.unique.taking import take_once, taken_among
from sqlqueue._model.deliveries.backoff import seconds
from sqlqueue._model.jobs.stored_keys import former_once_key, stored_once_key
from sqlqueue._model.session_types import AnySession

from .routing import Router, writing_arguments

__all__ = ["once"]


def once(router: Router, session: AnySession, key: str, expire_after: float | timedelta | None) -> bool:
    """
    Take a key of `Queue.once`. Returns whether it was free.
    """
    router = router.routed(session, "once")
    stored = stored_once_key(key)
    kept_for = None if expire_after is None else microseconds(seconds(expire_after, "expire_after"))
    if router.interceptors:
        return router.interceptors[-1].once(session, key, None if kept_for is None else kept_for / 1e6, router.shard)
    connection = router.connection(session, "once")  # the keys are where the jobs are
    with writing_arguments(connection):
        former = former_once_key(key)
        if former is not None:
            if taken_among(connection, router.tables, [former]):
                return False
            database_of(connection.dialect).check_snapshot(connection, router.tables.keys)
        return take_once(connection, router.tables, stored, kept_for)
