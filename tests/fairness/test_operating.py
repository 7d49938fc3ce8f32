"""
Fair keys and weights on the command line, in the dashboard, and on other tables.
"""

import json
import re
import sys
from datetime import UTC, datetime, timedelta

import pytest
from starlette.testclient import TestClient

from sqlqueue import Queue
from sqlqueue.web import dashboard
from tests.support.cli import cut_short, directory, done, refused  # noqa: F401  # a fixture
from tests.support.releases import TODAY
from tests.support.workers import push, work_off

APP = """
import os, sqlqueue
queue = sqlqueue.Queue(os.environ["SQLQUEUE_URL"])

@queue.job(name="job", isolated=True)
def job(who: str):
    print(who, flush=True)
"""


@pytest.fixture
def backlogs(queue):
    queue.job(name="job")(lambda: None)
    push(queue, "job", 2, fair_by="a/0/b")
    push(queue, "job", 2, fair_by="<b>", priority=-7)
    push(queue, "job", 1, fair_by="<b>")
    push(queue, "job", 4, fair_by="b", delay=60)
    push(queue, "job", 1, fair_by="B", queue="mail")
    push(queue, "job", 1, fair_by="Zoë")
    push(queue, "job", 5)


def test_the_command_line_shows_the_largest_backlogs_and_filters_by_key(queue, database, backlogs):
    def ask(*arguments):
        return json.loads(done(*arguments, "--json", "--url", database.url))

    keys = ask("jobs", "keys")
    counts = [(row["fair_by"][:7], row["queue"], row["pending"], row["delayed"]) for row in keys]
    assert (counts[:2], counts[-1]) == ([("<b>", "default", 3, 0), ("a/0/b", "default", 2, 0)], ("b", "default", 0, 4))
    assert [row["fair_by"] for row in ask("jobs", "keys", "--queue", "mail")] == ["B"]
    assert cut_short("jobs", "keys", "--limit", "1", "--url", database.url).splitlines()[1].split()[:7] == ["<b>", "default", *"30000"]
    for row in keys:
        assert len(ask("jobs", "list", "--fair-by", row["fair_by"])) == row["pending"] + row["delayed"]
    (job,) = ask("jobs", "list", "--fair-by", "Zoë")
    queue.cancel(job["id"])
    assert (len(ask("failed", "list", "--fair-by", "Zoë")), queue.failed.count(fair_by="b")) == (1, 0)
    id = done("push", "job", "--fair-by", "pushed", "--url", database.url).split()[-1]
    assert re.search("fair by:? +pushed", done("jobs", "show", id, "--url", database.url))


@pytest.mark.databases("sqlite")
def test_the_dashboard_does_too(queue, backlogs):
    client = TestClient(dashboard(queue, authorize=lambda request: "ann"))
    link, label = re.search(r'id="fair-key-1" href="(.*?)">(.*?)</a>', client.get("/").text).groups()
    assert label == "&lt;b&gt;"
    ids = re.findall(r'id="job-(\d+)"', client.get(link.replace("&amp;", "&")).text)
    assert [queue.get(int(id)).fair_by for id in ids] == ["<b>"] * 3
    assert "fair_by=%3Cb%3E" in client.get(f"/jobs/{ids[0]}").text
    form = {"token": client.cookies["sqlqueue_token"], "do": "cancel", "fair_by": "b"}
    assert "Cancel 4 jobs?" in client.post("/jobs/change", data=form).text


def test_each_key_shows_how_long_its_oldest_due_job_has_waited(queue, database):
    def push_due(hours_ago, count=1, **options):
        push(queue, "job", count, available_at=datetime.now(UTC) - timedelta(hours=hours_ago), **options)

    queue.job(name="job", backoff=lambda failures: 600)(lambda: 1 / 0)
    push_due(8.5, fair_by="blocked", ordered_by="line")
    push_due(3.5, fair_by="blocked", ordered_by="line")
    work_off(queue)  # the first job waits for its retry, and blocks the second
    push_due(2.5, 2, fair_by="pending")
    push_due(5.5, fair_by="pending", priority=3)
    push_due(-1, fair_by="delayed")
    push_due(9.5)
    keys = json.loads(done("jobs", "keys", "--json", "--url", database.url))
    assert [(row["fair_by"], row["blocked"]) for row in keys] == [("pending", 0), ("blocked", 1), ("delayed", 0)]
    assert [row["oldest_due_seconds"] and row["oldest_due_seconds"] // 3600 for row in keys] == [5, 3, None]
    assert datetime.fromisoformat(keys[0]["oldest_due"]) < datetime.now(UTC) - timedelta(hours=5)
    assert [line.split()[7:] for line in done("jobs", "keys", "--url", database.url).splitlines()[1:]] == [["5", "h"], ["3", "h"], ["-"]]
    section = TestClient(dashboard(queue, authorize=lambda request: "ann", read_only=True)).get("/").text.partition("Fair keys")[2]
    assert [age.strip() for age in re.findall('data-label="Oldest due">([^<]*)', section)] == ["5 h", "3 h", "–"]


def test_a_copy_keeps_the_keys(queue, database, backlogs, tmp_path):
    new = f"sqlite:///{tmp_path}/new.db"
    done("migrate", "--url", new)
    done("copy", database.url, new)
    with Queue(new) as copy:
        assert [job.fair_by for job in copy.find()] == [job.fair_by for job in queue.find()]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("queues", ["a=x", "a=", "a=-1", "a=0", "a=1.5", "a=1,a=2", "=3", "a=²", "a=" + "9" * 5000])
def test_bad_weights_are_refused(database, tmp_path, directory, queues):  # noqa: F811
    (tmp_path / "weighted.py").write_text(APP)
    assert "queue" in refused(2, "work", "--app", "weighted:queue", "--queue", queues, env={"SQLQUEUE_URL": database.url})


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.skipif(sys.platform == "win32", reason="--processes needs POSIX")
def test_weights_reach_supervised_workers_with_isolated_jobs(queue, database, tmp_path):
    (tmp_path / "weighted.py").write_text(APP)
    with queue.begin() as session:
        for name in ["low"] * 4 + ["high"] * 6:
            queue.push_named(session, "job", {"who": name[0]}, queue=name, max_attempts=1)
    options = ("--queue", "low,high=3", "--processes", "1", "--concurrency", "1", "--async-concurrency", "1", "--stop-when-empty")
    started = TODAY.sqlqueue("work", "--app", "weighted:queue", *options, url=database.url, cwd=tmp_path)
    assert "".join(started.split()) == "hhlhhhlhll"
