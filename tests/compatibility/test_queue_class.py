"""
`Queue` is an ordinary class to tools and subclasses, although it builds some parts on first use.
"""

import inspect
import pydoc
import re
import threading
import typing
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

from sqlqueue import JobInfo, Queue
from sqlqueue.events import Event, JobPushed
from sqlqueue.relay import Relay
from tests.support.paths import ROOT
from tests.support.workers import PATIENCE

MEMBERS = {name for name in dir(Queue()) if not name.startswith("_")}


def test_the_reference_lists_every_member():
    page = (ROOT / "docs/reference/queue.md").read_text()
    methods = re.findall(r"^### `queue\.(\w+)\(\)`$", page, re.MULTILINE)
    attributes = re.findall(r"^- `(\w+)`", page.split("**Attributes:**")[1].split("\n#")[0], re.MULTILINE)
    assert {*methods, *attributes} == MEMBERS


def test_annotations_can_be_resolved():
    methods = {name: method for name, method in inspect.getmembers(Queue, inspect.isfunction) if name in MEMBERS}
    hints = {name: typing.get_type_hints(method) for name, method in methods.items()}
    assert typing.get_type_hints(Queue.get)["return"] == typing.get_type_hints(Queue.get_async)["return"] == JobInfo | None
    assert hints["relay"]["return"] is Relay
    assert hints["on"]["kinds"] == type[Event]


def test_help_and_autospec_know_inherited_methods():
    assert "Resume a paused queue" in pydoc.render_doc(Queue)
    with pytest.raises(TypeError):
        mock.create_autospec(Queue, instance=True).resume()


@pytest.mark.parametrize("part", ["failed", "finished", "batches", "schedules"])
def test_a_part_can_be_patched_and_each_shard_has_its_own(part, tmp_path):
    class Subclass(Queue): ...

    queue = Subclass()
    with mock.patch.object(queue, part) as patched:
        assert getattr(queue, part) is patched
    of_whole = getattr(queue, part)
    queue.configure(shards={name: f"sqlite:///{tmp_path}/{name}.db" for name in ("eu", "us")})
    assert isinstance(queue.shard("eu"), Subclass)
    assert len({of_whole, getattr(queue.shard("eu"), part), getattr(queue.shard("us"), part)}) == 3


def test_threads_that_race_get_the_same_part(monkeypatch):
    both_build = threading.Barrier(2, timeout=PATIENCE)

    def meet(*arguments):
        both_build.wait()

    monkeypatch.setattr(type(Queue().failed), "__init__", meet)
    queue = Queue()
    with ThreadPoolExecutor(2) as pool:
        first, second = pool.map(lambda _: queue.failed, range(2))
    assert first is second


def test_an_event_is_emitted_although_the_application_has_subclassed_it(queue):
    class Subclass(JobPushed): ...

    seen = []
    queue.on(JobPushed)(seen.append)
    with queue.begin() as session:
        queue.push_named(session, "greet", {})
    assert len(seen) == 1
