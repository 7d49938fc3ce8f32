"""
Celery's tasks and Dramatiq's actors under `sqlqueue work` or their own commands, while workers and their children are killed.
"""

from __future__ import annotations

import json
import os
import random
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import groupby, pairwise
from pathlib import Path
from signal import SIGKILL
from typing import Any

import pytest
import sqlalchemy as sa
from celery import states
from dramatiq.results import ResultFailure, ResultMissing

from tests.chaos.long_runs import MINUTES, SEED
from tests.chaos.tasks import CALM, JOURNAL, SLOW, Shop, orders
from tests.support.brokers import Redis
from tests.support.hosts import Host, await_death, descendants_of
from tests.support.workers import PATIENCE, failures, jobs

POOLS = ("prefork", "threads")
OPTIONS = "--concurrency 3 --lease 3"
FLAGS = "-c 3 -Q celery,other -l info"
AIMS = ({"what": "start", "name": "early", "seconds": SLOW}, {"what": "start"}, {"what": "retry"}, {"what": "return"}, {"what": "fail"})
"""Lines of the journal after which a kill comes. Every run has the first: in the middle of a task without `acks_late`."""


def read_journal(folder: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (folder / JOURNAL).read_text().split("\n")[:-1]]


def rage(host: Host, seed: int, seconds: float, command: str) -> Counter[str]:
    """Kills in rounds: children, their worker, and the worker with threads."""
    dice, blows, journal = random.Random(seed), Counter[str](), host.folder / JOURNAL

    def start(pool: str) -> Any:
        if pool == "dramatiq":
            return host.python("-m", "dramatiq", "tests.chaos.tasks:set_up_broker", "-p", "1", "-t", "3")
        if command == "library":
            return host.python("-m", *f"celery -A tests.chaos.tasks:application worker -P {pool} {FLAGS}".split())
        return host.work(f"--app tests.chaos.tasks:{pool}() {OPTIONS}")

    def next_active(pool: str, kind: str, aim: dict[str, object]) -> int:
        """The process of this worker that next writes such a line. Actors run in the worker itself, whatever Celery's pool is."""
        pid = workers[pool].process.pid
        with journal.open("rb") as file:
            file.seek(0, os.SEEK_END)
            until = time.monotonic() + PATIENCE
            while time.monotonic() < until:
                if not (line := file.readline()):
                    time.sleep(0.0005)
                elif aim.items() <= (event := json.loads(line)).items() and event["pid"] in descendants_of(pid) + [pid] * (
                    kind == "worker"
                ):
                    return event["pid"]
        pytest.fail(f"[exit] the worker with {pool} runs no tasks, or the producer has ended")

    journal.touch()
    workers = {pool: start(pool) for pool in (*POOLS, *["dramatiq"] * (command == "library"))}
    producer = host.python("-c", f"from tests.chaos.tasks import produce; produce({seed})")
    until = time.monotonic() + seconds
    more = [("prefork", "template"), ("dramatiq", "worker")] * (command == "library")
    while not blows or time.monotonic() < until:
        for pool, kind in (("prefork", "child"), ("threads", "worker"), ("prefork", "child"), ("prefork", "worker"), *more):
            time.sleep(dice.uniform(0.3, 1.2))
            aims = AIMS[1:] if pool == "dramatiq" else AIMS
            active = next_active(pool, kind, dice.choice(aims) if blows[f"killed {kind}"] else AIMS[0])
            time.sleep(dice.choice((0, 0.003, 0.02)) * dice.random())
            if kind == "child":
                with suppress(ProcessLookupError):
                    os.kill(active, SIGKILL)
            else:
                processes = descendants_of(workers[pool].process.pid)
                if kind == "template":
                    os.kill(processes[0], SIGKILL)
                    assert workers[pool].wait() == 1, "[exit] a worker without its template has not failed"
                else:
                    assert workers[pool].stop(SIGKILL) == -SIGKILL, "[exit] a worker has exited by itself"
                await_death(*processes)
                workers[pool] = start(pool)
            blows[f"killed {kind}"] += 1
    (host.folder / CALM).touch()
    assert producer.wait() == 0
    host.queue.wait_empty(PATIENCE)
    assert [worker.stop() for worker in workers.values() if worker.await_workers()] == [0] * len(workers)
    return blows


