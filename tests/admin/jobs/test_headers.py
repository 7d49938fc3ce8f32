"""
Finding the jobs of one request by a header.
"""

import asyncio
import html
import json
import re

import pytest
from starlette.testclient import TestClient

from sqlqueue import Fail, JobContext, OptionError
from sqlqueue.web import dashboard
from tests.support.cli import done, refused
from tests.support.rows import put_each
from tests.support.workers import work_off

VALUES = [
    *("r-17", "R-17", "r-1", "r-17 ", " r-17", "r_17", "r%", "%", "", "17", "a=b=c", "New York", "line\nbreak", "nul\0"),
    *('say "it\'s"', "a\\b", "a/b", "Zoë", "Zoe", "ZOË", "注文", "🙂", "🙃", "<b>&amp;", "'; DROP TABLE x; --", "x" * 3000, "x" * 3001),
]


def ids(jobs):
    return [job.id for job in jobs]


def listed(database, *options):
    return [job["id"] for job in json.loads(done("jobs", "list", *options, "--json", "--url", database.url))]


def shown(page):
    return list(map(int, re.findall(r'id="job-(\d+)"', page.text)))


@pytest.fixture
def client(queue):
    return TestClient(dashboard(queue, authorize=lambda request: "ann"))


@pytest.fixture
def send(queue):
    @queue.job(name="job", keep=3600)
    def job(context: JobContext, fails: bool = False):
        context.step("only", lambda: None)
        if fails:
            raise Fail("no")

    return lambda headers, **arguments: job.options(headers=headers).enqueue_now(**arguments).id


def test_a_header_finds_queued_failed_and_kept_jobs(queue, database, client, send):
    request = {"request": "r-17"}
    kept, failed = send(request), send(request, fails=True)
    send({"request": "r-18"}), send({"other": "r-17", "request": ""}), send({})
    work_off(queue)
    queued = send(request)
    assert ids(queue.search(headers=request)) == [queued, failed, kept]
    assert listed(database, "--header", "request=r-17") == [queued, failed, kept]
    assert shown(client.get("/jobs?header=request=r-17")) == [queued, failed, kept]
    assert ids(queue.find(headers=request)) == [queued]
    assert ids(asyncio.run(queue.search_async("fails=true", headers=request))) == [failed]
    assert listed(database, "--header", "request=r-17", "--state", "done") == [kept]
    assert "All <span>3<" in client.get("/jobs/counts?header=request=r-17").text


def test_a_value_matches_exactly(queue, database, client, send):
    sent = {value: send({"request": value}) for value in VALUES}
    for value, id in sent.items():
        assert ids(queue.search(headers={"request": value})) == [id]
        assert listed(database, "--header", f"request={value}") == [id]
        link = re.search(r'<dt>request</dt><dd><a href="(.*?)"', client.get(f"/jobs/{id}").text)[1]
        assert shown(client.get(html.unescape(link))) == [id]


@pytest.mark.any_database
def test_all_headers_must_match(database, client, send):
    both = send({"request": "7", "a=b": "north"})
    send({"request": "7"}), send({"a=b": "north"}), send({"request": "north", "a=b": "7"})
    assert listed(database, "--header", "request = 7", "--header", '{"a=b": "north"}') == [both]
    assert shown(client.get("/jobs", params={"header": '{"request": "7", "a=b": "north"}'})) == [both]


def test_rows_from_plain_sql_are_found_however_their_json_is_written(queue, observer):
    written = [
        '{\n  "request" :\t"a/b<é"\n}',
        ' {"request":"a\\/b\\u003C\\u00E9"}',
        '{"size": 1, "request": "a/b<\\u00e9"}',
    ]
    damaged = ['{"request": "a/b<é"', '["request", "a/b<é"]', '{"inner": {"request": "a/b<é"}}', "", None]
    numbers = ['{"request":17}', '{"request": 17}']
    rows = put_each(observer, queue, [{"headers": text} for text in (*written, *damaged, *numbers, '{"request": 170}')])
    assert sorted(ids(queue.search(headers={"request": "a/b<é"}))) == rows[:3]
    assert sorted(ids(queue.search(headers={"request": "17"}))) == rows[-3:-1]


@pytest.mark.any_database
def test_hidden_headers_are_neither_found_nor_shown(queue, database, send):
    id = send({"request": "r-17", "note": "\x1b[2Jtwo\nlines"})
    work_off(queue)
    assert queue.search(headers={"sqlqueue-steps": "true"}) == []
    show = ("jobs", "show", str(id), "--url", database.url)
    assert re.findall("(?m)^header +(.*)", done(*show)) == ["request=r-17", "note=\\x1b[2Jtwo\\nlines"]
    assert json.loads(done(*show, "--json"))["headers"] == {"request": "r-17", "note": "\x1b[2Jtwo\nlines"}


@pytest.mark.any_database
def test_headers_stay_text_on_pages(client, send):
    id = send({"<i>": '"><b>'})
    for page in (client.get(f"/jobs/{id}"), client.get("/jobs", params={"header": '<i>="><b>'})):
        assert "<i>" not in page.text
        assert '"><b>' not in page.text


@pytest.mark.any_database
def test_a_bulk_action_takes_only_exact_matches(client, send):
    id = send({"request": "r-17"})
    send({"request": "R-17"})
    page = client.get("/jobs?header=request=r-17&state=pending").text
    form = re.search(r'(?s).*<form method="post"(.*?)id="cancel-all"', page)[1]
    fields = {name: html.unescape(value) for name, value in re.findall(r'name="(\w+)" value="(.*?)"', form)}
    assert re.findall(r"#(\d+)", client.post("/jobs/change", data=fields).text.partition('id="shown"')[2]) == [str(id)]


@pytest.mark.any_database
def test_the_page_of_failed_jobs_does_not_pretend_to_filter_by_header(queue, client, send):
    id = send({}, fails=True)
    work_off(queue)
    page = client.get("/failed?header=request=r-17")
    assert shown(page) == [id]
    assert 'name="header"' not in page.text


@pytest.mark.any_database
def test_a_wrong_filter_names_its_fault(queue, database, client):
    command = ("jobs", "list", "--url", database.url)
    for text in ("request: r-17", "=r-17", ""):
        assert "NAME=VALUE" in refused(2, *command, "--header", text)
    assert "'a' is given twice" in refused(2, *command, "--header", "a=1", "--header", "a=2")
    assert "strings by name" in refused(2, *command, "--header", '{"a": 1}')
    assert client.get("/jobs?header=r-17").status_code == 400
    for headers in ("request=r-17", {"request": 17}, {17: "r"}, dict.fromkeys("abcdefghijk", "")):
        with pytest.raises(OptionError, match="headers must be at most 10 strings by name"):
            queue.search(headers=headers)
