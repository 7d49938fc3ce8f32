"""
Values that an option's type accepts, but that cannot be used, are refused in one line.
"""

from __future__ import annotations

import pytest

from sqlqueue import Key, OptionError
from tests.support.cli import refused
from tests.support.workers import push

pytestmark = pytest.mark.databases("sqlite")


@pytest.mark.parametrize("rate", ["1e-320", "1e-12"])
def test_a_rate_too_low_to_wait_for_retries_nothing(queue, database, rate):
    queue.job(name="job")(lambda: None)
    for id in push(queue, "job", 2):
        queue.cancel(id)
    assert refused(2, "failed", "retry", "--all", "--rate", rate, "--url", database.url) == "rate must allow at least one job a year"
    assert queue.failed.count() == 2


def test_a_key_that_is_not_utf8(queue, database):
    assert refused(2, "jobs", "list", "--name", "x", "--key", "\udcff", "--url", database.url) == "key must be valid UTF-8"
    with pytest.raises(OptionError, match="key must be valid UTF-8"):
        queue.find(key=Key("\udcff"))


def test_an_empty_error_text_deletes_nothing(queue, database):
    queue.job(name="job")(lambda: None)
    queue.cancel(*push(queue, "job"))
    assert refused(2, "failed", "forget", "--error", "", "--url", database.url).startswith("error is empty")
    assert queue.failed.count() == 1
