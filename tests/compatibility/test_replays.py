"""
The records of steps, the names of our exceptions and the keys of models mean the same to every release.
"""

import pytest

from tests.compatibility.dumps import load
from tests.support.releases import TODAY, releases_since

pytestmark = [pytest.mark.compatibility, pytest.mark.databases("sqlite")]

VALUES = "[None, 7, {'checksum': Decimal('1')}, ('no',), True, True, 1, 2]"
QUIET = {"seen": [], "warnings": []}


@pytest.fixture(params=releases_since("0.6"))
def release(request):
    return request.param


@pytest.fixture
def filled(fresh_database, release):
    return load(release, "replays", fresh_database)


@pytest.fixture
def today(fresh_database, filled):
    TODAY.sqlqueue("migrate", url=fresh_database.url)
    return lambda function, *arguments: TODAY.call("replays", function, fresh_database.url, *arguments)


@pytest.fixture
def call(fresh_database, last_release):
    last_release.sqlqueue("migrate", url=fresh_database.url)
    releases = {"last": last_release, "today": TODAY}
    return lambda who, function, *arguments: releases[who].call("replays", function, fresh_database.url, *arguments)


def test_stored_steps_are_shown_and_replayed_without_a_warning(filled, today):
    assert today("show_steps") == filled["steps"]
    assert ["all", "waiting", "None", None] in filled["steps"]
    assert ["log in", "done", "'(sensitive)'", None] in filled["steps"]
    assert today("finish") == {"seen": [VALUES] * 2, "warnings": []}


def test_stored_steps_are_compared_by_their_arguments(today):
    assert "passes other arguments to the step 'stage 1'" in str(today("join", {"amount": 8})["warnings"])


def test_failed_jobs_name_each_class_as_they_did(filled, today):
    old, new = filled["classes"], today("fail_with_each_class")
    assert "sqlqueue._jobs.backoff.InvalidDelay" in old
    still_defined = {name.rpartition(".")[2] for name in new}
    assert {name for name in old if name.rpartition(".")[2] in still_defined} <= set(new)


def test_the_unique_keys_of_stored_models_are_found_and_their_jobs_run(filled, today):
    assert today("push_models") == filled["models"]
    nobody = [None, None, "1.50"]
    assert [change[:3] for change in today("run_models")] == [["anna@example.com", None, "1.50"], *[nobody] * 4, [None, None, "2.50"]]


@pytest.mark.parametrize("order", ["last today last", "last last today", "today last today", "today today last"])
def test_today_and_the_last_release_replay_and_show_each_others_records_without_a_warning(call, order):
    begins, joins, ends = order.split()
    assert call(begins, "begin") == QUIET
    assert call("last", "show_steps") == call("today", "show_steps")
    assert call(joins, "join") == QUIET
    assert call(ends, "end") == {"seen": [VALUES], "warnings": []}


def test_the_last_release_compares_arguments_and_keeps_the_checksum_of_a_join_that_it_ends(call):
    call("today", "begin")
    assert "passes other arguments to the step 'stage 1'" in str(call("last", "join", {"amount": 8})["warnings"])
    assert "passes it other jobs" in str(call("today", "end", {"customers": [2, 3]})["warnings"])


def test_the_last_release_finds_the_keys_of_models_and_reads_their_unset_fields(call):
    assert call("today", "push_models") == call("last", "push_models")
    call("today", "push_bob")
    assert call("last", "run_models")[-1] == [None, "Bob", "1.50", ["name"]]
