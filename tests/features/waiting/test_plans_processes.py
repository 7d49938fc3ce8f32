"""
Twenty tenants on three plans, with two worker processes of which one is killed.
"""

import json
import math
import os
import time
from collections import defaultdict
from itertools import accumulate
from random import Random

import pytest

from tests.features.waiting import plans_app
from tests.features.waiting.plans_app import agent, ask, export, plan_of
from tests.support.misses import counted_as_miss
from tests.support.paths import ROOT
from tests.support.startup import python_path
from tests.support.startup.preloaded import start_python
from tests.support.token_bucket import Taking, find_excess
from tests.support.workers import eventually

pytestmark = pytest.mark.slow

TENANTS = range(20)
SECONDS = 18
"""For so long each tenant's jobs need its permits."""
STOCK_SECONDS = 0.2
"""So long before a job asks, its worker may have taken its permits."""
LONG = 300


def jobs_of(tenant, random):
    plan = plan_of(tenant)
    unit = plan.burst // 20
    jobs = [export.bind(tenant) for _ in range(2 * plan.at_once)]
    calls = [agent.bind(tenant, 3, 3 * unit, 5 * unit), ask.bind(tenant, 0, 5 * unit), ask.bind(tenant, plan.burst + 5 * unit, 0)]
    left = SECONDS * plan.tokens + plan.burst - (24 + 5 + 25) * unit
    while left > 0:
        estimate, more = random.randint(5, 15) * unit, random.choice((0, 0, 10 * unit))
        calls.insert(random.randrange(len(calls) + 1), ask.bind(tenant, estimate, more))
        left -= estimate + more
    return [*jobs, *calls, ask.bind(tenant, unit, 0)]


@pytest.fixture
def journal(tmp_path):
    (path := tmp_path / "journal").touch()
    return path


@pytest.fixture
def start_worker(database, observer, journal):
    def start():
        told = {"PLANS_URL": database.url, "PLANS_JOURNAL": str(journal), "PYTHONPATH": python_path(ROOT)}
        processes.append(start_python(plans_app.__file__, env=os.environ | told))
        return processes[-1]

    if observer.dialect.name == "sqlite":
        with observer.connect() as connection:
            connection.exec_driver_sql("PRAGMA journal_mode = WAL")
    processes = []
    yield start
    for process in processes:
        process.kill()
        process.wait()


def read(journal):
    return [json.loads(line) for line in journal.read_text().split("\n")[:-1]]


@pytest.mark.every_database
def test_tenants_get_what_their_plans_allow_and_no_more_although_a_worker_is_killed(queue, server, journal, start_worker):
    random = Random(1)
    with queue.begin() as session:
        ids = {job.push(session).id for tenant in TENANTS for job in jobs_of(tenant, random)}
    workers = [start_worker(), start_worker()]

    eventually(lambda: journal.read_text().count('"done"') > 0.45 * len(ids), "the workers are midway")
    last_export = next(one for one in reversed(read(journal)) if one["what"] == "export")
    killed = next(worker for worker in workers if worker.pid == last_export["pid"])
    killed.kill()
    killed.wait()
    killed_at = time.monotonic()
    assert queue.wait_empty(LONG), queue.stats()
    records = read(journal)

    assert {one["id"] for one in records if one["what"] == "done"} == ids, "I1 a job is lost"
    assert queue.failed.count() == 0
    by_job = defaultdict(list)
    for one in records:
        by_job[one["id"], one["pid"]].append(one)

    def next_time(what, record, default):
        later = (one["at"] for one in by_job[record["id"], record["pid"]] if one["what"] == what and one["at"] > record["at"])
        return min(later, default=default)

    used, offered, reached = [], [], 0
    for tenant in TENANTS:
        plan, own = plan_of(tenant), [one for one in records if one.get("tenant") == tenant]
        exports = [(one["at"], next_time("done", one, killed_at)) for one in own if one["what"] == "export"]
        assert most_at_once(exports) <= plan.at_once, f"I3 tenant {tenant} exceeds its limit"
        reached += most_at_once(exports) == plan.at_once > 1
        spent = [Taking(one["at"], next_time("booked", one, math.inf), one["permits"], None) for one in own if one["what"] == "spend"]
        granted = list(grants(own, plan))
        for grant in granted:
            excess = find_excess(granted + spent, grant.latest, lambda since, until, plan=plan: allowed(plan, until - since + 0.002))
            assert excess is None, f"R2 tenant {tenant} has taken {excess}"
        # Up to here a job has waited that was pushed at the beginning, and that the kill has not delayed.
        end = max(one["at"] for one in own if one["what"] == "start" and one["attempt"] == 1)
        used.append(sum(one.permits for one in granted if one.latest <= end) + sum(one.permits for one in spent if one.earliest < end))
        offered.append(allowed(plan, end - min(one.latest for one in granted)))

    assert reached, "nothing was tried"
    shares = [part / whole for part, whole in zip(used, offered, strict=True)]
    print(f"{server.name}: {sum(used) / sum(offered):.1%} of the permits were used, and at least {min(shares):.1%} of each tenant's")
    with counted_as_miss(f"the plans on {server.name}"):
        assert sum(used) >= 0.9 * sum(offered), "R1 permits go unused while jobs wait"


def allowed(plan, seconds):
    return plan.burst + plan.tokens * seconds


def grants(records, plan):
    """After the kill an agent may replay an `acquire`. Its permits were then taken at some earlier time, and only once."""
    seen = set()
    for one in records:
        if one["what"] == "start":
            yield Taking(one["asked"] - STOCK_SECONDS, one["at"], one["permits"], plan.burst)
        elif one["what"] == "acquire" and (one["id"], one["turn"]) not in seen:
            seen.add((one["id"], one["turn"]))
            yield Taking(one["asked"] if one["attempt"] == 1 else -math.inf, one["at"], one["permits"], plan.burst)


def most_at_once(runs):
    steps = sorted([(began, 1) for began, _ in runs] + [(ended, -1) for _, ended in runs])
    return max(accumulate(step for _, step in steps))
