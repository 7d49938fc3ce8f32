"""
Release 0.3 meets encrypted arguments.
"""

from typing import Annotated

import pytest

from sqlqueue import Queue, Sensitive, chain
from tests.compatibility.stored import make_due
from tests.support.encryption import key

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("sqlite")]

WORKER = """
import os
from typing import Annotated
from sqlqueue import Fixed, Queue, RegistrationError, Sensitive

queue = Queue(os.environ["SQLQUEUE_URL"], backoff=Fixed(3600))
queue.job(name="first")(lambda: None)

@queue.job(name="send")
def send(token: Annotated[str, Sensitive] = ""):
    print("ran with", token)

@queue.chunked(name="many")
def many(tokens: list[str]):
    print("ran with", tokens)

try:
    queue.job(name="open")(lambda **arguments: print("ran with", arguments))
except RegistrationError:
    pass

with queue.begin() as session:
    send.options(unique=True, delay=600).push(session, "from before")
queue.drain()
"""


def test_no_handler_of_0_3_gets_ciphertext_and_its_unique_keys_are_found(fresh_database, built):
    url, old, got = fresh_database.url, built("0.3"), []
    old.sqlqueue("migrate", url=url)
    with Queue(url, encryption_keys=[key(1)]) as queue:
        first = queue.job(name="first")(lambda: None)

        @queue.job(name="send")
        def send(token: Annotated[str, Sensitive] = ""):
            got.append(token)

        @queue.chunked(name="many")
        def many(tokens: list[Annotated[str, Sensitive]]):
            got.extend(tokens)

        @queue.job(name="open")
        def takes_all(**arguments: Annotated[str, Sensitive]):
            got.extend(arguments.values())

        with queue.begin() as session:
            for work in (send.bind("job"), many.bind("item"), takes_all.bind(token="keyword"), chain(first.bind(), send.bind("link"))):
                work.push(session)
        assert old.python("-c", WORKER, url=url) == ""
        assert sorted(job.attempts for job in queue.find()) == [0, 1, 1, 1, 1]
        with queue.begin() as session:
            assert not send.options(unique=True).push(session, "from before").created
        make_due(queue)
        queue.drain()
    assert sorted(got) == ["from before", "item", "job", "keyword", "link"]
