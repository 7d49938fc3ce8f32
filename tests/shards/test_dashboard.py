"""
The dashboard searches all shards at once, and its overview leads to the lists of each shard.
"""

from __future__ import annotations

import html
import re
import socket
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient

from sqlqueue.web import dashboard, shard_pages
from tests.support.apps import sharded_shop as shop
from tests.support.internals import report_cache, wait_for_shards
from tests.support.steps import start
from tests.support.workers import PATIENCE

pytestmark = pytest.mark.integration


@pytest.fixture
def open_dashboard(deploy, monkeypatch):
    """Returns a client of the dashboard of eu, us and any other shards."""
    wait_for_shards(monkeypatch, PATIENCE)
    monkeypatch.setattr(report_cache, "CACHE_FROM", PATIENCE)
    for limit in ("COUNT_TIME_LIMIT", "SEARCH_TIME_LIMIT"):
        monkeypatch.setattr(shard_pages, limit, PATIENCE)
    with ExitStack() as stack:

        def open_dashboard(**others):
            deploy(**others)
            return TestClient(
                Starlette(
                    routes=[Mount("/admin", dashboard(stack.enter_context(shop.create()), authorize=lambda request: "ann", read_only=True))]
                )
            )

        yield open_dashboard


@pytest.fixture
def push(deploy):
    def push(shard, name="write", arguments=None, **options):
        queue = deploy().shard(shard)
        with queue.begin() as session:
            return queue.push_named(session, name, arguments or {}, **options).id

    return push


def text_of(response):
    return html.unescape(" ".join(re.sub("<[^>]*>", " ", response.text).split()))


def link(response, id):
    return html.unescape(re.search(f'id="{id}" href="(.*?)"', response.text)[1])


def listed(response):
    return [(shard, int(id)) for shard, id in re.findall(r'id="job-[^"]*" href="/admin/shards/(\w+)/jobs/(\d+)"', response.text)]


def test_one_search_finds_the_jobs_of_every_shard(open_dashboard, push):
    eu, _, us = (push(shard, arguments={"text": text}) for shard, text in (("eu", "<b>"), ("us", "other"), ("us", "<b>")))
    client = open_dashboard()
    assert '<form role="search" action="/admin/jobs">' in client.get("/admin/").text
    found = client.get("/admin/jobs", params={"q": "write text=<b>"})
    assert listed(found) == [("eu", eu), ("us", us)]
    assert re.findall(r"Shard \w+: \d+ jobs?", text_of(found)) == ["Shard eu: 1 job", "Shard us: 1 job"]
    assert "<b>" not in found.text
    assert f"#{us}" in text_of(client.get(link(found, f"job-us/{us}")))
    assert "No jobs match on eu." in text_of(client.get("/admin/jobs?q=other"))


@pytest.mark.databases("sqlite")
def test_a_long_list_says_that_it_is_cut_and_leads_to_the_rest(open_dashboard, push):
    ids = [push("us") for _ in range(11)]
    push("us", "fail")
    client = open_dashboard()
    found = client.get("/admin/jobs?q=write&before_id=3")
    assert "Shard us: more than 10 jobs" in text_of(found)
    assert listed(found) == [("us", id) for id in ids[:0:-1]]
    assert len(listed(client.get(link(found, "all/us")))) == 11


@pytest.mark.databases("sqlite")
def test_hidden_arguments_are_not_searched_and_a_wrong_search_is_refused(open_dashboard, push):
    push("eu", "log_in", {"password": "s3cret"})
    client = open_dashboard()
    assert "No jobs match on eu, us." in text_of(client.get("/admin/jobs?q=s3cret"))
    assert [client.get(f"/admin/jobs?{query}").status_code for query in ("q=" + "a+" * 11, "q=%00", "state=lost")] == [400] * 3


