"""
The four uses that define sqlqueue, as a user types them. `nox -s wheel` runs them from an installed wheel.
"""

import os
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.workers import PATIENCE, eventually

pytestmark = pytest.mark.windows

SHOP = """
import os
import sqlalchemy as sa
from sqlalchemy.orm import Session
from sqlqueue import Queue

engine = sa.create_engine(os.environ["DATABASE_URL"])
queue = Queue(engine)


@queue.job(max_attempts=1)
def send_receipt(session: Session, order_id: int):
    session.execute(sa.text("UPDATE orders SET receipts = receipts + 1 WHERE id = :id"), {"id": order_id})
    if order_id == 3 and not os.path.exists("repaired"):
        raise ConnectionError("the mail server is down")
"""
CHECKOUT = """
import sqlalchemy as sa
from sqlalchemy.orm import Session
from shop import engine, send_receipt

with engine.begin() as connection:
    connection.execute(sa.text("CREATE TABLE orders (id integer PRIMARY KEY, receipts integer)"))
for order_id, end in [(1, Session.commit), (2, Session.rollback), (3, Session.commit)]:
    with Session(engine) as session:
        session.execute(sa.text("INSERT INTO orders VALUES (:id, 0)"), {"id": order_id})
        print(send_receipt.push(session, order_id).id)
        end(session)
"""


class Shell:
    """Runs the programs of this Python's environment in a project's folder, without the checkout on their import path."""

    def __init__(self, folder, url):
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHONPATH", "SQLQUEUE_"))}
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        environment |= {"PATH": path, "DATABASE_URL": url, "SQLQUEUE_APP": "shop:queue"}
        self.options = {"cwd": folder, "env": environment, "text": True}

    def _words(self, command):
        program, *arguments = command.split()
        return [shutil.which(program, path=self.options["env"]["PATH"]), *arguments]  # Windows would search our own PATH

    def run(self, command):
        return subprocess.check_output(self._words(command), timeout=PATIENCE, **self.options)

    @contextmanager
    def running(self, command):
        with subprocess.Popen(self._words(command), **self.options) as process:
            try:
                yield
                if os.name == "posix":
                    process.terminate()
                else:  # Windows has no SIGTERM
                    self.run("sqlqueue restart")
                assert process.wait(PATIENCE) == 0
            finally:
                process.kill()


def test_install_push_work_and_retry(fresh_database, tmp_path):
    def ids_in(table):
        return [id for (id,) in fresh_database.committed(f"SELECT id FROM {table} ORDER BY id")]

    def receipts():
        return dict(fresh_database.committed("SELECT id, receipts FROM orders"))

    shell, settings = Shell(tmp_path, fresh_database.url), tmp_path / "alembic.ini"
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "checkout.py").write_text(CHECKOUT)
    shell.run("alembic init migrations")
    url = fresh_database.url.replace("%", "%%")
    settings.write_text(re.sub(r"(?m)(?<=^sqlalchemy.url = ).*", lambda old: url, settings.read_text()))

    shell.run("sqlqueue install")
    shell.run("alembic upgrade head")

    first, _, third = map(int, shell.run("python checkout.py").split())
    assert ids_in("sqlqueue_jobs") == [first, third]

    with shell.running("sqlqueue work"):
        eventually(lambda: not ids_in("sqlqueue_jobs"))
        assert (receipts(), ids_in("sqlqueue_failed_jobs")) == ({1: 1, 3: 0}, [third])

        (tmp_path / "repaired").touch()
        shell.run(f"sqlqueue failed retry --id {third}")
        eventually(lambda: not ids_in("sqlqueue_jobs"))
        assert (receipts(), ids_in("sqlqueue_failed_jobs")) == ({1: 1, 3: 1}, [])
