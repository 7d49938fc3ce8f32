"""
Each promise of docs/background/guarantees.md has a test, and the tests cite no other codes.
"""

from __future__ import annotations

import re

import pytest

from tests.docs.citations import LOOK_ALIKES, find_citations
from tests.support.guarantees import CODE, PAGE, Kind, leading_codes, read_promises
from tests.support.paths import ROOT

SAMPLE = """
- **P1** (hard): A job commits
  with your data.
- **R1** (best effort): No permit goes unused.
- **Two signals can deadlock**, which is no promise.
"""
TESTED = 'def test_permits():\n    """R1: no permit goes unused."""\n'


def find_problems(promises, folder):
    problems, untested = set(), set(promises)
    for place, codes, role in find_citations(folder):
        problems |= {f"{place} cites the unknown code {code}" for code in codes if code not in promises}
        if role != "mention":
            untested -= set(codes)
        if role == "assertion" and len({promises[code] for code in codes if code in promises}) > 1:
            problems.add(f"{place} cites both a hard and a best-effort promise")
    return sorted(problems | {f"{code} has no test" for code in untested})


@pytest.fixture
def problems_with(tmp_path):
    """Checks the sample page against one file, beside a test of its second promise."""

    def check(name, text):
        (tmp_path / "test_permits.py").write_text(TESTED)
        (path := tmp_path / name).parent.mkdir(exist_ok=True)
        path.write_text(text)
        return find_problems(read_promises(SAMPLE), tmp_path)

    return check


@pytest.mark.integration
def test_each_promise_has_a_test_and_each_citation_a_promise():
    assert find_problems(read_promises(), ROOT / "tests") == []


def test_the_page_has_both_kinds_and_refers_only_to_its_own_codes():
    promises = read_promises()
    assert set(promises.values()) == set(Kind)
    assert set(re.findall(rf"\b{CODE}", PAGE.read_text(encoding="utf-8"))) == set(promises)
    assert LOOK_ALIKES.isdisjoint(promises)


def test_the_parser_gives_each_code_its_kind():
    assert read_promises(SAMPLE) == {"P1": Kind.HARD, "R1": Kind.BEST_EFFORT}


@pytest.mark.parametrize(
    "line", ["- **P1** (hard): Twice.", "- **P2** (soft): Text.", "- **P2**: Text.", "- P2 (hard): Text.", "- **p2** (hard): Text."]
)
def test_the_parser_refuses_a_malformed_promise(line):
    with pytest.raises(ValueError, match=r"two promises|not a valid Kind|must begin"):
        read_promises(SAMPLE + line)


@pytest.mark.parametrize(
    ("text", "codes"),
    [("I3 O1 job 7 starts beside W1", ["I3", "O1"]), ("\nP1, P2 and C10: a push", ["P1", "P2", "C10"]), ("B001 is a row", [])],
)
def test_a_message_cites_the_codes_that_begin_it(text, codes):
    assert leading_codes(text) == codes


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("test_a.py", 'def test_a():\n    """P1: it commits."""'),
        ("test_a.py", 'async def test_a():\n    """It commits (R1, P1)."""'),
        ("test_a.py", 'class TestA:\n    def test_a(self):\n        """P1: it commits."""'),
        ("test_a.py", '"""\nR1 and P1 on SQLite.\n"""\ndef test_a(): ...'),
        ("checks.py", 'assert job, f"P1 {job} is lost"'),
        ("checks.py", 'raise AssertionError("P1 it is lost")'),
        ("checks.py", 'pytest.fail("P1 it is lost")'),
    ],
)
def test_a_docstring_of_a_test_or_an_assertion_message_counts_as_a_test(problems_with, name, text):
    assert problems_with(name, text) == []


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("test_a.py", "def test_a(): ..."),
        ("README.md", "P1 is tested (P1)."),
        ("test_a.py", "def test_a(): ...  # P1"),
        ("test_a.py", "def test_a(): ...  # noqa: P1"),
        ("test_a.py", 'def test_a():\n    assert shelf == "P1"'),
        ("test_a.py", 'def test_a():\n    """Unlike in P1, nothing commits."""'),
        ("test_a.py", 'def helper():\n    """P1: it commits."""\ndef test_a(): ...'),
        ("test_a.py", '"""P1: a module without tests."""'),
        ("helpers.py", '"""P1: not collected."""\ndef test_a():\n    """P1: not collected."""'),
        ("simulation/test_a.py", 'def test_a():\n    pytest.raises(AssertionError, match="^P1 ")'),
    ],
)
def test_a_promise_without_a_test_is_noticed(problems_with, name, text):
    assert problems_with(name, text) == ["P1 has no test"]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("README.md", "| P1, Z9 | a check |"),
        ("test_a.py", 'def test_a():\n    """Z9: it commits."""'),
        ("helpers.py", '"""This prepares the checks of Z9."""'),
        ("helpers.py", "# --- Z9: sessions"),
        ("helpers.py", "import os  # noqa: F401  # for Z9"),
        ("checks.py", 'assert job, f"P1 Z9 {job} is lost"'),
        ("simulation/checks.py", 'compare("Z9 a job", job)'),
        ("simulation/test_a.py", 'FAULTS = {"no grace": "(P1|Z9)"}'),
        ("chaos/checker.py", 'Violation("left", f"Z9 {job} is left")'),
    ],
)
def test_an_unknown_code_is_noticed(problems_with, name, text):
    [problem] = [problem for problem in problems_with(name, text) if problem != "P1 has no test"]
    assert re.fullmatch(rf"{name}(:\d)? cites the unknown code Z9", problem)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("README.md", "| B001 | Files on S3, the shelf `A7`, an <H2>, V1.2 and https://example.com/?line=L20 |\n```\nZ9\n```"),
        ("test_a.py", "import os  # noqa: E4, F401\n# ruff: noqa: E7"),
        ("test_a.py", 'def test_a():\n    """S3 is down."""\n    assert shelf == "A7", "S3 has lost `A7`"'),
        ("simulation/test_a.py", 'shelf = {"label": "<b>A7"}'),
    ],
)
def test_a_look_alike_is_no_citation(problems_with, name, text):
    assert problems_with(name, text) == ["P1 has no test"]


def test_an_assertion_that_cites_both_kinds_is_noticed(problems_with):
    assert problems_with("checks.py", 'assert job, "P1 R1 it is late"') == ["checks.py:1 cites both a hard and a best-effort promise"]
