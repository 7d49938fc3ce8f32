"""
Jobs that are pushed in plain SQL: the printed statements, and rows that no push would write.
"""

import json
import re
import sys
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from types import ModuleType
from typing import Annotated
from uuid import UUID

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext, Queue, Sensitive
from sqlqueue.middleware import RateLimited
from sqlqueue.relay import RedisStreams
from sqlqueue.testing import Clock
from tests.support.cli import done, refused, run
from tests.support.encryption import key
from tests.support.paths import ROOT
from tests.support.sql_clients import type_into_client
from tests.support.waking import Runs, asleep
from tests.support.workers import PATIENCE, Gate, eventually, jobs, working

integration = pytest.mark.integration
TEXTS = [
    "it's",
    "\\",
    "\\\\'; DROP TABLE sqlqueue_jobs; --",
    '"',
    "Zoë 日本 🙂",
    "\n\r\t\0\x1a",
    "%s %(a)s :a ? $1 $$",
    "\\! ls",
    "/* ;",
    "",
]
UNUSUAL_MODES = {
    "postgresql": "SET standard_conforming_strings = off;",
    "mysql": "SET sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES';",
    "mariadb": "SET sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES,EMPTY_STRING_IS_NULL';",
}


@pytest.fixture
def sql_of(monkeypatch):
    """Prints the statement for a job of a queue."""

    def sql_of(queue, name, arguments=None, *options, command=done):
        monkeypatch.setitem(sys.modules, "application", module := ModuleType("application"))
        module.queue = queue
        return command("push", name, json.dumps(arguments or {}), "--sql", "--app", "application", *options)

    return sql_of


@pytest.fixture
def insert(queue, engine, sql_of):
    """Inserts a row with these columns, and otherwise those of the printed statement."""

    def insert(**values):
        template = sql_of(Queue(), "job", {}, "--dialect", engine.dialect.name).partition(";")[0]
        names = re.search(r"\((.*)\) VALUES", template)[1].split(", ")
        row = dict(zip(names, (line.strip().removesuffix(",") for line in template.splitlines()[1:-1]), strict=True))
        row = {name: text.replace(":", "\\:") for name, text in row.items()} | {name: f":{name}" for name in values}
        with engine.begin() as connection:
            connection.execute(sa.text(f"INSERT INTO sqlqueue_jobs ({', '.join(row)}) VALUES ({', '.join(row.values())})"), values)

    return insert


@integration
@pytest.mark.parametrize("is_usual", [True, False])
def test_the_json_stays_text_in_each_client(queue, database, sql_of, is_usual):
    got = []
    queue.job(name="note")(lambda texts: got.append(texts))
    statement = sql_of(queue, "note", {"texts": TEXTS})
    assert queue.size("default") == 0
    mode = "" if is_usual else UNUSUAL_MODES.get(database.name, "")
    type_into_client(database, f"{mode}\nBEGIN;\n{statement}ROLLBACK;\nBEGIN;\n{statement}COMMIT;")
    queue.drain().assert_all_done()
    assert got == [TEXTS]


@integration
@pytest.mark.parametrize(
    ("options", "flags"),
    [
        ({}, {}),
        ({"queue": "mail", "priority": -7, "max_attempts": 9, "ordered_by": "Zoë's", "headers": {"a": "'\\"}, "deadline": 7200}, {}),
        ({"queue": "mail", "delay": 60}, {"queue": "other", "delay": 5400.5}),
        ({"available_at": datetime(2040, 1, 2, 3, 4, 5, 6, UTC), "deadline": datetime(2041, 1, 1, tzinfo=UTC)}, {}),
    ],
)
def test_the_statement_writes_the_row_that_a_push_writes(queue, database, observer, sql_of, options, flags):
    job = queue.job(name="note", **options)(lambda number: None)
    type_into_client(database, sql_of(queue, "note", {"number": 7}, *(f"--{name}={value}" for name, value in flags.items())))
    job.options(**flags).enqueue_now(7)
    printed, pushed = map(dict, jobs(observer, queue))
    elapsed = pushed["created_at"] - printed["created_at"]
    assert timedelta() <= elapsed < timedelta(minutes=5)
    for name in ("created_at", "due_at", "available_at", "deadline"):
        if pushed[name] is not None and pushed[name].year < 2040:
            assert abs(pushed[name] - elapsed - printed[name]) <= timedelta(milliseconds=1)
            pushed[name] = printed[name]
    assert printed | {"id": 0} == pushed | {"id": 0}


