"""
Release 0.6, which writes all fields of a model, shares a queue with a release that omits the unset ones.
"""

import pytest

from tests.support.releases import TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("sqlite")]

JOBS = """
import os
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any
from pydantic import BaseModel, ConfigDict, Field
from sqlqueue import Queue

class Change(BaseModel):
    model_config = ConfigDict(serialize_by_alias=True)
    email: str | None = Field(None, alias="eMail")
    fee: Decimal = Decimal("1.50")
    name: str | None = None
    tags: set[str] = set()

@dataclass
class Box:
    changes: dict[Any, list[Change]]

queue = Queue(os.environ["SQLQUEUE_URL"])

@queue.job(name="apply", unique=True)
def apply(change: Change = Change(), box: Box = None, ids: Sequence[int] = (), **others: Change):
    print(change.name, change.fee, sorted(change.model_fields_set))
"""
PUSH = """
anna = Change(eMail="anna@example.com", tags={"a", "b", "c"})
jobs = [apply.bind(anna), apply.bind(Change()), apply.bind(box=Box({1: [anna]})), apply.bind(ids=[]), apply.bind(other=anna)]
with queue.begin() as session:
    print([(job.key, job.push(session).id) for job in jobs])
    print(queue.push_named(session, "apply", {"change": {"fee": "2.50"}}, unique=True).id)
"""


def test_unique_keys_match_those_of_0_6_and_its_workers_read_the_jobs(fresh_database, built):
    url = fresh_database.url
    old = built("0.6")
    old.sqlqueue("migrate", url=url)
    pushed = old.python("-c", JOBS + PUSH, url=url)
    assert TODAY.python("-c", JOBS + PUSH + "apply.enqueue_now(Change(name='Bob'))", url=url) == pushed
    assert old.python("-c", JOBS + "queue.drain()", url=url).splitlines()[-1] == "Bob 1.50 ['name']"
