"""
The triggers, the client and the expressions of the pages about plain SQL.
"""

import re
import shlex
from datetime import timedelta

import psycopg
import pytest
from sqlalchemy import make_url

from sqlqueue import Queue
from sqlqueue.testing import Clock
from tests.docs.pages import run
from tests.support.manual import blocks
from tests.support.paths import ROOT
from tests.support.sql_clients import type_into_client

pytestmark = pytest.mark.integration

GUIDE = "docs/guides/sql.md"
PRINTED, ON_POSTGRESQL, ON_MYSQL, ON_SQLITE = blocks(GUIDE, "sql")
TRIGGERS = {"postgresql": ON_POSTGRESQL, "mysql": ON_MYSQL, "mariadb": ON_MYSQL, "sqlite": ON_SQLITE}
TITLES = {"postgresql": "PostgreSQL", "mysql": "MySQL, MariaDB", "mariadb": "MySQL, MariaDB", "sqlite": "SQLite"}
TRUE = {"postgresql": "true", "mysql": "1 = 1", "mariadb": "1 = 1", "sqlite": "json(iif(1, 'true', 'false'))"}


@pytest.fixture
def served(shop, fresh_database):
    """The tutorial's shop on this database."""
    shop.queue.reconfigure(fresh_database.url)
    with shop.queue.begin() as session:
        shop.Order.__table__.c.email.type.length = 200  # for MySQL
        shop.Base.metadata.create_all(session.connection())
    run("migrate", "--url", fresh_database.url)
    return shop.queue


def test_the_command_prints_what_stands_there(shop):
    [line] = blocks(GUIDE, "sh")
    assert run(*shlex.split(line)[1:]).stdout == PRINTED


def test_a_trigger_pushes_in_the_transaction_of_its_order(served, fresh_database):
    order = "INSERT INTO orders (email, receipts) VALUES ('ann@example.com', 0), ('bob@example.com', 0);"
    type_into_client(fresh_database, f"{TRIGGERS[fresh_database.name]}\nBEGIN; {order} ROLLBACK; BEGIN; {order} COMMIT;")
    assert served.drain().counts == {"done": 2}
    assert fresh_database.committed("SELECT receipts FROM orders") == [(1,), (1,)]


@pytest.mark.databases("postgresql")
def test_the_statements_of_the_client_in_javascript_push_a_job(served, fresh_database):
    [code] = blocks(GUIDE, "js")
    push = re.search(r"PUSH = `(.*?)`", code, re.DOTALL)[1]
    order = re.search(r'"(INSERT INTO orders.*?)"', code)[1]
    url = make_url(fresh_database.url).set(drivername="postgresql").render_as_string(hide_password=False)
    with psycopg.connect(url, cursor_factory=psycopg.RawCursor) as client:  # which takes $1 as node-postgres does
        [id] = client.execute(order, ["ann@example.com"]).fetchone()
        client.execute(push, ["send_receipt", f'{{"order_id":{id}}}'])
        client.execute(re.search(r"`(NOTIFY.*)`", code)[1])
    served.drain().assert_all_done()


def test_the_clock_and_the_booleans_of_the_reference_are_right(queue: Queue, database):
    row = re.search(rf"^\| {TITLES[database.name]} \| `(.*)` \| `(.*)` \|$", (ROOT / "docs/reference/sql.md").read_text(), re.MULTILINE)
    now, later = (expression.replace("\\|", "|") for expression in row.groups())
    json_object = "json_build_object" if database.name == "postgresql" else "json_object"
    columns = "queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at"
    values = f"'default', 'pay', {json_object}('paid', {TRUE[database.name]}), 0, 0, 1, {later}, {later}, {now}"
    type_into_client(database, f"INSERT INTO sqlqueue_jobs ({columns}) VALUES ({values});")

    @queue.job(name="pay")
    def pay(paid: bool):
        assert paid is True

    job = queue.lookup(queue.find()[0].id)
    assert job.available_at - job.created_at == timedelta(seconds=90)
    assert job.state == "delayed"
    Clock(queue).advance(seconds=90)
    queue.drain().assert_all_done()


@pytest.mark.databases("postgresql")
def test_the_trigger_does_not_depend_on_the_search_path_of_the_writer(served, fresh_database):
    order = "INSERT INTO public.orders (email, receipts) VALUES ('ann@example.com', 0);"
    type_into_client(fresh_database, f"{ON_POSTGRESQL}\nSET search_path = ''; {order}")
    assert served.drain().counts == {"done": 1}


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_the_digest_of_an_order_key_is_the_one_that_python_stores(queue: Queue, engine, database):
    page = (ROOT / "docs/reference/sql.md").read_text("utf-8")
    expression = re.search(rf"^- {TITLES[database.name]}: `(.*)`$", page, re.MULTILINE)[1]
    queue.job(name="job", ordered_by="Zoë Lee")(lambda: None).enqueue_now()
    with engine.connect() as connection:
        assert connection.exec_driver_sql(f"SELECT COUNT(*) FROM sqlqueue_jobs WHERE ordered_by = {expression}").scalar() == 1
