"""
Results, cursors, stored schedules, typed and encrypted values, and fair keys, for 0.3 and later.
"""

import base64
import os
from decimal import Decimal
from typing import Annotated
from uuid import UUID

from shop import RELEASE, create_runs, labels_written, note

from sqlqueue import Fail, Fixed, JobContext, Queue, Sensitive, Worker, batch, chain
from sqlqueue.testing import Clock

HOUR = 3600
ID = UUID(int=7)
IS_0_3, IS_0_4 = RELEASE == "0.3", RELEASE == "0.4"
ENCRYPTION = {} if IS_0_3 else {"encryption_keys": [base64.urlsafe_b64encode(bytes([1]) * 32).decode()]}
queue = Queue(os.environ["SQLQUEUE_URL"], backoff=Fixed(HOUR), **ENCRYPTION)


@queue.job(name="total", keep=24 * HOUR)
def total(price: Decimal) -> Decimal:
    return 2 * price


@queue.job(name="resumes")
def resumes(context: JobContext, is_typed: bool):
    if context.cursor is None:
        context.checkpoint((Decimal(1), ID) if is_typed else {"page": 2})
        raise ConnectionError("halfway")
    note(f"resumed at {context.cursor!r}".replace(str(ID), "7"))


@queue.job(name="plain", unique=True)
def plain(a, b=1.0, c=None):
    note(f"plain {a}"[:40])


@queue.job(name="send")
def send(token: Annotated[str, Sensitive]):
    note(f"sent {token.removeprefix('secret ')}")


@queue.chunked(name="many")
def many(tokens: list[Annotated[str, Sensitive]]):
    note(f"sent {[token.removeprefix('secret ') for token in tokens]}")


@queue.job(name="tenant")
def tenant(who: str):
    note(f"tenant {who}")


PLAIN = [plain.bind({"z": [1.0, "é"], "a": None}), plain.bind({"$sqlqueue": 1}, 1), plain.bind([], 2, {})]
UNIQUE = [*PLAIN, send.options(unique=True).bind("secret unique")]

if not IS_0_3:

    @queue.job(name="open")
    def takes_all(**arguments: Annotated[str, Sensitive]):
        send(arguments["token"])

    @queue.job(name="untyped")
    def untyped(*values):
        note(f"untyped {values == (ID, Decimal('1.50'), {1, 2})}")

    @queue.job(name="by_name")
    def by_name(token: Annotated[str, Sensitive]):
        send(token)

    @queue.job(name="doomed", on_failure=tenant)
    def doomed(who: str):
        raise Fail("no")


def log_in(token: Annotated[str, Sensitive]):
    note("logged in")
    return token.replace("token", "session")


@queue.job(name="visit")
def visit(context: JobContext, token: Annotated[str, Sensitive]):
    session = context.step("log in", log_in, token)
    context.sleep("nap", HOUR)
    send(session)


def push(*jobs):
    with queue.begin() as session:
        return [job.push(session).id for job in jobs]


def fill():
    """Returns the ids that `finish` asks about, and the payload and key of jobs with plain JSON."""
    create_runs()
    ids = dict(zip(("kept", "retrying"), push(total.bind(Decimal("1.25")), resumes.bind(False)), strict=True))
    if not IS_0_3:
        push(resumes.bind(True))
    if not IS_0_3 and not IS_0_4:
        push(visit.bind("secret token"))
    queue.drain()

    push(*UNIQUE, many.bind("secret item"), chain(tenant.bind("first"), send.bind("secret link")))
    queue.cancel(*push(send.bind("secret cancelled")))
    with queue.begin() as session:
        queue.schedules.set(session, "daily", send.bind("secret schedule"), every=24 * HOUR)
    if not IS_0_3:
        fair = tenant.options(fair_by="acme").bind
        push(takes_all.bind(token="secret keyword"), untyped.bind(ID, Decimal("1.50"), {1, 2}))
        push(doomed.bind("apology"))
        push(chain(fair("link 1"), fair("link 2")), batch([fair("member")], on_success=fair("callback")))
        [ids["fair"]] = push(fair("queued"))
        with Queue(os.environ["SQLQUEUE_URL"], **ENCRYPTION) as without_code, without_code.begin() as session:
            without_code.push_named(session, "by_name", {"token": "secret name"})
    return {"ids": ids, "plain": [[job.payload, job.key] for job in PLAIN]}


def finish(ids):
    """Run everything to its end, and report what was found."""
    found = {
        "result": repr(queue.result(ids["kept"])),
        "errors": [error.attempt for error in queue.lookup(ids["retrying"]).errors],
        "fair key": queue.lookup(ids["fair"]).fair_by if "fair" in ids else None,
        "plain": [[job.payload, job.key] for job in PLAIN],
    }
    with queue.begin() as session:
        found["duplicates"] = [job.name for job in UNIQUE if job.push(session).created]
    queue.failed.retry(name="send", reason="cancelled")
    queue.schedules.run("daily")
    with queue.begin() as session:
        queue.schedules.delete(session, "daily")  # or it might be due as well
    Clock(queue).advance(HOUR + 1)
    assert Worker(queue, stop_when_empty=True).run() == 0
    return found | {"labels": sorted(labels_written()), "failed": [job.name for job in queue.failed.list()], "left": queue.pending()}