@integration
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(("prefix", "schema"), [("sqlqueue_", None), ("My-", "Their Schema"), ("p" * 30, "s" * 63)])
def test_a_user_who_may_only_insert_wakes_an_idle_worker(fresh_database, sql_of, prefix, schema):
    names = ["--prefix", prefix, *(["--schema", schema] if schema else [])]
    type_into_client(fresh_database, f'CREATE SCHEMA IF NOT EXISTS "{schema}"')
    done("migrate", "--url", fresh_database.url, *names)
    statement = done("push", "note", "--sql", "--dialect", "postgresql", *names)
    role = f"producer_{fresh_database.url.rpartition('/')[2]}"
    place = schema or "public"
    grants = f'USAGE ON SCHEMA "{place}"', f'USAGE ON ALL SEQUENCES IN SCHEMA "{place}"', f'INSERT ON "{place}"."{prefix}jobs"'
    set_up = f"CREATE ROLE {role}; {''.join(f'GRANT {grant} TO {role};' for grant in grants)}"
    with Queue(fresh_database.url, prefix=prefix, schema=schema) as queue:
        runs = Runs(queue)
        assert sql_of(queue, "note") == statement
        with asleep(queue) as worker:
            type_into_client(fresh_database, f"{set_up} SET ROLE {role}; {statement} RESET ROLE; DROP OWNED BY {role}; DROP ROLE {role};")
            runs.await_wakeups(worker)  # its clock stands still, so it does not poll


def secret(token: Annotated[str, Sensitive] = ""): ...


def with_job(function=lambda: None, /, **options):
    queue = Queue(encryption_keys=options.pop("keys", None), max_payload=20)
    queue.job(name="job", **options)(function)
    return queue


def with_relay():
    queue = Queue()
    queue.relay("job", RedisStreams("redis://127.0.0.1:1"))
    return queue


@pytest.mark.parametrize(
    ("make", "arguments", "flags", "words"),
    [
        (lambda: with_job(unique=True), {}, [], "because of unique"),
        (with_job, {}, ["--unique", "a"], "because of unique"),
        (lambda: with_job(fair_by="a"), {}, [], "because of fair_by"),
        (with_job, {}, ["--fair-by", "a"], "because of fair_by"),
        (lambda: with_job(secret, keys=[key(1)]), {"token": "s3cret"}, [], "because of encryption_keys"),
        (lambda: with_job(secret, keys=[key(1)]), {}, [], "because of encryption_keys"),
        (lambda: Queue(encryption_keys=[key(1)]), {}, [], "because of encryption_keys"),
        (with_relay, {}, [], "because of a relay"),
        (lambda: with_job(secret), {"token": "x" * 20}, [], "max_payload=20"),
        (with_job, {"other": 1}, [], "has no parameter"),
    ],
)
def test_what_plain_sql_cannot_keep_is_refused_by_name(sql_of, make, arguments, flags, words):
    line = sql_of(make(), "job", arguments, "--dialect", "mysql", *flags, command=lambda *line: refused(2, *line))
    assert words in line
    assert "s3cret" not in line


def test_a_job_without_secrets_needs_no_key(sql_of):
    assert "INSERT" in sql_of(with_job(keys=[key(1)]), "job", {}, "--dialect", "sqlite")


def test_a_job_of_one_shard_is_printed_only_for_that(sql_of, tmp_path):
    queue = Queue(shards={name: f"sqlite:///{tmp_path}/{name}.db" for name in ("eu", "us")})
    queue.job(name="job", shard="eu")(lambda: None)
    assert "add --shard eu" in sql_of(queue, "job", {}, "--shard", "us", command=run).stderr
    assert "INSERT" in sql_of(queue, "job", {}, "--shard", "eu")
    assert list(tmp_path.iterdir()) == []


def test_headers_that_a_function_fills_in_are_warned_of(sql_of):
    queue = with_job()
    queue.headers.fill(lambda name: {"tenant": "ann"})
    result = sql_of(queue, "job", {}, "--dialect", "sqlite", command=run)
    assert ("ann" in result.stdout, "lacks the headers" in result.stderr) == (False, True)
    assert refused(2, "push", "job", "--dialect", "sqlite") == "--dialect needs --sql"


