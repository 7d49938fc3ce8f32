"""
Jobs that hang, crash and run for long. They report through files in the current directory.
"""

from __future__ import annotations

import asyncio
import ctypes
import logging
import logging.config
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Annotated

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fail, Fixed, JobContext, Queue, Release, Sensitive, current_job
from sqlqueue.events import JobProcessed
from sqlqueue.middleware import WithoutOverlapping


@asynccontextmanager
async def lifespan() -> AsyncIterator[None]:
    note("lifespan", "opened")
    yield
    note("lifespan", "closed")


queue = Queue(backoff=Fixed(0), lifespan=lifespan)


def note(name: str, value: object = None) -> None:
    with open(f"{name}.notes", "a") as file:
        file.write(f"{os.getpid() if value is None else value}\n")


def await_file(name: str) -> None:
    while not Path(name).exists():
        time.sleep(0.01)


@queue.on(JobProcessed)
def note_done(event: JobProcessed) -> None:
    note("done", event.name)


@queue.job(name="mail")
def mail() -> None:
    note("mail")


@queue.job(name="wait")
def wait() -> None:
    note("wait")
    await_file("go")


queue.job(name="wait_isolated", isolated=True)(wait.function)


@queue.job(name="wait_async")
async def wait_async() -> None:
    note("wait")
    while not Path("go").exists():  # the test is in another process
        await asyncio.sleep(0.01)


@queue.job(name="speak", max_attempts=1)
def speak() -> None:
    print("to the reader")
    print("to the reader", file=sys.stderr)
    subprocess.run(["echo", "from a subprocess"], check=True)
    note("speak")


@queue.job(name="print", max_attempts=1)
def print_lines() -> None:
    print("to the log" * 10_000, flush=True)
    print("to the log", file=sys.stderr, flush=True)
    note("print")


@queue.job(name="migrate")
def migrate(settings: str) -> None:
    logging.config.fileConfig(settings)
    note("migrate")


@queue.job(name="regex", timeout=2)
def regex() -> None:
    signal.alarm(120)  # whatever becomes of the test, this process does not spin for ever
    note("regex")
    re.match(r"(a+)+$", "a" * 60 + "b")


@queue.job(name="hold_gil")
def hold_gil() -> None:
    """Like the regex, without using a core."""
    note("hold_gil")
    ctypes.PyDLL(None).sleep(120)


@queue.job(name="segfault")
def segfault() -> None:
    import resource  # not on Windows

    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    ctypes.string_at(0)


@queue.job(name="die")
def die(how: str) -> None:
    if how == "leaving a fork" and os.fork() == 0:
        time.sleep(120)
    if how == "killed":
        os.kill(os.getpid(), signal.SIGKILL)
    os._exit(3)


queue.job(name="die_once", on_worker_lost="fail")(die.function)
queue.job(name="die_in_slot", middleware=[WithoutOverlapping("slot", release_after=0.05)])(die.function)
queue.job(name="mail_in_slot", middleware=[WithoutOverlapping("slot", release_after=0.05)])(mail.function)
queue.job(name="mail_in_thread", isolated=False)(mail.function)


def wait_until_lost(context: JobContext) -> Iterator[None]:
    note("waiting")
    while not context.lost:
        time.sleep(0.01)
    yield


queue.job(name="mail_when_lost", middleware=[wait_until_lost])(mail.function)


@queue.chunked(name="chunk")
def chunk(numbers: list[int]) -> None:
    note("chunk")


@queue.job(name="convert")
def convert(detach: bool = True) -> None:
    programs = [subprocess.Popen(["sleep", "120"], start_new_session=new) for new in (False, detach)]
    note("convert", f"{os.getpid()} {programs[0].pid} {programs[1].pid}")
    ctypes.PyDLL(None).sleep(120)


queue.job(name="convert_briefly", timeout=2, fail_on_timeout=True)(convert.function)


@queue.job(name="tidy", timeout=0.5)
def tidy() -> None:
    try:
        await_file("never")
    finally:
        note("tidy")


hoard: list[bytes] = []


@queue.job(name="leak")
def leak() -> None:
    hoard.append(b"x" * 150 * 2**20)


