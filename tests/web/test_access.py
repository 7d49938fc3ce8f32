"""
Strangers see nothing of the dashboard.
"""

import re
import subprocess
import sys
from types import SimpleNamespace
from urllib.error import HTTPError
from urllib.request import urlopen

import flask
import pytest
from fastapi import HTTPException
from playwright.sync_api import expect
from starlette.authentication import BaseUser, SimpleUser, UnauthenticatedUser
from starlette.responses import RedirectResponse
from starlette.testclient import TestClient

from sqlqueue import OptionError
from sqlqueue.web import dashboard
from tests.support.cli import refused

pytestmark = pytest.mark.databases("sqlite")


class NamelessUser(BaseUser):
    is_authenticated = True

    def __str__(self):
        return "user 7"


def visit(queue, answer):
    """The responses to a page and to a form, if `authorize` returns `answer`."""
    client = TestClient(dashboard(queue, authorize=lambda request: answer), cookies={"sqlqueue_token": "t"}, follow_redirects=False)
    return client.get("/jobs"), client.post("/queues/mail/pause", data={"token": "t"})


@pytest.mark.parametrize("options", [{}, {"read_only": True}, {"authorize": True}, {"authorize": "ann", "read_only": True}])
def test_authorize_is_always_required(queue, options):
    with pytest.raises(OptionError, match="needs authorize=…, a function"):
        dashboard(queue, **options)


@pytest.mark.parametrize(
    ("answer", "name"),
    [
        ("ann", "ann"),
        (True, "an authorized user"),
        (SimpleUser("ann"), "ann"),
        (NamelessUser(), "user 7"),
        (SimpleNamespace(is_authenticated=True), "namespace(is_authenticated=True)"),
    ],
)
def test_a_name_true_and_an_authenticated_user_admit(queue, caplog, answer, name):
    caplog.set_level("INFO", "sqlqueue")
    assert [response.status_code for response in visit(queue, answer)] == [200, 303]
    assert f"dashboard: {name}: queue mail paused" in caplog.text


@pytest.mark.parametrize("answer", [None, False, "", " ", 0, {}, UnauthenticatedUser(), SimpleNamespace(is_authenticated=False)])
def test_nobody_and_an_anonymous_user_are_refused_quietly(queue, caplog, answer):
    assert [response.status_code for response in visit(queue, answer)] == [403, 403]
    assert (queue.paused(), "authorize returned" in caplog.text) == ([], False)


@pytest.mark.parametrize(
    "answer",
    [flask.redirect("/login"), HTTPException(401), ("no", 401), {"error": "no"}, 401, SimpleNamespace(is_authenticated=lambda: False)],
)
def test_any_other_value_is_refused_and_logged(queue, caplog, answer):
    assert [response.status_code for response in visit(queue, answer)] == [403, 403]
    assert (queue.paused(), "because authorize returned" in caplog.text) == ([], True)


def test_a_response_is_sent_as_the_answer(queue):
    """F5: a redirect admits nobody."""
    responses = visit(queue, RedirectResponse("/login"))
    assert [(response.status_code, response.headers["location"], response.text) for response in responses] == [(307, "/login", "")] * 2
    assert queue.paused() == []


def test_the_command_refuses_to_let_others_change_the_queue(database):
    assert "add --read-only" in refused(2, "web", "--host", "0.0.0.0", "--url", database.url)


def test_beyond_loopback_the_command_requires_its_token(browser, queue, engine):
    command = [sys.executable, "-m", "sqlqueue", "web", "--host", "0.0.0.0", "--port", "0", "--read-only", "--url", str(engine.url)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server, browser.new_context() as context:
        try:
            url, site = re.search(r"((http://127\.0\.0\.1:\d+)/\?token=\S{32}) ", server.stdout.readline()).groups()
            for path in ("/", "/jobs?token=", "/failed?token=%C3%A4", f"{url.removeprefix(site)[:-1]}"):
                with pytest.raises(HTTPError, match="403") as refusal:
                    urlopen(site + path)
                refusal.value.close()
            with urlopen(url) as response:
                assert b"Overview" in response.read()
            page = context.new_page()
            page.goto(url)
            assert page.url == f"{site}/"
            page.get_by_role("link", name="Workers", exact=True).click()
            expect(page.locator("h1")).to_have_text("Workers")
        finally:
            server.terminate()
