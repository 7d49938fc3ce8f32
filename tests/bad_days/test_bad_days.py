"""
Each pattern of the manual keeps its page's promise on each kind of bad day. See README.md.
"""

import re

import pytest

from tests.bad_days.checks import check
from tests.bad_days.days import DAYS, SHORT_LEASE
from tests.bad_days.shop import Shop
from tests.bad_days.table import BY_JOB, PATTERNS
from tests.support.paths import ROOT
from tests.support.releases import TODAY

WITH_SESSIONS = [pattern.job for pattern in PATTERNS if pattern.has_session]
WRONG_IN_0_7 = [
    ("scoped", "error"),
    ("scoped_chunks", "error"),
    ("isolated", "error"),
    ("lost_in_a_step", "outage"),
    ("lost_in_a_pool", "outage"),
    ("lost_before_a_checkpoint", "outage"),
    ("at_most_once_until_lost", "outage"),
    ("saga", "restart"),
    ("saga_async", "restart"),
    ("transactional_core", "restart"),
    ("at_most_once_with_a_session", "restart"),
    ("at_most_once", "deploy"),
    ("caught_error", "error"),
    ("steps_at_once", "error"),
]
WRONG_IN_1_0 = [
    ("own_scoped_session", "error", "another run has committed"),
    ("own_scoped_session_async", "error", "another run has committed"),
    ("stopping", "deploy", "done without all its work"),
    ("stopping_in_a_step", "deploy", "done without all its work"),
    ("at_most_once_until_stopping", "deploy", "done without all its work"),
]
WRONG_BEFORE = [*WRONG_IN_0_7, *(cell[:2] for cell in WRONG_IN_1_0)]


@pytest.fixture
def survive(fresh_database, tmp_path):
    def run(job, day, release=TODAY, **options):
        lease = SHORT_LEASE if day == "outage" else 60
        with Shop(BY_JOB[job], fresh_database, tmp_path, release, lease=lease, **options) as shop:
            check(shop, day, DAYS[day](shop))

    return run


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("day", DAYS)
@pytest.mark.parametrize("job", BY_JOB)
def test_a_pattern_survives_a_bad_day(survive, job, day):
    survive(job, day)


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.databases("mysql", "mariadb")
@pytest.mark.parametrize("day", DAYS)
@pytest.mark.parametrize("job", WITH_SESSIONS)
def test_a_session_survives_it_on_the_other_servers(survive, job, day):
    survive(job, day)


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("day", ["error", "deploy", "death"])
@pytest.mark.parametrize("job", WITH_SESSIONS)
def test_a_session_survives_it_on_sqlite(survive, job, day):
    """It has no server to restart, and a job cannot be cancelled while it holds the write lock."""
    survive(job, day)


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(("job", "day"), WRONG_BEFORE)
def test_the_cells_that_were_wrong_in_a_release_are_right(survive, job, day):
    survive(job, day)


@pytest.mark.release_only
@pytest.mark.compatibility
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(("job", "day", "violation"), WRONG_IN_1_0)
def test_the_ledger_notices_them_in_1_0(survive, built, job, day, violation):
    with pytest.raises(AssertionError, match=violation):
        survive(job, day, built("1.0"), patience=20)


def test_each_row_names_a_section_of_the_manual():
    for pattern in PATTERNS:
        page, _, anchor = pattern.section.partition("#")
        headings = re.findall(r"^#+ (.+)$", (ROOT / "docs" / page).read_text(), re.MULTILINE)
        assert not anchor or anchor in [re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings], pattern.section
