"""
What `import sqlqueue` gives, and what it does not print.
"""

from __future__ import annotations

import subprocess
import sys

import pytest

import sqlqueue
from sqlqueue import Delivery, Queue, errors


def test_all_is_sorted_and_complete() -> None:
    assert sqlqueue.__all__ == sorted(sqlqueue.__all__)
    for name in sqlqueue.__all__:
        assert hasattr(sqlqueue, name), name


def test_every_error_is_exported_and_drawn_in_the_tree() -> None:
    for name in errors.__all__:
        assert name in sqlqueue.__all__, name
        assert issubclass(getattr(errors, name), errors.SqlQueueError)
        assert name in (errors.__doc__ or ""), f"{name} is missing in the drawing"


@pytest.mark.integration
def test_an_import_of_the_package_loads_neither_drivers_nor_asyncio_extensions() -> None:
    heavy = "{'psycopg', 'pymysql', 'pydantic', 'alembic', 'click', 'sqlalchemy.ext.asyncio'}"
    code = f"import sys; from sqlqueue import *; print(*{heavy} & set(sys.modules))"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split() == []


@pytest.mark.integration
def test_names_are_loaded_when_they_are_used_so_that_the_program_can_set_its_signal_handlers_first() -> None:
    code = "import sys, sqlqueue; print('sqlalchemy' in sys.modules, sqlqueue.Queue.__module__, 'sqlalchemy' in sys.modules)"
    shown = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert shown == ["False", "sqlqueue._queue", "True"]
    assert set(sqlqueue.__all__) <= set(dir(sqlqueue))


def test_a_name_that_is_not_there_is_an_attribute_error() -> None:
    with pytest.raises(AttributeError, match="has no attribute 'chaim'"):
        sqlqueue.chaim  # noqa: B018


def test_reprs_show_neither_arguments_nor_passwords() -> None:
    queue = Queue("postgresql://shop:s3cret-word@localhost/shop")
    assert "s3cret-word" not in repr(queue)

    @queue.job(name="hide.me")
    def hide(word: str) -> None: ...

    assert "s3cret-word" not in repr(hide.bind("s3cret-word"))
    assert "s3cret-word" not in repr(hide)
    assert "s3cret-word" not in repr(_delivery({"word": "s3cret-word"}))


def _delivery(payload: dict[str, object]) -> Delivery:
    from datetime import UTC, datetime

    return Delivery(
        id=1,
        name="hide.me",
        queue="default",
        payload=payload,
        attempt=1,
        max_attempts=5,
        token="s3cret-word",
        lease_until=datetime.now(UTC),
        headers={"tenant": "s3cret-word"},
    )


@pytest.mark.integration
def test_the_modules_that_a_queue_used_to_import_are_still_attributes_of_the_package() -> None:
    code = "import sqlqueue; sqlqueue.Queue(); sqlqueue.events.JobFailed, sqlqueue.relay.Relay, sqlqueue.migrations"
    subprocess.run([sys.executable, "-c", code], check=True)


INSPECT_ALL = """
import importlib, inspect, pkgutil, sys, typing
sys.modules.update(dict.fromkeys(sys.argv[1:]))
import sqlqueue

def functions_of(value):
    if isinstance(value, type):
        members = (member for kind in value.__mro__ if kind.__module__.startswith("sqlqueue") for member in [*vars(kind).items()])
        for name, member in members:
            if not name.startswith("_") or name in ("__init__", "__call__"):
                for holder in ("fget", "func", "__func__"):
                    member = getattr(member, holder, member)
                yield from functions_of(member) if inspect.isfunction(member) else ()
    if inspect.isfunction(value) or (isinstance(value, type) and not issubclass(value, BaseException | dict)):
        yield value

names = ["sqlqueue.testing.plugin", *(f"sqlqueue.{one.name}" for one in pkgutil.iter_modules(sqlqueue.__path__) if one.name[0] != "_")]
modules = [sqlqueue, *map(importlib.import_module, names)]
queue = sqlqueue.Queue()
reached = [type(getattr(queue, name)) for name in ("failed", "finished", "batches", "schedules", "headers")]
for value in [*reached, *(getattr(module, name) for module in modules for name in module.__all__)]:
    for function in functions_of(value):
        str(inspect.signature(function))
        typing.get_type_hints(function)
        print(function.__qualname__)
"""


@pytest.mark.integration
@pytest.mark.parametrize("missing", [[], ["greenlet"]], ids=["with greenlet", "without greenlet"])
def test_every_public_signature_can_be_inspected(missing):
    done = subprocess.run([sys.executable, "-c", INSPECT_ALL, *missing], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-200:] + done.stderr
    assert {"Queue", "Job.push_async", "SessionMethods.begin_async", "drain_async", "Clock.__init__"} <= set(done.stdout.split())