class Checker:
    def __init__(self, shop: Shop, engine: sa.Engine, events: list[dict[str, Any]]) -> None:
        self.shop, self.events, self.left = shop, events, jobs(engine, shop.queue)
        self.orders = [event["order"] for event in events if event["what"] == "order"]
        self.of: dict[tuple[str, str], list[dict[str, Any]]] = defaultdict(list)
        """The events by label and kind."""
        for event in events:
            self.of[event.get("label"), event["what"]].append(event)
        self.failed: dict[str, set[str]] = defaultdict(set)
        """The reasons by label, or by name for Celery's own tasks and for notices."""
        for row in failures(engine, shop.queue):
            self.failed[json.loads(row["payload"]).get("step", {}).get("label", row["name"])].add(row["reason"])
        with engine.connect() as connection:
            self.committed = set(connection.scalars(sa.select(orders.c.id)))

    def counts(self) -> Counter[str]:
        reasons = Counter(f"failed as {reason}" for reasons in self.failed.values() for reason in reasons)
        return Counter(event["what"] for event in self.events) + reasons + Counter(committed=len(self.committed))

    def violations(self) -> Iterator[str]:
        yield from (f"[left] job {row['id']} is still queued: {row['payload']}" for row in self.left)
        yield from (f"[failed] {name}: {reasons}" for name, reasons in self.failed.items() if name.endswith("notice"))
        for order in self.orders:
            for step in filter(None, (*order["steps"], order["errback"])):
                for text in [text for text, is_violated in self._checks(order, step).items() if is_violated]:
                    history = [event for event in self.events if event.get("label", "").startswith(f"{order['id']}.")]
                    failed = {label: reasons for label, reasons in self.failed.items() if label.startswith(f"{order['id']}.")}
                    yield "\n    ".join(map(str, [f"{text}: {step['label']}", order, f"failed: {failed}", *history]))
        keys = {order["steps"][0]["label"]: order["key"] for order in self.orders if order["key"]}
        for key in sorted(set(keys.values())):
            ids = [id for id, _ in groupby(one["job"] for one in self.events if one["what"] == "start" and keys.get(one["label"]) == key)]
            yield from (f"[order] job {later} of key {key} started after job {first}" for first, later in pairwise(ids) if later < first)

    def _checks(self, order: dict[str, Any], step: dict[str, Any]) -> dict[str, object]:
        label = step["label"]
        starts, failed, revokes = self.of[label, "start"], self.failed.get(label, set()), self.of[label, "revoke"]
        if order["id"] not in self.committed:
            return {"[ghost] it was rolled back": starts or failed}
        is_errback = step is order["errback"]
        before = order["steps"][: None if is_errback else order["steps"].index(step)]
        before = [] if order["kind"] == "chord" and step is not order["steps"][-1] else before
        if is_errback:  # Celery calls none for a revoked task
            is_due = self.failed.get(before[0]["label"]) and self._state(before[0]) == states.FAILURE
        else:
            is_due = all(map(self._is_done, before))
        runs = Counter((start["job"], start["retries"]) for start in starts)
        asked = {(event["job"], event["retries"] + 1) for event in self.of[label, "retry"]}
        is_sent_once = not is_errback and all(one["name"] == "early" for one in before)  # whatever is repeated sends again
        unlocks = {(event["pid"], event["attempt"]) for event in self.of[label, "unlock"]}  # a kill repeats celery.chord_unlock
        is_moved = step["name"] != "actor" and step["moves_to"] == "other"
        reasons = {"worker_lost", *["exception"] * bool(self.of[label, "fail"])}
        reasons |= {"cancelled"} if self.of[label, "cancel"] or any(one.get("terminate") for one in revokes) else set()
        # The later links of a pipeline that has failed never get a result, as on Dramatiq's own workers.
        is_awaited = is_due or (step["name"] != "actor" and not is_errback)
        return {
            "[lost] it is not done, revoked or failed": is_due and not (self.of[label, "return"] or failed or revokes),
            "[early] it started too soon": starts and not is_errback and not all(self.of[one["label"], "return"] for one in before),
            "[revoked] it was revoked before its send, and started": starts and any(one.get("is_before_send") for one in revokes),
            "[not repeated] it started twice without acks_late": step["name"] == "early" and runs.total() > len(runs),
            "[retries] a retry is not the one that its job has asked for": any(run[1] and run not in asked for run in runs),
            "[retries] it ran in the wrong queue": any((one["queue"] == "other") != (is_moved and one["retries"] > 0) for one in starts),
            "[doubled] it has several jobs": is_sent_once and len({job for job, _ in runs}) > max(1, len(unlocks)),
            "[failed] it has failed for no reason": failed - reasons,
            "[waiting] its result is not ready": is_awaited and self._state(step) not in states.READY_STATES,
        }

    def _is_done(self, step: dict[str, Any]) -> bool:
        label = step["label"]
        return bool(self.of[label, "return"] and not (self.failed.get(label) or self.of[label, "revoke"]))

    def _state(self, step: dict[str, Any]) -> str:
        if step["name"] != "actor":
            return self.shop.celery.backend.get_state(step["label"])
        try:
            self.shop.results.get_result(self.shop.message(step))
        except (ResultMissing, ResultFailure) as error:
            return states.PENDING if isinstance(error, ResultMissing) else states.FAILURE
        return states.SUCCESS


