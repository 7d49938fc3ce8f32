"""
The cuts of the network scenario: what is done to the proxy of one worker.
"""

from __future__ import annotations

import re
import time
from typing import NamedTuple

from tests.support.network import COMMIT

WAYS = ("both", "both", "requests", "answers", "swallow", "swallow")
SCOPES = ("host", "host", "all connections", "one connection", "one connection")
AIMING = 8.0
"""Seconds that an aimed cut waits for its statement. Then it is a random one."""


class Aim(NamedTuple):
    bait: str  # the kind of job that makes a worker send it
    pattern: re.Pattern | bytes
    after: re.Pattern | bytes | None = None
    forward: bool = False


def deleting_from(table):
    return re.compile(rb"DELETE\b[^\0]*\b" + table)


AIMS = {
    "random": None,
    "before COMMIT": Aim("ordered", COMMIT, after=b"INSERT INTO chaos_effects"),
    "COMMIT's answer": Aim("transactional", COMMIT, after=b"INSERT INTO chaos_effects", forward=True),
    "after UPDATE of an own row": Aim("own row", b"UPDATE chaos_rows", forward=True),
    "after UPDATE of a shared row": Aim("shared row", b"UPDATE chaos_rows", forward=True),
    "claim of a limit": Aim("limited", COMMIT, after=b"INSERT INTO chaos_keys"),
    "claim of an order key": Aim("ordered", COMMIT, after=b"INSERT INTO chaos_turns"),
    "settlement": Aim("plain", deleting_from(b"chaos_jobs")),
    "settlement of a limit": Aim("limited", COMMIT, after=deleting_from(b"chaos_keys")),
    "settlement of an order key": Aim("ordered", COMMIT, after=deleting_from(b"chaos_turns")),
}


def deck(cards, dice):
    """Each card once before any comes again, so that a short run has some of everything."""
    while True:
        yield from dice.sample(cards, len(cards))


def cut_aimed(network, scope, way, aim, push):
    """Push bait until the cut has fired. False if it has not."""
    whole = {"whole_host": scope != "one connection", "new_connections": scope == "host"}
    fired = network.cut_at(aim.pattern, way, forward=aim.forward, after=aim.after, **whole)
    until = time.monotonic() + AIMING
    while not fired.wait(0.4) and time.monotonic() < until:
        push(aim.bait)
    network.disarm()
    return fired.is_set()


def cut_now(network, scope, way, dice):
    """False if there is no connection to cut."""
    if scope != "one connection":
        network.cut(way, new_connections=scope == "host")
    elif working := [connection for connection in network.connections if connection.way is None]:
        dice.choice(working).cut(way)
    else:
        return False
    return True
