"""
Commands and pages hide the result of a sensitive job. `queue.result` gives it.
"""

from __future__ import annotations

import json
import sys
from types import ModuleType
from typing import Annotated

import pytest

from sqlqueue import JobContext, Sensitive
from tests.support.cli import directory, done  # noqa: F401  # a fixture

pytestmark = pytest.mark.any_database


def echo(token: Annotated[str, Sensitive]) -> str:
    return token


@pytest.fixture(params=["with the code", "without the code"])
def show(request, directory, queue, database, monkeypatch):  # noqa: F811
    module = ModuleType("echoing_shop")
    module.queue = queue
    monkeypatch.setitem(sys.modules, "echoing_shop", module)
    source = ("--app", "echoing_shop:queue") if request.param == "with the code" else ("--url", database.url)
    return lambda id, *options: done("jobs", "show", str(id), *source, *options)


@pytest.mark.every_database
@pytest.mark.parametrize("name", ["echo", "step", "join"])
def test_a_result_that_may_hold_a_secret_is_hidden(queue, show, name):
    child = queue.job(echo, name="echo", keep=60)

    @queue.job(name="step", keep=60)
    def step(context: JobContext):
        return context.step("echo", echo, "hunter2")

    @queue.job(name="join", keep=60)
    def join(context: JobContext):
        return context.join("all", [child.bind(context.step("fetch", lambda: "hunter2"))])[0]

    id = {"echo": child.bind("hunter2"), "step": step.bind(), "join": join.bind()}[name].enqueue_now().id
    queue.drain()
    assert queue.result(id) == "hunter2"
    assert json.loads(show(id, "--json"))["result"] == "(sensitive)"
    assert "hunter2" not in show(id) + show(id, "--json")
    assert queue.search("hunter2") == []


def test_the_result_of_another_job_is_shown(queue, show):
    id = queue.job(lambda word: word, name="plain", keep=60).enqueue_now("hello").id
    queue.drain()
    assert json.loads(show(id, "--json"))["result"] == "hello"
