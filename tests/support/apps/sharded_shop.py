"""
An application with shards. Programs find their URLs in SHOP_SHARDS.
"""

from __future__ import annotations

import json
import os
from typing import Annotated

import sqlalchemy as sa
from click.testing import CliRunner
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.ext.horizontal_shard import ShardedSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker

from sqlqueue import JobContext, Queue, Sensitive
from sqlqueue.cli import main

NAMES = ("eu", "us")


class Base(DeclarativeBase):
    pass


class Note(Base):
    __tablename__ = "shard_notes"
    id: Mapped[int] = mapped_column(primary_key=True)
    region: Mapped[str] = mapped_column(sa.String(20))
    text: Mapped[str] = mapped_column(sa.String(50))


def write(context: JobContext, session: Session, text: str = "written") -> None:
    session.add(Note(region=context.shard, text=text))


async def write_async(context: JobContext, session: AsyncSession) -> None:
    session.add(Note(region=context.shard, text="written"))


def log_in(password: Annotated[str, Sensitive]) -> None:
    assert password == "s3cret"


def sharded_sessions(engines):
    def everywhere(*args, **kwargs):
        return list(engines)

    choosers = {"shard_chooser": lambda mapper, note, **_: note.region, "identity_chooser": everywhere, "execute_chooser": everywhere}
    return sessionmaker(class_=ShardedSession, shards=engines, **choosers)


def notes(engines):
    """What is committed on each shard."""
    found = {}
    for name, engine in engines.items():
        with engine.connect() as connection:
            found[name] = [f"{region} {text}" for region, text in connection.execute(sa.select(Note.region, Note.text).order_by(Note.id))]
    return found


def cli(line, exit_code=0):
    result = CliRunner().invoke(main, line.split(), catch_exceptions=False)
    assert result.exit_code == exit_code, result.output
    return result


def create() -> Queue:
    queue = Queue(shards=json.loads(os.environ["SHOP_SHARDS"]), encryption_keys=os.environ.get("SHOP_KEYS", "").split() or None)
    queue.job(name="log_in")(log_in)
    queue.job(name="write")(write)
    queue.job(name="isolated", isolated=True)(write)
    queue.job(name="fail", max_attempts=1)(lambda: 1 / 0)
    queue.schedule("yearly", "0 0 1 1 *", queue.job(name="tick")(lambda: None).bind(), shard="eu")
    return queue
