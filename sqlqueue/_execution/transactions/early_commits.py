"""
Keeps the function of a step from committing. Its writes would be repeated if the step's record did not follow.
"""

from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, NoReturn

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue._database.patches.sessions import replacing_commit
from sqlqueue._model.runs.context import current_run
from sqlqueue._model.runs.halting import note_mistake
from sqlqueue.errors import NotTransactional

__all__ = ["refusing_commits"]


def refusing_commits(session: Session | sa.Connection, connection: sa.Connection | None) -> ExitStack:
    """
    Return a block in which a commit of the session or its connection raises NotTransactional.

    Args:
        connection: the session's connection. None for the connection of a test, whose transaction must stay open.
    """
    block = ExitStack()

    def listen(target: object, event: str, listener: Callable[..., Any]) -> None:
        if not sa.event.contains(target, event, listener):
            sa.event.listen(target, event, listener)
            block.callback(sa.event.remove, target, event, listener)

    block.enter_context(replacing_commit(session, _refuse))
    if connection is not None:
        listen(connection, "commit", _roll_back_and_refuse)
        if isinstance(session, Session):  # after a rollback it takes another Connection
            listen(session, "after_begin", lambda _, __, new: listen(new, "commit", _roll_back_and_refuse))
    return block


def _roll_back_and_refuse(connection: sa.Connection) -> NoReturn:
    connection.connection.rollback()  # SQLAlchemy treats a transaction as ended once its commit has raised
    _refuse()


def _refuse() -> NoReturn:
    error = NotTransactional("a step must not commit its session: the worker commits it with the step's record")
    if (run := current_run()) is not None:
        note_mistake(run, error)  # SQLAlchemy would discard the connection after a BaseException
    raise error
