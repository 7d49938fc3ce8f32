"""
Workers with different code come and go. Each due time is pushed at most once, and if not at all, the log says so (S1).
"""

import json
import logging
import random
import re
from collections import Counter
from datetime import datetime

import pytest

from sqlqueue import Queue
from tests.support.internals import scheduler_of
from tests.support.rows import jobs_in
from tests.support.schedules import START, at

PERIODS = {"* * * * *": 60, "*/3 * * * *": 180, "*/20 * * * *": 1200}
"""The rules of the declared schedule in different releases of an application. They share some of their due times."""
STORED_PERIOD = 120
SKIPPED = re.compile(r"schedule (\w+) skipped (\S+)(?: to (\S+))?: \w")


def seconds_of(text):
    return (datetime.fromisoformat(text) - START).total_seconds()


class Fleet:
    def __init__(self, queue, engine, chance):
        self.queue, self.chance, self.now = queue, chance, 0
        self.workers = []
        self.due, self.attended = set(), set()
        """Times of the rule in force, and those of them at which a worker with that rule was there."""
        self.codes = {rule: Queue(engine) for rule in (*PERIODS, None)}
        for rule in PERIODS:
            self.codes[rule].schedule("declared", rule, self.codes[rule].job(name="a")(lambda: None).bind(), catch_up=chance.random() < 0.5)
        self.job = queue.job(name="a")(lambda: None).bind()
        self.set_again()
        self.start("* * * * *")

    def in_force(self):
        return self.queue.schedules.get("declared").rule.removesuffix(" UTC")

    def start(self, rule=None):
        rule = rule or self.chance.choice(list(self.codes))
        self.workers = [*self.workers[-2:], (rule, scheduler_of(self.codes[rule]))]
        self.workers[-1][1].run(at(seconds=self.now))
        assert rule in (None, self.in_force())

    def kill(self):
        return self.workers.pop(self.chance.randrange(len(self.workers)))[1] if self.workers else None

    def stop(self):
        if worker := self.kill():
            worker.withdraw(at(seconds=self.now))
            self.look()

    def set_again(self):
        with self.queue.begin() as session:
            self.queue.schedules.set(session, "stored", self.job, every=STORED_PERIOD)

    def look(self):
        for _, worker in self.chance.sample(self.workers, len(self.workers)):
            worker.run(at(seconds=self.now))

    def advance(self, seconds):
        passed, periods = range(self.now + 1, self.now + seconds + 1), {"declared": PERIODS[self.in_force()], "stored": STORED_PERIOD}
        due = {(name, time) for name, period in periods.items() for time in passed if time % period == 0}
        self.due |= due
        self.now += seconds
        self.look()
        return due

    def tick(self):
        is_there = {"declared": self.in_force() in dict(self.workers), "stored": bool(self.workers)}
        self.attended |= {(name, time) for name, time in self.advance(self.chance.randint(1, 59)) if is_there[name]}

    def outage(self):
        self.advance(self.chance.randint(121, 1500))
        rules = {rule for rule, _ in self.workers if rule}
        assert not rules or self.in_force() in rules, "the rule of a running worker has resumed"


@pytest.mark.any_database
@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.release_only) for seed in range(1, 10))])
def test_each_due_time_is_pushed_once_or_logged_as_skipped(queue, engine, observer, caplog, seed):
    caplog.set_level(logging.INFO, "sqlqueue")
    chance = random.Random(seed)
    fleet = Fleet(queue, engine, chance)
    for step in chance.choices([fleet.tick, fleet.start, fleet.stop, fleet.kill, fleet.outage, fleet.set_again], [8, 3, 1, 1, 1, 1], k=120):
        step()
    fleet.start(fleet.in_force())

    headers = [json.loads(row["headers"]) for row in jobs_in(observer, queue).values()]
    pushed = Counter((one["schedule"], seconds_of(one["scheduled_at"])) for one in headers)
    skipped = [(name, seconds_of(first), seconds_of(last or first)) for name, first, last in SKIPPED.findall(caplog.text)]
    assert set(pushed.values()) == {1}
    assert all(time <= fleet.now for _, time in pushed)
    assert fleet.attended - pushed.keys() == set()
    for name, time in fleet.due - pushed.keys():
        assert any(name == logged and first <= time <= last for logged, first, last in skipped), f"{name} lost its time {time}"
    assert len(fleet.attended) > 5
