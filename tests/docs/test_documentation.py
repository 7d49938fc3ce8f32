"""
The code and the commands of the README and of the pages in docs/ run here, or are read by the program that they are for.

`…` in a block of output stands for any text. The recipes have tests of their own, in test_recipes.py.
"""

from __future__ import annotations

import inspect
import re
import shlex
import sys
import tomllib
from pathlib import Path
from typing import Any

import click
import pytest

from sqlqueue import demo
from tests.docs.api import anchor as anchor_of
from tests.docs.pages import PAGES, calls_of_sqlqueue, execute, expect, is_file, lines, run, run_page
from tests.support.manual import blocks, parse
from tests.support.nested_pytest import run_pytest
from tests.support.paths import ROOT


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


def test_the_commands_for_windows_are_those_that_run_under_wine():
    demo, tests = lines(blocks("README.md", "bat")[0])
    assert f"run '{demo}'\nrun '{tests}'\n" in (ROOT / ".ci/windows").read_text()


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


def test_every_link_leads_somewhere() -> None:
    for page in [*PAGES, "CHANGELOG.md", "examples/README.md", "SECURITY.md", "schemas/README.md", "benchmarks/README.md"]:
        folder = (ROOT / page).parent
        for target, anchor in re.findall(r"\]\((?!http)([^)#]*)#?([^)]*)\)", (ROOT / page).read_text()):
            path = folder / target if target else ROOT / page
            assert path.exists(), f"{page}: {target}"
            titles = re.findall(r"^#+ (.*)$", path.read_text(), re.MULTILINE) if anchor else []
            assert not anchor or anchor in map(anchor_of, titles), f"{page}: #{anchor}"


@pytest.mark.parametrize("page", [page for page in PAGES if page.startswith("docs/guides/")])
def test_each_section_of_a_guide_begins_with_code_and_is_in_the_index(page):
    index = (ROOT / "docs/index.md").read_text()
    for title, first_line in re.findall(r"^## (.*)\n\n(.*)", (ROOT / page).read_text(), re.MULTILINE):
        assert first_line in ("```python", "```sh", "```sql", "```js"), title
        assert f"({page.removeprefix('docs/')}#{anchor_of(title)})" in index


def test_the_shop_is_the_demo_to_the_letter() -> None:
    shop = blocks("docs/tutorial.md", "python")[0]
    for piece in (demo.Base, demo.Order, demo.send_receipt.function, demo.place_order):
        assert inspect.getsource(piece) in shop


@pytest.mark.parametrize(("ending", "orders"), [("commit", 1), ("rollback", 0)])
def test_the_first_job_of_the_readme_commits_with_its_order(shop, capsys, ending, orders):
    code = blocks("README.md", "python")[0].replace("session.commit", f"session.{ending}")
    page = execute(code, "README.md", {"__name__": "page", "engine": shop.engine})
    with page["queue"] as queue, shop.Session(shop.engine) as session:
        page["place_order"](session, shop.Order(email="ann@example.com"))
        queue.drain()
        assert session.query(shop.Order).count() == orders
    assert capsys.readouterr().out == "receipt for order 1\n" * orders


def test_the_steps_of_the_readme_wait_for_their_signal(shop, capsys):
    names = {"__name__": "page", "queue": shop.queue, "reserve_stock": print, "ship": print}
    page = execute(blocks("README.md", "python")[1], "README.md", names)
    page["fulfil"].enqueue_now(7)
    shop.queue.drain()
    assert capsys.readouterr().out == "7\n"
    with shop.Session(shop.engine) as session:
        page["payment_webhook"](session, 7, "card")
    shop.queue.drain().assert_all_done()
    assert capsys.readouterr().out == "7 card\n"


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


@pytest.mark.integration
@pytest.mark.parametrize("page", [page for page in PAGES if page != "README.md" and not all(map(is_file, blocks(page, "python")))])
def test_the_code_of_a_page_runs_and_prints_what_stands_there(
    shop: Any, directory: Path, capsys: pytest.CaptureFixture[str], page: str
) -> None:
    run_page(page, shop, directory)
    expect("".join(blocks(page, "text")), capsys.readouterr().out)
