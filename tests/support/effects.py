"""
A table that transactional handlers write to, and the loss of their lease.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from sqlqueue import Queue
from tests.support.rows import expire


class Base(DeclarativeBase):
    pass


class Effect(Base):
    """What a handler writes."""

    __tablename__ = "transactional_effects"
    __table_args__ = {"mysql_engine": "InnoDB", "mariadb_engine": "InnoDB"}  # noqa: RUF012  # SQLAlchemy's
    id: Mapped[int] = mapped_column(primary_key=True)
    note: Mapped[str] = mapped_column(sa.String(50), unique=True)


EFFECTS: Any = Effect.__table__
WRITE = EFFECTS.insert()


@pytest.fixture(autouse=True)
def effects(request: pytest.FixtureRequest) -> Iterator[Callable[[], list[str]]]:
    """What was committed."""
    if "queue" not in request.fixturenames:
        yield list
        return
    observer: Engine = request.getfixturevalue("observer")
    request.getfixturevalue("queue")  # its fixture sets how long to wait for what another test has left
    Base.metadata.create_all(observer)
    with observer.connect() as connection:
        connection.execute(EFFECTS.delete())

    def committed() -> list[str]:
        with observer.connect() as connection:
            return list(connection.scalars(sa.select(EFFECTS.c.note).order_by(EFFECTS.c.note)))

    yield committed


def write(session: Session | sa.Connection, note: str = "written") -> None:
    session.execute(WRITE, {"note": note})


def steal(queue: Queue, observer: Engine) -> None:
    """As if the worker had been asleep for longer than its lease."""
    expire(observer, queue)
    assert len(queue.claim(lease=600)) == 1
