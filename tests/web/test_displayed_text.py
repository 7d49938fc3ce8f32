"""
What the dashboard shows of its database, and of texts that could mislead.
"""

from __future__ import annotations

import html
import re

import pytest
from starlette.testclient import TestClient

from sqlqueue import Fail, Queue
from sqlqueue.web import dashboard
from tests.support.workers import work_off

pytestmark = pytest.mark.any_database


def client_of(queue):
    return TestClient(dashboard(queue, authorize=lambda request: "ann"))


def test_each_page_names_the_database(queue, engine):
    for path in ("/", "/jobs", "/jobs/404"):
        assert engine.url.database in re.search(r'id="database".*>(.*)</span>', client_of(queue).get(path).text)[1]


def test_neither_the_user_nor_the_password_is_shown():
    with Queue("postgresql://clerk:s3cret@127.0.0.1:1/shop?password=s3cret") as queue:
        page = client_of(queue).get("/workers").text
    assert ">shop on 127.0.0.1</span>" in page
    assert "clerk" not in page
    assert "s3cret" not in page


def test_overrides_are_escaped_but_forms_keep_them(queue):
    @queue.job(name="scan")
    def scan(file: str):
        raise Fail(f"cannot read {file}")

    name = "report\u202efdp.exe"
    id = scan.enqueue_now(name).id
    work_off(queue)
    client = client_of(queue)
    for path in ("/failed", f"/jobs/{id}", f"/failed?error={name}"):
        page = client.get(path).text
        assert "\u202e" not in page
        assert "sqlqueue.Fail: cannot read report\\u202efdp.exe" in page
    assert html.unescape(re.search(r'name="error" value="(.*?)"', page)[1]) == name