@pytest.mark.databases("sqlite")
def test_shards_that_are_down_or_silent_are_named_beside_the_matches_of_the_others(open_dashboard, push, down, monkeypatch):
    id = push("us")
    wait_for_shards(monkeypatch, 2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        found = open_dashboard(asia=down, mars=f"postgresql://shop@127.0.0.1:{silent.getsockname()[1]}/shop").get("/admin/jobs?q=write")
    assert re.search("Shard asia was not searched: .* Shard mars was not searched: the database has not answered within", text_of(found))
    assert (listed(found), "No jobs match on eu." in text_of(found), "secret" in found.text) == ([("us", id)], True, False)


@pytest.mark.databases("sqlite")
def test_answers_that_ran_out_of_time_do_not_look_exact(open_dashboard, push, monkeypatch):
    push("us")
    for limit in ("COUNT_TIME_LIMIT", "SEARCH_TIME_LIMIT"):
        monkeypatch.setattr(shard_pages, limit, 0)
    client = open_dashboard()
    found = client.get("/admin/jobs?q=write")
    assert "Shard us: at least 0 jobs All matches on us Left out, because the database took too long: queued jobs" in text_of(found)
    assert "No jobs match" not in found.text
    assert 'href="/admin/shards/us/jobs?patient=yes&amp;q=write"' in found.text
    assert re.search(r"us no worker 1\+ .* lower bound. Not fully counted in time: eu, us.", text_of(client.get("/admin/")))


def test_each_count_and_queue_leads_to_its_jobs(open_dashboard, push, deploy):
    failed = push("eu", "fail")
    deploy().drain()
    eu, mail, later, us = push("eu"), push("us", queue="mail"), push("us", queue="mail", delay=600), push("us")
    client = open_dashboard()
    overview = client.get("/admin/")
    for id, jobs in {
        "pending": [("eu", eu), ("us", us), ("us", mail)],
        "pending/us": [("us", us), ("us", mail)],
        "pending/us/mail": [("us", mail)],
        "delayed/us": [("us", later)],
        "failed/eu": [("eu", failed)],
        "queue/us/mail": [("us", later), ("us", mail)],
    }.items():
        assert listed(client.get(link(overview, id))) == jobs
    assert link(overview, "workers/eu") == "/admin/shards/eu/workers"


def test_the_oldest_due_time_is_shown_for_each_queue_and_shard_and_in_total(open_dashboard, push):
    for shard, queue, hours in (("eu", "default", 3.5), ("us", "default", 5.5), ("us", "mail", 7.5), ("us", "later", -1)):
        push(shard, queue=queue, available_at=datetime.now(UTC) - timedelta(hours=hours))
    ages = re.findall(r'data-label="Oldest due">([^<]*)', open_dashboard().get("/admin/").text)
    assert [age.strip() for age in ages] == ["3 h", "7 h", "7 h", "3 h", "5 h", "–", "7 h"]


def test_a_header_is_searched_on_every_shard(open_dashboard, push):
    eu, _, us = (push(shard, headers={"request": id}) for shard, id in (("eu", "r-1"), ("us", "r-2"), ("us", "r-1")))
    assert listed(open_dashboard().get("/admin/jobs", params={"header": "request=r-1"})) == [("eu", eu), ("us", us)]


def test_each_shard_has_its_own_output(open_dashboard, deploy):
    client = open_dashboard()
    ids = {}
    for name in ("eu", "us"):
        shard = deploy().shard(name)
        ids[name] = start(shard, lambda context, name=name: context.emit(f"from {name}"), name=name)
        shard.drain()
    assert "from us" in client.get(re.search('data-next="(.*?)\\?', client.get(f"/admin/shards/us/jobs/{ids['us']}").text)[1]).text
    assert client.get(f"/admin/jobs/{ids['us']}/output").status_code == 404
    assert shop.cli(f"jobs follow {ids['us']} --shard us").stdout == "from us\n"
    assert "name one with --shard" in shop.cli("jobs follow 1", exit_code=2).stderr
