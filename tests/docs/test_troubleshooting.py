"""
The troubleshooting page: its queries run, and what it quotes is what the program says.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from sqlalchemy import Engine

import sqlqueue
from sqlqueue import JobContext, Queue, Reason, Steps
from tests.support.rows import jobs_in, put
from tests.support.workers import push

SOURCE = Path(sqlqueue.__file__).parent
PAGE = (Path(__file__).parents[2] / "docs/operations/troubleshooting.md").read_text()
QUERIES = re.findall(r"^```sql\n(.*?)\n```$", PAGE, re.MULTILINE | re.DOTALL)


def section(title: str) -> str:
    return PAGE.split(f"\n## {title}\n")[1].split("\n## ")[0]


def first_cells(title: str) -> list[str]:
    return re.findall(r"^\| `([^`]+)` \|", section(title), re.MULTILINE)


def test_each_query_finds_what_it_is_for(observer: Engine, queue: Queue) -> None:
    queue.job(name="a", unique="one")(lambda: None)
    (waiting,) = push(queue, "a")
    (held,) = put(observer, queue, 1, name="b", lease_in=30)
    (tried,) = put(observer, queue, 1, name="a", attempts=2, due_in=30, last_error="ValueError: no")
    (failing,) = put(observer, queue, 1, name="c", queue="other")
    (delivery,) = queue.claim("other")
    queue.fail(delivery, "no way")
    holding, retrying, backlog, failures, deletion = QUERIES

    def ask(query: str) -> list[Any]:
        with observer.connect() as connection:
            result = connection.exec_driver_sql(query)
            return list(result) if result.returns_rows else []

    assert [(row.id, bool(row.reserved_by)) for row in ask(holding)] == [(held, True)]
    assert [(row.id, row.attempts, row.last_error) for row in ask(retrying)] == [(tried, 2, "ValueError: no")]
    assert [(row.queue, row.name, row.jobs) for row in ask(backlog)] == [("default", "a", 2), ("default", "b", 1)]
    assert [(row.name, row.reason, row.jobs) for row in ask(failures)] == [("c", "failed_by_job", 1)]
    assert failing not in jobs_in(observer, queue)
    for id in (waiting, held):
        ask(deletion.replace("42", str(id)))
    assert list(jobs_in(observer, queue)) == [held, tried]
    assert push(queue, "a") > [tried], "its key is free"


def test_the_query_for_retries_leaves_out_jobs_that_wait_for_something_else(observer: Engine, queue: Queue) -> None:
    @queue.job(name="waits", backoff=Steps([0]))
    def waits(context: JobContext, how: str) -> None:
        if context.attempt == 1:
            raise ValueError("no")
        if how == "sleep":
            context.sleep("an hour", 3600)
        elif how == "signal":
            context.wait_for("paid")
        else:
            context.receive("answer", "answers")

    @queue.job(name="raises", backoff=Steps([3600]))
    def raises() -> None:
        raise ValueError("no")

    with queue.begin() as session:
        suspended = [waits.push(session, how).id for how in ("sleep", "signal", "mailbox")]
        retrying = raises.options(ordered_by="key").push(session).id
        blocked = raises.options(ordered_by="key").push(session).id
    queue.drain()
    with observer.connect() as connection:
        connection.exec_driver_sql(f"UPDATE sqlqueue_jobs SET attempts = 1 WHERE id = {blocked}")

    assert [row["attempts"] for row in jobs_in(observer, queue).values()] == [1] * 5
    assert [queue.lookup(id).state for id in (*suspended, retrying, blocked)] == [*["delayed"] * 3, "retrying", "blocked"]
    with observer.connect() as connection:
        if observer.dialect.name == "postgresql":
            connection.detach()  # so that no other test gets the time zone
            connection.exec_driver_sql("SET TIME ZONE -8")  # the query's date is read in this zone
        assert [row.id for row in connection.exec_driver_sql(QUERIES[1])] == [retrying]


def test_the_words_are_those_of_the_log() -> None:
    said = "".join(file.read_text() for file in SOURCE.rglob("*.py"))
    words = first_cells("What the log says")
    assert len(words) > 5
    assert [one for one in words if one not in said] == []


def test_every_reason_is_explained() -> None:
    assert first_cells("Why a job has failed") == list(Reason)
