"""
Restricted and moved databases: a worker and `doctor` name what would lose or strand jobs, and accept what works.
"""

from __future__ import annotations

import os
import re

import pytest
import sqlalchemy as sa

from sqlqueue import Queue, UnusableDatabase, batch
from tests.support.cli import done, run
from tests.support.table_versions import store_step_and_signal
from tests.support.workers import work_off

ROLE = f"sqlqueue_restricted_{os.getpid()}"
postgresql = pytest.mark.databases("postgresql")


@pytest.fixture
def owner(fresh_database):
    with Queue(engine := sa.create_engine(fresh_database.url)) as queue:
        queue.metadata.create_all(engine)
        yield queue


@pytest.fixture
def execute(fresh_database):
    def execute(*statements):
        with sa.create_engine(fresh_database.url, poolclass=sa.NullPool).begin() as connection:
            for statement in statements:
                connection.execute(sa.text(statement))

    return execute


@pytest.fixture
def url(owner, execute, fresh_database):
    """Of a role that does not own the tables. A job waits for it."""
    owner.job(name="noop")(lambda: None).enqueue_now()
    execute(
        f"CREATE USER {ROLE} PASSWORD 'plain'",
        f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {ROLE}",
        f"GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO {ROLE}",
    )
    yield sa.make_url(fresh_database.url).set(username=ROLE, password="plain").render_as_string(hide_password=False)
    execute(f"DROP OWNED BY {ROLE}", f"DROP USER {ROLE}")


def work(url):
    with Queue(url) as queue:
        queue.job(name="noop")(lambda: None)
        return work_off(queue).counts


def doctor(url):
    return run("doctor", "--url", url).output


def secure(execute, table, *policies):
    statements = (f"CREATE POLICY p{number} ON {table} {policy.format(role=ROLE)}" for number, policy in enumerate(policies))
    execute(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY", *statements)


@postgresql
@pytest.mark.parametrize(
    "policies",
    [
        [],
        ["TO pg_monitor USING (true)"],
        ["FOR SELECT USING (true)", "FOR INSERT WITH CHECK (true)", "FOR UPDATE USING (true)"],
        ["USING (current_setting('request.jwt', true) LIKE '%user')"],
        ["USING (true)", "AS RESTRICTIVE USING (false)"],
    ],
    ids=["none", "another role's", "not for DELETE", "never true", "restrictive"],
)
def test_a_worker_that_no_policy_admits_does_not_start(url, execute, owner, policies):
    secure(execute, "sqlqueue_jobs", *policies)
    with pytest.raises(UnusableDatabase, match="row-level security") as refusal:
        work(url)
    assert str(refusal.value).partition(";")[0] in doctor(url)
    if "RESTRICTIVE" not in str(policies):
        execute(re.search("CREATE POLICY.*", str(refusal.value))[0])
        assert work(url) == {"done": 1}


@postgresql
@pytest.mark.parametrize("policy", ["TO {role} USING (true)", "USING (queue = 'default')", "USING (current_user = '{role}')"])
def test_a_worker_that_a_policy_admits_runs(url, execute, policy):
    secure(execute, "sqlqueue_jobs", policy)
    assert work(url) == {"done": 1}
    assert doctor(url) == "no problems found\n"


@postgresql
def test_another_table_without_a_policy_is_named_and_its_owner_is_not_affected(url, execute, fresh_database, caplog):
    secure(execute, "sqlqueue_stored_schedules")
    assert work(url) == {"done": 1}
    assert all("row-level security on sqlqueue_stored_schedules" in text for text in (caplog.text, doctor(url)))
    assert doctor(fresh_database.url) == "no problems found\n"


@postgresql
@pytest.mark.own_server
def test_grants_to_the_roles_of_a_data_api_are_named(owner, execute, fresh_database):
    execute("CREATE ROLE anon", "GRANT ALL ON ALL TABLES IN SCHEMA public TO anon")
    try:
        found = doctor(fresh_database.url)
        assert "the role anon" in found
        execute(*(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY" for table in owner.metadata.tables))
        assert doctor(fresh_database.url) == "no problems found\n"
        execute(*(f"ALTER TABLE {table} DISABLE ROW LEVEL SECURITY" for table in owner.metadata.tables))
        execute(re.search("REVOKE.*", found)[0])
        assert doctor(fresh_database.url) == "no problems found\n"
    finally:
        execute("DROP OWNED BY anon", "DROP ROLE anon")


def start_over(execute, name, table):
    """As after a move that has copied the rows and not the counter."""
    if name == "postgresql":
        execute(f"SELECT setval('{table}_id_seq', 1)")
    elif name == "sqlite":
        execute("DELETE FROM sqlite_sequence")
    else:
        execute(f"DELETE FROM {table}", f"ALTER TABLE {table} AUTO_INCREMENT = 1")


def test_ids_that_would_repeat_are_named_with_the_statement_that_prevents_it(owner, execute, fresh_database, caplog):
    job, url = owner.job(name="double", keep=600)(lambda number: 2 * number), fresh_database.url
    ids = [job.enqueue_now(number).id for number in (1, 2, 3)]
    work_off(owner)
    assert "used before" not in doctor(url) + caplog.text
    start_over(execute, fresh_database.name, "sqlqueue_jobs")
    work_off(owner)
    assert "new jobs get ids that were used before" in caplog.text
    execute(*re.search(r"ids that were used before.*\n    run: (.*)", doctor(url))[1].split("; "))
    assert job.enqueue_now(4).id == ids[-1] + 1
    assert "used before" not in doctor(url)


def test_ids_that_would_give_a_new_job_the_steps_of_an_earlier_one_are_named(owner, fresh_database):
    store_step_and_signal(fresh_database.url, job_id=500)
    assert "new jobs get ids that were used before" in doctor(fresh_database.url)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_ids_of_batches_that_would_repeat_are_named(owner, execute, fresh_database):
    job = owner.job(name="noop", keep=600)(lambda: None)
    for _ in range(2):
        batch([job.bind()]).enqueue_now()
    work_off(owner)
    start_over(execute, fresh_database.name, "sqlqueue_batches")
    assert "new batches get ids that were used before" in doctor(fresh_database.url)


@postgresql
def test_a_sequence_that_was_restarted_high_enough_is_accepted(owner, execute, fresh_database):
    id = owner.job(name="noop", keep=600)(lambda: None).enqueue_now().id
    work_off(owner)
    execute(f"ALTER SEQUENCE sqlqueue_jobs_id_seq RESTART WITH {id + 1}")
    assert done("doctor", "--url", fresh_database.url) == "no problems found\n"
