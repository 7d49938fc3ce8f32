"""
The database and its queue.
"""

import os

from sqlalchemy import BigInteger, String
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from sqlqueue import Queue

engine = create_async_engine(os.environ.get("DATABASE_URL", "sqlite+aiosqlite:///agent.db"))
sessions = async_sessionmaker(engine)


class Base(DeclarativeBase):
    pass


class Ticket(Base):
    """A customer's question. Its id cannot be guessed, unlike that of its job, so it stands in for a login here."""

    __tablename__ = "tickets"
    id: Mapped[str] = mapped_column(String(32), primary_key=True)
    job_id: Mapped[int] = mapped_column(BigInteger)


class Refund(Base):
    __tablename__ = "refunds"
    id: Mapped[int] = mapped_column(primary_key=True)
    ticket_id: Mapped[str] = mapped_column(String(32))
    reason: Mapped[str] = mapped_column(String(20))


queue = Queue(engine, metadata=Base.metadata)
