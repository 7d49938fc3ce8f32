"""
For how long the supervising process holds its log lines back for a worker, on a clock that the test moves.
"""

from __future__ import annotations

import logging
import time
from types import SimpleNamespace

import pytest

from sqlqueue import Queue
from tests.support.internals import Reporter, listeners_of, log_relay


class Member:
    has_log_handlers = True
    awaits_lines = False
    owes_confirmation = False

    def __init__(self, *, is_loaded=True):
        self.is_loaded = is_loaded
        self.lines = []

    @property
    def can_log(self):
        return self.is_loaded and not self.owes_confirmation

    def send_lines(self, lines):
        self.lines += [line.text for line in lines]
        self.owes_confirmation = bool(lines)


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(log_relay, "time", clock)
    return clock


@pytest.fixture
def relay(clock):
    relay = log_relay.LogRelay()
    with relay:
        relay.deliver([Member()], [])  # now it knows that the application has handlers
        yield relay


def printed_at(relay, clock, caplog, members):
    while not caplog.messages:
        clock.now += 0.5
        relay.deliver(members, [])
    return clock.now


def test_a_line_waits_fifteen_seconds_for_a_worker_that_is_still_importing(relay, clock, caplog):
    logging.getLogger("sqlqueue").error("a worker has died")
    assert printed_at(relay, clock, caplog, [Member(is_loaded=False)]) == 15


def test_a_line_that_a_worker_does_not_confirm_is_printed_after_two_seconds(relay, clock, caplog):
    logging.getLogger("sqlqueue").error("a worker has died")
    relay.deliver([frozen := Member()], [])
    assert (frozen.lines, printed_at(relay, clock, caplog, [frozen])) == (["a worker has died"], 2)


def test_a_worker_gets_twenty_lines_at_a_time(relay, caplog):
    for _ in range(30):
        logging.getLogger("sqlqueue").error("a worker has died")
    relay.deliver([member := Member()], [])
    assert len(member.lines) == 20
    member.owes_confirmation = False
    relay.deliver([member], [])
    assert (len(member.lines), caplog.messages) == (30, [])


def test_a_worker_waits_a_second_for_the_first_lines_and_then_starts_without_them():
    sent = []
    silent_supervisor = SimpleNamespace(send=sent.append)
    reporter = Reporter(silent_supervisor, None, listeners_of(Queue()), [])
    began = time.monotonic()
    reporter.offer_logging(has_handlers=True)
    assert time.monotonic() - began > 0.9
    assert [message.has_log_handlers for message in sent] == [True]
