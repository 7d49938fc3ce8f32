"""
The mark of a job that keeps its unique key is unknown to the last release, which neither shows it nor leaves a wrong one.
"""

import pytest

from tests.support.releases import TODAY

pytestmark = [pytest.mark.compatibility, pytest.mark.any_database]


@pytest.mark.parametrize("releases", ["today today old", "old old today", "today old today"])
def test_unique_jobs_pass_between_releases(fresh_database, last_release, releases):
    pusher, replacer, worker = (TODAY if name == "today" else last_release for name in releases.split())
    url = fresh_database.url
    TODAY.sqlqueue("migrate", url=url)
    pusher.call("marks", "push_plain", url)
    replacer.call("marks", "push", url, "replace")
    assert worker.call("marks", "run", url) == [[{}, False], [{"a": "b"}, False], [{}, True]]
