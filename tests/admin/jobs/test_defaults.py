"""
A search counts an argument that was left out as its default.
"""

import json
import re
import sys
from dataclasses import dataclass
from datetime import date
from enum import Enum
from types import ModuleType
from typing import Annotated

import pytest
from starlette.testclient import TestClient

from sqlqueue import Fail, Sensitive
from sqlqueue.web import dashboard
from tests.support.cli import directory, done, run  # noqa: F401  # a fixture
from tests.support.rows import put_each
from tests.support.workers import work_off

pytestmark = pytest.mark.usefixtures("directory")
MISSING = sentinel("MISSING")


class Speed(Enum):
    SLOW = "slow"


@dataclass(frozen=True)
class Box:
    size: str = "small"


@pytest.fixture
def deliver(queue):
    @queue.job(name="deliver", aliases=["ship"], keep=3600)
    def deliver(order: object, version: int = 1):
        if order == "bad":
            raise Fail("no")

    return deliver


@pytest.fixture
def app(queue, monkeypatch):
    module = ModuleType("defaults_app")
    module.queue = queue
    monkeypatch.setitem(sys.modules, module.__name__, module)
    return "--app", module.__name__


def found(queue, text):
    return sorted(job.id for job in queue.search(text))


def test_a_default_is_found_in_every_state(queue, deliver, app):
    kept, failed = deliver.enqueue_now("good").id, deliver.enqueue_now("bad").id
    work_off(queue)
    queued, explicit, new = (deliver.enqueue_now("next", *version).id for version in ((), (1,), (2,)))
    queue.job(name="other")(lambda version=3: None).enqueue_now()
    assert found(queue, "version=1") == [kept, failed, queued, explicit]
    assert found(queue, "version=2") == [new]
    assert found(queue, "version=1 order=bad") == [failed]
    assert found(queue, "version=true") == []
    assert queue.finished.count(arguments={"version": 1}) == 1
    page = TestClient(dashboard(queue, authorize=lambda request: "ann")).get("/jobs?q=version=1").text
    assert sorted(map(int, re.findall(r'id="job-(\d+)"', page))) == [kept, failed, queued, explicit]
    lines = done("jobs", "list", "version=1", *app).splitlines()[1:]
    assert [line.rpartition("  ")[2] for line in lines] == ["version=1", *["version=1 (default)"] * 3]


def test_stored_rows_of_all_kinds_get_their_defaults(queue, observer, deliver):
    matching = ['{"order": {"version": 2}}', '{"order": "version"}', '{"order": 7, "Version": 2}']
    task = {"$sqlqueue": {"task": {"version": 1, "positional": []}}}
    others = ['{"order": 7, "version" : 2}', '{"order": 7, "version": null}', "{damaged", json.dumps(task | {"*args": [7, 2]})]
    others.append('{"$sqlqueue": {"task": {"hidden": true}}, "$message": {"arguments": {"version": 2}}}')
    rows = put_each(observer, queue, [{"name": "ship", "payload": text} for text in (*matching, *others)])
    assert found(queue, "version=1") == rows[: len(matching)]


@pytest.mark.any_database
def test_a_default_matches_as_if_it_had_been_passed(queue):
    @queue.job(name="job")
    def job(
        speed: Speed = Speed.SLOW,
        day: date = date(2027, 1, 9),
        box: Box = Box(),
        tags: tuple[str, ...] = ("new",),
        note: str | None = None,
        misfit: int = "many",
        unset: object = MISSING,
        clock=print,
    ): ...

    id = job.enqueue_now().id
    for text in ("speed=slow", "slow", "day=2027-01-09", "size=small", "tags=new", "note=null", "misfit=many"):
        assert found(queue, text) == [id], text
    assert found(queue, "unset=null") == found(queue, "unset=MISSING") == []


@pytest.mark.any_database
def test_an_id_matches_no_default(queue, app):
    first = queue.job(name="first")(lambda: None).enqueue_now().id
    queue.job(name="second")(lambda limit=first: None).enqueue_now()
    assert found(queue, str(first)) == [first]


@pytest.mark.any_database
def test_a_sensitive_default_is_not_searched(queue):
    @queue.job(name="job", sensitive=["pin"])
    def job(token: Annotated[str, Sensitive] = "s3cret", pin: str = "zero", region: str = "north"): ...

    id = job.enqueue_now().id
    assert found(queue, "token=s3cret") == found(queue, "s3cret") == found(queue, "pin=zero") == []
    assert found(queue, "region=north") == [id]


@pytest.mark.any_database
def test_the_command_warns_if_it_lacks_the_code_of_a_job_that_may_match(queue, database, deliver, app):
    url = ("--url", database.url)
    assert done("jobs", "list", "version=1", *url) == "no jobs\n"
    deliver.enqueue_now(7)
    assert re.fullmatch("warning: .* default .* --app with the code of deliver\n", run("jobs", "list", "version=1", *url).stderr)
    deliver.enqueue_now(8, version=1)
    partial = run("jobs", "list", "version=1", "--json", *url)
    assert (len(json.loads(partial.stdout)), "--app" in partial.stderr) == (1, True)
    done("jobs", "list", "deliver", *url)
    with queue.begin() as session:
        queue.push_named(session, "stranger", {})
    assert "the code of stranger" in run("jobs", "list", "version=1", *app).stderr
    done("jobs", "list", "deliver", "version=1", *app)
