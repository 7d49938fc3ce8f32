"""
The commands of the page about failovers, restores and moves. Most run between two private servers.
"""

import os
import re
import shlex
import shutil
import subprocess
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext, Queue, batch
from tests.support.cli import done, run
from tests.support.configured_servers import server_with
from tests.support.internals import scheduler_of
from tests.support.paths import ROOT
from tests.support.schedules import store
from tests.support.servers import output_of
from tests.support.workers import eventually, work_off, working

PAGE = (ROOT / "docs/operations/recovery.md").read_text()
BACKUP_PROGRAMS = {"postgresql": "pg_dump", "mysql": "mysqldump", "mariadb": "mariadb-dump", "sqlite": "sqlite3"}


def blocks(title):
    """The lines of each shell block between this heading and the next."""
    section = PAGE.split(f"# {title}\n")[1].split("\n#")[0]
    return [[line.strip() for line in code.strip().splitlines()] for code in re.findall(r"```sh\n(.*?)```", section, re.DOTALL)]


def type_in(lines, url, id):
    return "".join(run(*shlex.split(line.replace("42", str(id)))[1:], "--url", url).stdout for line in lines)


def execute(url, statement):
    with sa.create_engine(url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool).connect() as connection:
        connection.exec_driver_sql(statement)


class Shop:
    """Its orders use steps, signals, batches, unique keys and kept results."""

    def __init__(self, url):
        self.url = url
        self.queue = Queue(url)
        self.charged = []
        self.pack = self.queue.job(name="pack")(lambda: None)

        @self.queue.job(name="order", keep=600, unique=True)
        def order(context: JobContext, number: int) -> int:
            context.step("charge", self.charged.append, number)
            context.wait_for(f"paid:{number}")
            context.join("parcels", [self.pack.bind()])
            return number

        self.order = order

    def place(self, *numbers):
        orders = {number: self.order.enqueue_now(number).id for number in numbers}
        batch([self.pack.bind()]).enqueue_now()
        work_off(self.queue)
        return orders

    def finish(self, orders):
        with self.queue.begin() as session:
            for number in orders:
                self.queue.signal(session, f"paid:{number}")
        work_off(self.queue)
        assert [self.queue.result(id) for id in orders.values()] == list(orders)
        assert (self.queue.failed.count(), self.queue.size("default")) == (0, 0)

    def counter_fixes(self):
        output = run("doctor", "--url", self.url).output
        assert "found\n" in output
        return re.findall(r"used before.*\n    run: (.*)", output)


@pytest.fixture
def shops(server, tmp_path):
    """The old shop with its tables, the new one without, and a shell that knows both databases by the page's names."""
    program = BACKUP_PROGRAMS[server.name]
    if not shutil.which(program) or (server.name == "mysql" and "MariaDB" in output_of(program, "--version")):
        pytest.skip(f"{server.name}: no {program} of its own found")
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}

    def start(role, file):
        if server.name == "sqlite":
            return f"sqlite:///{tmp_path}/{file}"
        options = ["--wal_level=logical", "--wal_retrieve_retry_interval=100"] if server.name == "postgresql" else []
        url = stack.enter_context(server_with(server.name, *options))
        execute(url, "CREATE DATABASE shop")
        url = url.set(database="shop")
        environment[role.upper()] = url.set(drivername=server.name).render_as_string(hide_password=False)
        (tmp_path / f"{role}.cnf").write_text(f"[client]\nhost={url.host}\nport={url.port}\nuser={url.username}\npassword={url.password}\n")
        return url.render_as_string(hide_password=False)

    def shell(*lines):
        command = ["bash", "-eo", "pipefail", "-c", "\n".join(lines)]
        return subprocess.check_output(command, cwd=tmp_path, env=environment, text=True, timeout=60).strip()

    with ExitStack() as stack:
        old = Shop(start("old", "shop.db"))
        new = Shop(start("new", "new.db"))
        done("migrate", "--url", old.url)
        with old.queue, new.queue:
            yield old, new, shell


@pytest.mark.release_only
def test_a_backup_is_restored(shops, server):
    old, new, shell = shops
    [(back_up, restore)] = [lines for lines in blocks("Backup commands") if lines[0].startswith(BACKUP_PROGRAMS[server.name])]
    unwanted = old.pack.options(delay=3600).enqueue_now().id
    orders = old.place(1, 2)
    shell(back_up)
    lost = old.place(3)
    shell(restore)
    check, review = blocks("Restore a backup")
    assert "no problems found" in type_in(check, new.url, unwanted)
    assert new.pack.enqueue_now().id == lost[3]
    execute(new.url, re.search(rf"^\|[\w ,]* {server.name}\b[^|]*\| `(.*)` \|$", PAGE, re.IGNORECASE | re.MULTILINE)[1])
    assert "pack" in type_in(review, new.url, unwanted)
    assert new.queue.failed.forget(id=unwanted) == 1
    orders |= new.place(4)
    assert orders[4] == 1_000_000_001
    new.finish(orders)
    assert new.charged == [4]


@pytest.mark.release_only
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("sequences", ["copied", "raised by doctor"])
def test_a_queue_moves_by_logical_replication(shops, sequences):
    old, new, shell = shops
    start, is_copied, has_caught_up, (end, copy_sequences) = blocks("With PostgreSQL's logical replication")
    old.finish(old.place(1, 2))
    shell(*start)
    eventually(lambda: shell(*is_copied) == "t")
    orders = old.place(3, 4)
    eventually(lambda: shell(*has_caught_up) == "t")
    shell(end)
    if sequences == "copied":
        shell(copy_sequences)
    else:
        for statement in new.counter_fixes():
            execute(new.url, statement)
    assert new.counter_fixes() == []
    new.finish(orders | new.place(5, 6))
    assert sorted(new.charged) == [5, 6]


@pytest.mark.release_only
def test_a_queue_is_copied(fresh_database, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    [[line]] = blocks("With `sqlqueue copy`")
    _, command, source, _ = line.split()
    old = Shop(source)
    new = Shop(fresh_database.url)
    with old.queue, new.queue:
        for shop in (old, new):
            done("migrate", "--url", shop.url)
        orders = old.place(1, 2)
        done(command, old.url, new.url)
        assert new.counter_fixes() == []
        new.finish(orders | new.place(3))
    assert new.charged == [3]


@pytest.mark.any_database
def test_schedules_and_jobs_come_back_after_a_wrong_clock(queue, database):
    job = queue.job(name="report")(lambda: None)
    store(queue, "nightly", "0 3 * * *", job.bind())
    future = datetime.now(UTC) + timedelta(days=30)
    scheduler_of(queue).run(future)
    id = job.options(available_at=future).enqueue_now().id
    schedules, jobs = blocks("After a wrong clock")
    assert schedules[-1] in type_in(schedules, database.url, id)
    assert queue.schedules.get("nightly").next_at < future - timedelta(days=28)
    assert "report" in type_in(jobs, database.url, id)
    assert queue.lookup(id).state == "pending"


@pytest.mark.any_database
def test_the_checks_after_a_failover_show_workers_and_failures(queue, database):
    id = queue.job(name="charge", max_attempts=1)(lambda: 1 / 0).enqueue_now().id
    [lines] = blocks("Failover")
    with working(queue) as worker:
        eventually(queue.failed.count)
        doctor, workers, failed = (type_in([line], database.url, id) for line in lines)
    assert "found\n" in doctor
    assert worker.name in workers
    assert "charge" in failed
