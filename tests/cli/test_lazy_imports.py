"""
Applications that use `lazy import`.
"""

import subprocess
import sys

import pytest

from tests.support.cli_process import environment, program
from tests.support.workers import PATIENCE

pytestmark = pytest.mark.integration

QUEUE = "from sqlqueue import Queue\nqueue = Queue('sqlite:///shop.db', imports=['jobs'])\n"
ORDERS = """
print("importing orders")
from dataclasses import dataclass
from typing import Annotated
from sqlqueue import Sensitive
from jobs import mail

@dataclass
class Receipt:
    card: Annotated[str, Sensitive]

def order():
    return mail.enqueue_now(Receipt("4711"))
"""
JOBS = """
from sqlalchemy.orm import Session
from sqlqueue import JobContext
from shop import queue
lazy import orders
lazy from orders import Receipt

type Paper = Receipt | None

@queue.job(name="mail", sensitive=("receipt",), keep=60, middleware=[lambda context, call_next: call_next()])
def mail(context: JobContext, session: Session, receipt: {annotation}):
    print("mailed", receipt, isinstance(session, Session), context.name)
"""


@pytest.fixture
def run(tmp_path):
    def run(*command, **files):
        for name, text in files.items():
            (tmp_path / f"{name}.py").write_text(text)
        return subprocess.run(command, cwd=tmp_path, env=environment(), timeout=PATIENCE, capture_output=True, text=True, check=False)

    return run


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "future", "annotation"),
    [
        ("jobs", "", "Receipt"),
        ("orders", "", "orders.Receipt"),
        ("jobs", "", "Paper"),
        ("jobs", "from __future__ import annotations", "Receipt"),
    ],
)
def test_a_lazy_import_breaks_a_cycle_in_a_jobs_module(run, first, future, annotation):
    run(*program(), "migrate", "--url", "sqlite:///shop.db", shop=QUEUE, orders=ORDERS, jobs=future + JOBS.format(annotation=annotation))
    pushed = run(sys.executable, "-c", f"import {first}, orders, shop; print(shop.queue.arguments(orders.order().id))")
    assert pushed.stdout.splitlines() == ["importing orders", "{'receipt': '(sensitive)'}"], pushed.stderr
    worked = run(*program(), "work", "--app", "shop", "--stop-when-empty")
    assert worked.stdout.splitlines() == ["importing orders", "mailed Receipt(card='4711') True mail"], worked.stderr


def test_a_lazy_import_that_fails_stops_the_worker_at_its_start(run):
    run(*program(), "migrate", "--url", "sqlite:///shop.db", shop=QUEUE, jobs=JOBS.format(annotation="Receipt"))
    worked = run(*program(), "work", "--app", "shop", "--stop-when-empty")
    assert (worked.returncode, "parameter 'receipt'" in worked.stderr, "orders" in worked.stderr) == (2, True, True), worked.stderr


@pytest.mark.parametrize("app", ["service", "service:queue", "service.queue"])
def test_a_queue_that_is_imported_lazily_is_found(run, app):
    service = "lazy import optional_package\nlazy from shop import queue"
    assert "created the tables" in run(*program(), "migrate", "--app", app, service=service, shop=QUEUE, jobs="").stdout


def test_a_lazy_import_of_the_queue_that_fails_is_named(run):
    assert "there is no module shop" in run(*program(), "status", "--app", "service", service="lazy from shop import queue").stderr


def test_a_module_with_a_queue_of_its_own_resolves_no_lazy_import(run):
    done = run(*program(), "migrate", "--app", "shop", shop=f"lazy import heavy\n{QUEUE}", heavy="print('heavy')", jobs="")
    assert done.stdout.startswith("created the tables")