def around(context: JobContext) -> Iterator[None]:
    note("tour", "before")
    yield
    note("tour", "after")


@queue.job(name="tour", middleware=[around], keep=60)
def tour(context: JobContext, text: str) -> int:
    assert current_job() is context
    note("tour", (context.id, context.attempt, dict(context.headers)))
    logging.getLogger("shop").info("%d letters", len(text), extra={"order": {"id": 7}, "unpicklable": lambda: None})
    for done in range(3):
        context.progress(done, 3)
    assert context.renew()
    note("renewed")
    await_file("go")
    return len(text)


class Declined(Exception):
    def __init__(self, *, code: int) -> None:  # cannot be unpickled
        super().__init__(f"code {code}")


@queue.job(name="end")
def end(how: str) -> None:
    if how == "release" and not Path("released").exists():
        Path("released").touch()
        raise Release
    if how == "raise":
        raise Declined(code=5) from ExceptionGroup("both", [KeyError("card")])
    raise Fail("no use") if how == "fail" else Discard


@queue.job(name="secret")
def secret(token: Annotated[str, Sensitive]) -> None:
    raise ValueError(token)


@queue.job(name="watch_lease")
def watch_lease(context: JobContext) -> None:
    note("watch_lease")
    while not context.lost:
        time.sleep(0.01)
    note("watch_lease", context.lost_because)


@queue.job(name="order_async")
async def order_async(session: AsyncSession) -> None:
    await asyncio.sleep(0)
    await mail.options(queue="effects").push_async(session)


@queue.job(name="order", keep=60)
def order(context: JobContext, session: Session, die_at: str) -> int:
    mail.options(queue="effects").push(session)
    if context.attempt == 1:
        sa.event.listen(session, die_at, lambda session: os.kill(os.getpid(), signal.SIGKILL))
    return context.attempt


USERS = sa.Table(
    "backfill_users", sa.MetaData(), sa.Column("id", sa.Integer, primary_key=True, autoincrement=False), sa.Column("changes", sa.Integer)
)


@queue.job(name="backfill")
def backfill(context: JobContext, session: Session, page: int, pages_per_run: int) -> None:
    next_page = sa.select(USERS.c.id).where(USERS.c.id > sa.bindparam("after")).order_by(USERS.c.id).limit(page)
    pages = 0
    while ids := session.scalars(next_page, {"after": context.cursor or 0}).all():
        session.execute(USERS.update().where(USERS.c.id.between(ids[0], ids[-1])).values(changes=USERS.c.changes + 1))
        while pages >= pages_per_run and not context.stopping and not Path("go").exists():  # leave work for the later runs
            time.sleep(0.01)
        context.checkpoint(ids[-1])
        if (pages := pages + 1) == 1:
            note("backfill")


@queue.job(name="double", isolated=True)
def double(number: int) -> int:
    return 2 * number


@queue.job(name="with_steps", isolated=True, max_attempts=2)
def with_steps(context: JobContext) -> None:
    def push_mail(session: Session) -> None:
        mail.push(session)

    context.step("mail", push_mail)
    if context.attempt == 1 and not Path("died").exists():
        Path("died").touch()
        os.kill(os.getpid(), signal.SIGKILL)
    context.step("note", note, "step", "once")
    note("results", context.join("doubles", [double.bind(context.wait_for("number"))]))


@queue.job(name="with_dates", isolated=True, max_attempts=1)
def with_dates(context: JobContext) -> None:
    def soon() -> datetime:
        return datetime.now(UTC) + timedelta(seconds=0.3)

    moment = context.step("moment", soon)
    context.sleep("time left", moment - datetime.now(UTC))
    context.sleep("date", moment + timedelta(days=1, seconds=0.3))
    note("in time", datetime.now(UTC) > moment + timedelta(seconds=0.299))


def answer(context: JobContext) -> None:
    def ask() -> None:
        context.emit("Hel")
        logging.getLogger("shop").warning("halfway")
        note("answer")
        await_file("go")
        context.emit("lo")

    context.emit("asking")
    context.step("ask", ask)


queue.job(name="answer", keep_log=True)(answer)
queue.job(name="answer_isolated", keep_log=True, isolated=True)(answer)
