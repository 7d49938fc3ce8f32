"""
The settings, queries and procedures of the pages for operators work.
"""

from __future__ import annotations

import configparser
import json
import os
import re
from pathlib import Path
from unittest.mock import patch

import pytest
from alembic import command
from alembic.config import Config
from alembic.migration import MigrationContext
from alembic.operations import Operations

from sqlqueue import migrations
from tests.docs.pages import calls_of_sqlqueue, lines, run
from tests.support.manual import blocks, parse
from tests.support.workers import eventually, working

DEPLOYING = "docs/operations/deploying.md"


def test_an_alembic_project_adopts_the_tables(directory: Path) -> None:
    with open(os.devnull, "w") as nowhere:
        config = Config("alembic.ini", stdout=nowhere)
        command.init(config, "migrations")
        ini = Path("alembic.ini")
        ini.write_text(re.sub(r"^sqlalchemy\.url = .*$", "sqlalchemy.url = sqlite:///shop.db", ini.read_text(), flags=re.MULTILINE))
        [install] = [call for call in calls_of_sqlqueue("docs/operations/migrations.md") if call == ["install", "--app", "shop:queue"]]
        assert "to apply it, run: alembic upgrade head" in run(*install).output
        env = Path("migrations/env.py")
        assert "\ntarget_metadata = None\n" in env.read_text()
        targets = "from shop import Base\ntarget_metadata = Base.metadata"
        env.write_text(env.read_text().replace("\ntarget_metadata = None\n", f"\n{targets}\n").replace("fileConfig(", "id("))
        command.upgrade(Config("alembic.ini", stdout=nowhere), "head")
        command.revision(Config("alembic.ini", stdout=nowhere), "orders", autogenerate=True)
        assert "sqlqueue" not in next(Path("migrations/versions").glob("*orders*")).read_text()
    assert run("status", "--app", "shop:queue").output == "no jobs\n0 failed\nno workers\n"


@pytest.mark.parametrize("version", range(1, migrations.VERSION + 1))
def test_the_upgrade_keeps_a_job_and_satisfies_the_doctor(directory: Path, version: int) -> None:
    """tests/compatibility runs the same migration on what each release has stored, including 0.1."""
    import shop  # type: ignore[import-not-found]

    with shop.engine.begin() as connection:
        connection.exec_driver_sql("PRAGMA journal_mode=WAL")
        shop.Order.__table__.create(connection)
        migrations.upgrade(Operations(MigrationContext.configure(connection)), version)
    with shop.queue.begin() as session:
        shop.place_order(session, "ann@example.com")
    from_1_0, migrate, doctor = calls_of_sqlqueue("docs/operations/upgrading.md")
    assert from_1_0 == migrate
    assert f"version {migrations.VERSION}" in run(*migrate).output
    # A command closes its queue. Here the worker shares it, and a connection in use would be left to the garbage collector.
    with patch.object(shop.queue, "close"), working(shop.queue):
        eventually(lambda: shop.queue.workers() and shop.queue.size("default") == 0)
        run(*doctor)
    with shop.Session(shop.engine) as session:
        assert session.query(shop.Order.receipts).scalar() == 1


def test_the_settings_are_read(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    [settings] = blocks("docs/operations/workers.md", "toml")
    (directory / "pyproject.toml").write_text(settings)
    monkeypatch.setenv("DATABASE_URL", f"sqlite:///{directory}/elsewhere.db")
    run("migrate")
    assert (directory / "elsewhere.db").exists()
    assert run("status").output == "no jobs\n0 failed\nno workers\n"


def test_the_unit_of_systemd_is_well_formed() -> None:
    [unit] = blocks(DEPLOYING, "ini")
    parser = configparser.ConfigParser(strict=True, interpolation=None)
    parser.read_string(unit)
    assert parser.sections() == ["Unit", "Service", "Install"]
    assert parser["Service"]["KillMode"] == "mixed"
    assert {"User", "RestartSec", "OOMPolicy"} <= set(re.findall(r"^\w+", unit, re.MULTILINE))


def test_each_platform_waits_longer_than_its_worker() -> None:
    [unit], [compose, deployment], [procfile] = (blocks(DEPLOYING, language) for language in ("ini", "yaml", "text"))
    limits = {
        unit: int(re.findall(r"TimeoutStopSec=(\d+)", unit)[0]),
        compose: 60 * int(re.findall(r"stop_grace_period: (\d+)m", compose)[0]),
        deployment: int(re.findall(r"terminationGracePeriodSeconds: (\d+)", deployment)[0]),
        procfile: 30,
    }
    for text, limit in limits.items():
        [arguments] = re.findall(r"sqlqueue,? (work[^]\n]*)", text)
        parse(arguments.replace(",", "").split())
        assert int(re.findall(r"--shutdown-timeout[ =](\d+)", arguments)[0]) <= limit - 10


def test_the_container_gives_the_signals_to_the_worker() -> None:
    [image] = blocks(DEPLOYING, "dockerfile")
    assert {line.split()[0] for line in lines(image)} <= {"FROM", "WORKDIR", "COPY", "RUN", "ENV", "ENTRYPOINT", "CMD"}
    assert 'ENTRYPOINT ["tini", "--"]' in lines(image)
    assert any(line.startswith("RUN apt-get") and "tini" in line.split() for line in lines(image))
    [started] = [line.removeprefix("CMD ") for line in lines(image) if line.startswith("CMD ")]
    assert json.loads(started)[:2] == ["sqlqueue", "work"]


def test_cron_starts_a_worker_that_is_gone_before_the_next() -> None:
    [cron] = blocks(DEPLOYING, "crontab")
    for line in lines(cron):
        assert len(line.split(None, 5)) == 6
        assert int(re.findall(r"--max-time=(\d+)", line)[0]) < 60
