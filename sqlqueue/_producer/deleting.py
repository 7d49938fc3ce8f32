"""
Deleting or cancelling a job in the caller's transaction.
"""

from sqlqueue._lifecycle.cancelling_in_session import cancel_in_session
from sqlqueue._lifecycle.deleting import delete_job
from sqlqueue._model.session_types import AnySession

from .routing import Router, writing_arguments

__all__ = ["cancel", "delete"]


def delete(router: Router, session: AnySession, wanted: int | str, shard: str | None) -> bool:
    """
    Remove a job that is not leased, by its id or its stored unique key.
    """
    router = router.routed(session, "delete", [shard])
    if (recipient := router.recipient(session)) is not None:
        return recipient.delete(session, wanted, router.shard)
    connection = router.connection(session, "delete")
    with writing_arguments(connection):
        return delete_job(connection, router.tables, router.registry, wanted)


def cancel(router: Router, session: AnySession, id: int, *, children: bool) -> bool:
    router.check_session(session, "cancel")
    router = router.routed(session, "cancel")
    if (recipient := router.recipient(session)) is not None:
        return recipient.delete(session, id, router.shard)
    connection = router.connection(session, "cancel")
    with writing_arguments(connection):
        return cancel_in_session(connection, router.tables, router.registry, id, children=children)