@pytest.fixture
def run(fresh_database, tmp_path, monkeypatch):
    if (program := Redis.find()) is None:
        pytest.skip("redis-server is not installed")

    def run(seconds: float, backend: str, command: str) -> Counter[str]:
        print(f"seed {SEED}")
        monkeypatch.setenv("SQLQUEUE_WORKER_OPTIONS", "--lease 3")
        monkeypatch.setenv("CHAOS_REDIS", redis.url)
        monkeypatch.setenv("CHAOS_BACKEND", redis.url if backend == "redis" else f"db+sqlite:///{tmp_path}/results.db?timeout=60")
        shop, engine = Shop(fresh_database.url), sa.create_engine(fresh_database.url)
        with shop.queue, shop.celery, closing(shop.results.client), closing(Host(shop.queue, fresh_database.url, tmp_path)) as host:
            shop.queue.metadata.create_all(engine)
            orders.create(engine)
            shop.celery.backend.get_state("none")  # creates the tables of a database backend
            blows = rage(host, SEED, seconds, command)
            checker = Checker(shop, engine, read_journal(tmp_path))
            violations = list(checker.violations())
        print(f"{fresh_database.name}, {backend}: {dict(counts := checker.counts() + blows)}")
        if violations:
            pytest.fail("\n".join([str(Counter(text.partition("]")[0][1:] for text in violations)), *violations[:5]]), pytrace=False)
        return counts

    with Redis(program, tmp_path / "redis") as redis:
        yield run


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("command", ["sqlqueue", "library"])
def test_tasks_keep_the_guarantees_in_one_round_of_kills(run, command):
    assert run(0, "redis", command)["retry"]


@pytest.mark.chaos
@pytest.mark.parametrize("backend", ["redis", "database"])
@pytest.mark.parametrize("command", ["sqlqueue", "library"])
def test_tasks_keep_the_guarantees_under_kills(run, backend, command):
    """Redis counts the members of a chord. With a database as the backend, a task of Celery's own polls them."""
    counts = run(MINUTES * 60, backend, command)
    assert [kind for kind in ("retry", "revoke", "failed as exception", "failed as worker_lost") if not counts[kind]] == []
    assert bool(counts["unlock"]) == (backend == "database")
