"""
The last release runs a rerun of a job that it has kept, and leaves its origin.
"""

import pytest

from tests.support.releases import TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.any_database]


def test_the_last_release_runs_a_rerun(fresh_database, last_release):
    url = fresh_database.url
    last_release.sqlqueue("migrate", url=url)
    last_release.call("reruns", "push", url)
    first = last_release.call("reruns", "run", url)
    TODAY.sqlqueue("jobs", "rerun", "--name", "look", url=url)
    assert last_release.call("reruns", "run", url) == first == [[1, "7", "north"], [2, "7", "north"]]
    (_, origin), (id, none) = TODAY.call("reruns", "origins", url)
    assert (origin, none) == (id, None)
