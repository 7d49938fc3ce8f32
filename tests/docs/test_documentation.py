"""
The code and the commands of the README and of the pages in docs/ run here, or are read by the program that they are for.

`…` in a block of output stands for any text. The recipes have tests of their own, in test_recipes.py.
"""

from __future__ import annotations

import configparser
import importlib
import inspect
import json
import os
import pkgutil
import re
import shlex
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest
from alembic import command
from alembic.config import Config
from click.testing import CliRunner, Result

import sqlqueue
from sqlqueue import demo, events
from sqlqueue.cli import main
from tests.docs import command_line
from tests.support.encryption import dump, key
from tests.support.manual import blocks, parse, uses_an_adapter
from tests.support.nested_pytest import run_pytest
from tests.support.paths import ROOT

PAGES = ["README.md", "CONTRIBUTING.md", *sorted(str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md"))]


def lines(code: str) -> list[str]:
    """Without comments."""
    return [line for line in (re.sub(r"(^|\s+)# .*$", "", line) for line in code.splitlines()) if line]


def commands(page: str) -> list[list[str]]:
    """Every command of the shell blocks, split into words."""
    return [shlex.split(line) for code in blocks(page, "sh") for line in lines(code)]


def calls_of_sqlqueue(page: str) -> list[list[str]]:
    """Every call of the program in any block but Python's, without the program itself."""
    calls = commands(page)
    calls += [shlex.split(line.removeprefix("ExecStart=")) for code in blocks(page, "ini") for line in lines(code) if "ExecStart" in line]
    calls += [
        json.loads(line.removeprefix("CMD ")) for code in blocks(page, "dockerfile") for line in lines(code) if line.startswith("CMD")
    ]
    calls += [shlex.split(line.split("&&")[1]) for code in blocks(page, "crontab") for line in lines(code)]
    return [call[1:] for call in calls if Path(call[0]).name == "sqlqueue"]


def run(*arguments: str) -> Result:
    result = CliRunner().invoke(main, list(arguments), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result


def execute(code: str, page: str, names: dict[str, Any] | None = None) -> dict[str, Any]:
    names = {"__name__": "page"} if names is None else names
    exec(compile(code, page, "exec", dont_inherit=True), names)
    return names


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The current directory, with the shop of the README. What is imported from it is forgotten afterwards."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [str(tmp_path), *sys.path])
    code = blocks("docs/tutorial.md", "python")[0]
    assert code.startswith("# shop.py\n")
    (tmp_path / "shop.py").write_text(code)
    yield tmp_path
    sys.modules.pop("jobs", None)
    if (shop := sys.modules.pop("shop", None)) is not None:
        shop.queue.close()
        shop.engine.dispose()


@pytest.fixture
def shop(directory: Path) -> Any:
    """The shop as a module, with its tables."""
    import shop  # type: ignore[import-not-found]

    shop.Base.metadata.create_all(shop.engine)
    shop.queue.metadata.create_all(shop.engine)
    return shop


def test_every_call_of_the_program_is_understood() -> None:
    calls = [call for page in PAGES for call in calls_of_sqlqueue(page)]
    assert len(calls) > 20
    for call in calls:
        parse(call)


def test_an_option_that_does_not_exist_would_be_noticed() -> None:
    with pytest.raises(click.UsageError):
        parse(["work", "--nothing"])
    with pytest.raises(click.UsageError):
        parse(["failed", "nothing"])


def test_the_two_commands_of_the_readme_install_show_and_test() -> None:
    demo, tests = lines(blocks("README.md", "sh")[0])
    assert demo == "python3 -m venv .venv && .venv/bin/pip install -q . nox uv && .venv/bin/sqlqueue demo"
    assert tests == ".venv/bin/nox"
    assert f"{demo} || exit\n  {tests} " in (ROOT / ".ci/readme").read_text()
    assert "\nstep readme .ci/readme " in (ROOT / ".ci/run").read_text()


@pytest.mark.any_database
def test_the_example_for_contributors_passes(queue) -> None:
    [code] = blocks("CONTRIBUTING.md", "python")
    execute(code, "CONTRIBUTING.md")["test_a_job_runs_after_its_commit"](queue)


def test_the_install_page_lists_every_extra_and_pages_install_no_other() -> None:
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    table = (ROOT / "docs/install.md").read_text().split("\n## Extras\n")[1].split("\n## ")[0]
    assert set(re.findall(r"`(\w+)`", table)) == set(extras)
    lists = [found for page in PAGES for found in re.findall(r"pip install \S+\[([\w,]+)\]", (ROOT / page).read_text())]
    assert {"postgresql", "web"} <= set(",".join(lists).split(",")) <= set(extras)


def test_every_public_name_has_its_place_in_the_reference() -> None:
    reference = "".join(page.read_text() for page in (ROOT / "docs/reference").glob("*.md"))
    described = set(re.findall(r"^::: (sqlqueue[\w.]*)$", reference, re.MULTILINE))
    modules = {name for _, name, _ in pkgutil.iter_modules(sqlqueue.__path__) if not name.startswith("_")}
    for module in modules - {"cli", "demo"}:
        names = importlib.import_module(f"sqlqueue.{module}").__all__
        assert f"sqlqueue.{module}" in described or {f"sqlqueue.{module}.{name}" for name in names} <= described
    errors = set(importlib.import_module("sqlqueue.errors").__all__)
    assert {f"sqlqueue.{name}" for name in sqlqueue.__all__ if name != "__version__" and name not in errors} <= described


def test_the_command_reference_is_current() -> None:
    assert command_line.PAGE.read_text() == command_line.render(), f"run: {command_line.REGENERATE}"


def test_every_link_leads_somewhere() -> None:
    for page in [*PAGES, "CHANGELOG.md", "examples/README.md", "SECURITY.md"]:
        folder = (ROOT / page).parent
        for target, anchor in re.findall(r"\]\((?!http)([^)#]*)#?([^)]*)\)", (ROOT / page).read_text()):
            path = folder / target if target else ROOT / page
            assert path.exists(), f"{page}: {target}"
            titles = re.findall(r"^#+ (.*)$", path.read_text(), re.MULTILINE) if anchor else []
            assert not anchor or anchor in [re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles], (
                f"{page}: #{anchor}"
            )


def test_the_shop_is_the_demo_to_the_letter() -> None:
    shop = blocks("docs/tutorial.md", "python")[0]
    for piece in (demo.Base, demo.Order, demo.send_receipt.function, demo.place_order):
        assert inspect.getsource(piece) in shop


@pytest.mark.parametrize("page", ["README.md", "docs/index.md"])
def test_the_first_lines_of_code_push_with_the_commit(shop: Any, page: str) -> None:
    code = blocks(page, "python")[0]
    for before_the_commit, jobs in ((code.replace("session.commit()", "session.rollback()"), 0), (code, 1)):
        with shop.Session(shop.engine) as session:
            execute(before_the_commit, page, {"session": session, "user": shop.Order(email="a@b"), "send_welcome": shop.send_receipt})
            assert (session.query(shop.Order).count(), shop.queue.size("default")) == (jobs, jobs)


def test_the_tutorial_works_as_it_is_typed(directory: Path) -> None:
    printed = ""
    for language, code in re.findall(r"^```(\w+)\n(.*?)^```$", (ROOT / "docs/tutorial.md").read_text(), re.MULTILINE | re.DOTALL):
        if language == "python":
            (directory / code.split("\n")[0].removeprefix("# ")).write_text(code)
        elif language == "text":
            expect(code, printed)
        else:
            printed = "".join(type_line(line, directory) for line in lines(code))
    shop = sys.modules["shop"]
    with shop.Session(shop.engine) as session:
        receipts = dict(session.query(shop.Order.email, shop.Order.receipts).filter(shop.Order.id <= 2).all())
    assert receipts == {"ann@example.com": 1, "carol@example.com": 1}


def type_line(line: str, directory: Path) -> str:
    """What a line of the tutorial prints."""
    match shlex.split(line):
        case ["sqlqueue", *arguments]:
            return run(*arguments).output
        case ["python", file]:
            execute(Path(file).read_text(), file)
        case ["pytest"]:
            assert "3 passed" in run_pytest(directory)
        case other:
            assert other[0] in ("python3", ".", "pip", "mkdir", "cd"), f"nothing checks {line}"
    return ""


def expect(lines: str, printed: str) -> None:
    """These lines were printed, in this order."""
    for line in lines.splitlines():
        found = re.search(rf"^{'.*'.join(map(re.escape, line.split('…')))}$", printed, re.MULTILINE)
        assert found, f"{line!r} is not in\n{printed}"
        printed = printed[found.end() :]


def is_file(code: str) -> bool:
    """It goes into a file whose name stands in its first line."""
    return re.match(r"# [\w/]+\.py\n", code) is not None


def run_page(page: str, shop: Any, directory: Path) -> None:
    """Run the code of a page and its jobs, with the shop of the tutorial and one order in it."""
    with shop.queue.begin() as session:
        shop.place_order(session, "ann@example.com")
    shop.queue.drain().assert_all_done()
    names: dict[str, Any] = {"__name__": "page"}
    with shop.Session(shop.engine) as session:
        names |= {"session": session, "user": shop.Order(email="bob@example.com"), "send_welcome": shop.send_receipt}
        for code in blocks(page, "python"):
            if is_file(code):
                (directory / code.split("\n")[0].removeprefix("# ")).write_text(code)
                sys.modules.pop("jobs", None)  # each block with this name takes the place of the one before it
            elif not uses_an_adapter(code):
                execute(code, page, names)
                session.rollback()  # a page that uses it does not commit
                assert {run.status for run in shop.queue.drain()} <= {"done"}


@pytest.mark.integration
@pytest.mark.parametrize("page", [page for page in PAGES if not all(map(is_file, blocks(page, "python")))])
def test_the_code_of_a_page_runs_and_prints_what_stands_there(
    shop: Any, directory: Path, capsys: pytest.CaptureFixture[str], page: str
) -> None:
    run_page(page, shop, directory)
    expect("".join(blocks(page, "text")), capsys.readouterr().out)


def test_the_page_about_encryption_encrypts(shop, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", str(shop.engine.url))
    monkeypatch.setenv("QUEUE_KEYS", f"{key(1)},{key(2)}")
    exec(blocks("docs/guides/encryption.md", "python")[0], names := {"__name__": "calendars"})
    with names["queue"] as queue:
        with queue.begin() as session:
            names["sync_calendar"].push(session, 7, "s3cret")
            assert "s3cret" not in dump(session.connection(), queue)
        assert [run.status for run in queue.drain()] == ["done"]


@pytest.mark.databases("postgresql")
def test_one_worker_serves_a_schema_for_each_tenant(fresh_database: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DATABASE_URL", fresh_database.url)
    page = execute(blocks("docs/guides/tenants.md", "python")[-1], "docs/guides/tenants.md")
    tenants = [f"tenant{number}" for number in range(20)]
    with page["queue"] as queue:
        with page["engine"].begin() as connection:
            connection.exec_driver_sql("; ".join(f"CREATE SCHEMA {name}" for name in ("jobs", *tenants)))
            queue.metadata.create_all(connection)
            for name in tenants:
                page["invoices"].create(connection.execution_options(schema_translate_map={None: name}))
        for number, name in enumerate(tenants):
            page["add_invoice"](name, number)
        assert sqlqueue.Worker(queue, stop_when_empty=True).run() == 0
    for number, name in enumerate(tenants):
        assert fresh_database.committed(f"SELECT id, is_sent FROM {name}.invoices") == [(number, True)]


def test_a_payment_ends_as_the_page_about_failures_says(shop: Any) -> None:
    names = execute(blocks("docs/guides/retries.md", "python")[0], "docs/guides/retries.md")
    with shop.queue.begin() as session:
        for order in (1, 0, -1):
            names["collect_payment"].push(session, order)
    assert [run.status for run in shop.queue.drain()] == ["done", "failed", "discarded"]
    names["bank"]["is open"] = False
    with shop.queue.begin() as session:
        names["collect_payment"].push(session, 1)
    assert shop.queue.drain().counts == {"released": 1}


def test_transactional_handlers_write_as_their_page_says(shop: Any, directory: Path) -> None:
    run_page("docs/guides/transactional.md", shop, directory)
    with shop.Session(shop.engine) as session:
        assert session.get(shop.Order, 1).receipts == 1, "set to 0, then counted"


def test_an_async_handler_writes_as_its_page_says(shop):
    with shop.Session(shop.engine) as session, session.begin():
        session.add(shop.Order(email="ann@example.com"))
    execute(blocks("docs/guides/asyncio.md", "python")[0], "docs/guides/asyncio.md")
    with shop.Session(shop.engine) as session:
        assert session.get(shop.Order, 1).receipts == 1


def test_the_code_about_events_runs(shop: Any, capsys: pytest.CaptureFixture[str]) -> None:
    names: dict[str, Any] = {"__name__": "events_page"}
    for code in blocks("docs/guides/events.md", "python"):
        execute(code, "docs/guides/events.md", names)
    names["tenant"].set("north")
    with shop.Session(shop.engine) as session, session.begin():
        shop.place_order(session, "nowhere")
        assert shop.queue.publish(session, names["OrderPaid"](1, "ann@example.com")) == 2
    names["tenant"].set("")
    shop.queue.drain()
    printed = capsys.readouterr().out
    assert "send_receipt: 1 retrying" in printed
    assert "ledger.book 1 in north" in printed
    assert "committed: crm.thank" in printed


def test_the_page_about_events_names_them_all() -> None:
    page = (ROOT / "docs/guides/events.md").read_text()
    for name in events.__all__:
        assert f"`{name}`" in page, name


@pytest.mark.integration
def test_the_tests_of_the_page_about_testing_pass(directory: Path) -> None:
    conftest, tests = filter(is_file, blocks("docs/guides/testing.md", "python"))
    (directory / "conftest.py").write_text(conftest)
    (directory / "test_shop.py").write_text(tests)
    printed = run_pytest(directory)
    assert f"{tests.count('def test_')} passed" in printed, printed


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


def test_the_settings_are_read(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    [settings] = blocks("docs/operations/workers.md", "toml")
    (directory / "pyproject.toml").write_text(settings)
    monkeypatch.setenv("DATABASE_URL", f"sqlite:///{directory}/elsewhere.db")
    run("migrate")
    assert (directory / "elsewhere.db").exists()
    assert run("status").output == "no jobs\n0 failed\nno workers\n"


def test_the_unit_of_systemd_is_well_formed() -> None:
    [unit] = blocks("docs/operations/workers.md", "ini")
    parser = configparser.ConfigParser(strict=True, interpolation=None)
    parser.read_string(unit)
    assert parser.sections() == ["Unit", "Service", "Install"]
    assert parser["Service"]["KillMode"] == "mixed"


def test_the_container_gives_the_signals_to_the_worker() -> None:
    [image] = blocks("docs/operations/workers.md", "dockerfile")
    assert {line.split()[0] for line in lines(image)} <= {"FROM", "WORKDIR", "COPY", "RUN", "ENV", "ENTRYPOINT", "CMD"}
    assert 'ENTRYPOINT ["tini", "--"]' in lines(image)
    assert any(line.startswith("RUN apt-get") and "tini" in line.split() for line in lines(image))
    [started] = [line.removeprefix("CMD ") for line in lines(image) if line.startswith("CMD ")]
    assert json.loads(started)[:2] == ["sqlqueue", "work"]


def test_cron_starts_a_worker_that_is_gone_before_the_next() -> None:
    [cron] = blocks("docs/operations/workers.md", "crontab")
    for line in lines(cron):
        assert len(line.split(None, 5)) == 6
        assert int(re.findall(r"--max-time=(\d+)", line)[0]) < 60
