"""
The encryption keys of a run. In a run that has them, the label of each job is its secret.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING

from tests.support.encryption import key
from tests.support.internals import Keyring

if TYPE_CHECKING:
    from tests.support.simulation.world import World

USERS = {"secrets", "rotate_keys", "lack_keys"}
"""The workload, the operator and the fault that turn encryption on."""
SPARE = key(0)
"""All processes have it, so what one pushes that has no other key can be read."""
PLAIN = re.compile(r'"(label|item)\\*":\\*"job')
MAX_KEYS = 10
ALL = Keyring([key(number) for number in range(MAX_KEYS)])


class Keys:
    def __init__(self) -> None:
        self.deployed = [key(1), SPARE]
        self.unused = [key(number) for number in range(2, MAX_KEYS)]
        self.is_rotating = False
        self.open_pushes: set[object] = set()


def deploy(world: World, keys: list[str]) -> None:
    """To all processes at once, except those that lack their keys."""
    world.keys.deployed = keys
    for application in world.applications:
        if not application.lacks_keys:
            application.use_keys(keys)


def decrypted(payload: str) -> str:
    return json.dumps(ALL.decrypt(json.loads(payload))) if "$sqlqueue" in payload else payload


def check_no_plain_text(world: World) -> None:
    for table in world.tables:
        for row in world.tables.all_of(table):
            assert not PLAIN.search(" ".join(map(str, row))), f"F3 a secret is plain text in {table}: {row}"