def test_a_rate_limit_applies(queue, insert):
    queue.job(name="job", middleware=[RateLimited(1, per=3600)])(lambda: None)
    insert()
    insert()
    for _ in range(2):
        assert queue.drain().counts["done"] == 1
        Clock(queue).advance(hours=1)


@pytest.mark.parametrize(("options", "columns"), [({"limit": 1}, {}), ({}, {"ordered_by": "customer:7"})])
def test_a_limit_and_an_order_key_apply(queue, insert, options, columns):
    gate = Gate()
    queue.job(name="job", **options)(gate.pass_through)
    insert(**columns)
    insert(**columns)
    with working(queue):
        gate.await_arrivals()
        eventually(lambda: [len(queue.find(state=state)) for state in ("running", "blocked")] == [1, 1])
        gate.open()
        assert queue.wait_empty(PATIENCE)
    assert queue.failed.count() == 0


@pytest.mark.parametrize(
    ("columns", "reason"),
    [
        ({"payload": "[1]"}, "damaged"),
        ({"payload": "{'a': 1}"}, "damaged"),
        ({"headers": '{"a": 1}'}, "damaged"),
        ({"max_attempts": 0}, "damaged"),
        ({"payload": '{"other": 1}', "max_attempts": 1}, "exception"),
        ({"name": "unknown", "max_attempts": 1}, "exception"),
    ],
)
def test_a_faulty_row_fails_alone(queue, insert, columns, reason):
    queue.job(name="job")(lambda: None)
    for values in ({}, columns, {}):
        insert(**values)
    assert queue.drain().counts["done"] == 2
    assert [job.reason for job in queue.failed.list()] == [reason]


@pytest.mark.parametrize("name", ["my queue", "", ".hidden", "a,b", "it's", "é"])
def test_a_queue_that_no_push_would_accept_is_served_by_workers_of_all_queues(queue, database, insert, name):
    queue.job(name="job")(lambda: None)
    if not name.isascii() and database.name in ("mysql", "mariadb"):
        with pytest.raises(sa.exc.DBAPIError):
            insert(queue=name)
        return
    insert(queue=name)
    insert(queue=name)
    done("status", "--url", database.url)
    moved = str(queue.find()[0].id)
    done("jobs", "cancel", moved, "--url", database.url)
    done("failed", "retry", moved, "--to-queue", "default", "--url", database.url)
    assert queue.drain(queues="default").counts == {"done": 1}
    assert queue.drain().counts == {"done": 1}


def test_a_search_finds_text_that_is_not_escaped(queue, insert):
    job = queue.job(name="job")(lambda city: None)
    job.enqueue_now("Łódź")
    insert(payload='{"city" : "Łódź"}')
    insert(payload='{"city" : "Lodz"}')
    insert(payload='{"city" : {"größe" : 7}}')
    assert len(queue.search("city=Łódź")) == 2
    assert len(queue.search("größe=7")) == 1
    assert list(queue.finished.list(arguments={"\ud800": 1})) == []


SPELLED = {
    str: "Zoë",
    int: 7,
    float: 1.5,
    bool: True,
    datetime: datetime(2027, 1, 31, 14, 30, tzinfo=UTC),
    date: date(2027, 1, 31),
    time: time(14, 30),
    timedelta: timedelta(seconds=90),
    Decimal: Decimal("12.50"),
    UUID: UUID("3f2c9a1e-7b64-4d0a-9c55-0e8f1a2b3c4d"),
    bytes: b"hi",
}


@pytest.mark.parametrize("kind", SPELLED)
def test_arguments_are_spelled_as_the_reference_says(queue, insert, kind):
    def job(context: JobContext, value):
        got.append(value)

    got = []
    job.__annotations__["value"] = kind
    queue.job(name="job")(job)
    spelling = re.search(rf"^\| `{kind.__name__}` \| `(.*?)`", (ROOT / "docs/reference/sql.md").read_text("utf-8"), re.MULTILINE)[1]
    insert(payload=f'{{"value": {spelling}}}')
    queue.drain().assert_all_done()
    assert got == [SPELLED[kind]]
