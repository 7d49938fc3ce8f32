"""
Results, cursors, stored schedules, typed and encrypted values, and fair keys keep their values.
"""

import pytest

from tests.compatibility.dumps import Dump, load
from tests.support.releases import TODAY, releases_since

pytestmark = pytest.mark.compatibility

LABELS_SINCE = {
    "0.3": [
        "resumed at {'page': 2}",
        *("plain {'z': [1.0, 'é'], 'a': None}", "plain {'$sqlqueue': 1}", "plain []"),
        *("sent unique", "sent ['item']", "tenant first", "sent link", "sent cancelled", "sent schedule"),
    ],
    "0.4": [
        "resumed at (Decimal('1'), UUID('7'))",
        *("untyped True", "sent keyword", "sent name"),
        *(f"tenant {who}" for who in ("apology", "link 1", "link 2", "member", "callback", "queued")),
    ],
    "0.5": ["logged in", "sent session"],
}


def assert_finishes(release, url, filled, author):
    assert release.call("values", "finish", url, filled["ids"]) == {
        "result": "Decimal('2.50')",
        "errors": [1],
        "fair key": None if author == "0.3" else "acme",
        "plain": filled["plain"],
        "duplicates": [],
        "labels": sorted(
            label for first, labels in LABELS_SINCE.items() if author in [*releases_since(first), "today"] for label in labels
        ),
        "failed": [] if author == "0.3" else ["doomed"],
        "left": 0,
    }


@pytest.mark.sampled
@pytest.mark.parametrize("release", releases_since("0.3"))
def test_today_finishes_what_a_release_has_stored(fresh_database, release):
    stored = Dump(release, "values", fresh_database.name).path.read_text("utf-8")
    is_encrypted = "secret" not in stored.replace('"secret session"', "")  # the results of steps are not encrypted
    assert is_encrypted == (release != "0.3")
    filled = load(release, "values", fresh_database)
    TODAY.sqlqueue("migrate", url=fresh_database.url)
    assert_finishes(TODAY, fresh_database.url, filled, release)


@pytest.mark.any_database
def test_the_last_release_finishes_what_today_has_stored(fresh_database, last_release):
    url = fresh_database.url
    TODAY.sqlqueue("migrate", url=url)
    assert_finishes(last_release, url, TODAY.call("values", "fill", url), "today")
