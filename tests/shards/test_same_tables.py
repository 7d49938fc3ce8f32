"""
Shards that share their tables would run each other's jobs, in the wrong data.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from sqlqueue import OptionError, Queue, Worker
from tests.support.apps import sharded_shop as shop
from tests.support.apps.sharded_shop import cli, notes
from tests.support.producers import key_names
from tests.support.workers import PATIENCE


@pytest.fixture
def twins(engines):
    """`Queue(schema=…)` names one place, which neither the database of a URL nor a translation of the default schema moves."""
    eu = engines["eu"]
    if eu.name == "sqlite":
        return Queue(shards={"eu": eu, "us": sa.create_engine(f"sqlite:///file:{eu.url.database}?uri=true")})
    if eu.name == "postgresql":
        return Queue(shards={name: eu.execution_options(schema_translate_map={None: name}) for name in engines}, schema="public")
    return Queue(shards=engines, schema=eu.url.database)


@pytest.mark.parametrize("shard", [None, "us"])
def test_no_job_runs(twins, engines, shard):
    with twins:
        pushed = twins.job(name="write")(shop.write).options(shard="eu").enqueue_now()
        with pytest.raises(OptionError, match=r"shards eu and us have the same tables"):
            Worker(twins.shard(shard) if shard else twins, max_time=PATIENCE, stop_when_empty=True).run()
        assert twins.shard("eu").get(pushed.id).attempts == 0
        assert (notes(engines), key_names(engines["eu"], twins)) == ({"eu": [], "us": []}, [])


def test_doctor_names_them(twins, monkeypatch):
    monkeypatch.setenv("SQLQUEUE_APP", "tests.support.apps.sharded_shop:given")
    monkeypatch.setattr(shop, "given", twins, raising=False)
    with twins:
        assert "shards eu and us have the same tables" in cli("doctor --shard eu", 1).output


@pytest.mark.databases("sqlite")
def test_shards_are_compared_once_and_a_missing_file_is_not_created(engines, tmp_path):
    statements = []
    with Queue(shards={**engines, "gone": f"sqlite:///{tmp_path}/gone.db"}) as queue:
        sa.event.listen(engines["us"], "connect", lambda connection, _: connection.set_trace_callback(statements.append))
        for name in ("eu", "us", "eu"):
            assert Worker(queue.shard(name), stop_when_empty=True).run() == 0
    assert sum(statement.startswith("INSERT") and "'check:" in statement for statement in statements) == 1
    assert not (tmp_path / "gone.db").exists()
