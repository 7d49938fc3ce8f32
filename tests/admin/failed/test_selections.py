"""
How the commands select failed jobs, and what they call their errors.
"""

from __future__ import annotations

import json

import pytest
import sqlalchemy as sa

from sqlqueue import Fail, OptionError, Retry
from tests.support.cli import done, refused, run
from tests.support.internals import tables_of
from tests.support.large_tables import fill
from tests.support.workers import work_off


@pytest.fixture
def url(database):
    return ("--url", database.url)


@pytest.mark.any_database
@pytest.mark.parametrize("text", ["", " "])
@pytest.mark.parametrize("command", ["retry", "forget"])
def test_an_empty_filter_is_refused(queue, engine, url, command, text):
    fill(engine, queue, "failed", 2)
    for option in ("--error", "--name", "--queue", "--since", "--before"):
        refused(2, "failed", command, option, text, *url)
        refused(2, "failed", command, option, text, "--dry-run", *url)
    assert run("failed", command, "--id", text, *url).exit_code == 2
    with pytest.raises(OptionError, match="error is empty"):
        getattr(queue.failed, command)(error=text)
    assert queue.failed.count() == 2


@pytest.mark.any_database
@pytest.mark.parametrize("spelling", ["{0},{1},{2}", "{0}, #{1},{2},", "{0}\n{1}\n{2}", "{2} {1} {0} {0}"])
def test_ids_may_be_a_list(queue, engine, url, spelling):
    ids = spelling.format(*fill(engine, queue, "failed", 4))
    assert done("failed", "retry", "--id", ids, "--dry-run", *url) == "3 jobs would be put back\n"
    assert done("failed", "retry", "--id", ids, *url) == "3 jobs put back\n"
    assert done("jobs", "cancel", ids, *url) == "3 jobs cancelled\n"
    assert done("failed", "forget", ids, *url) == "3 jobs deleted\n"
    assert queue.failed.count() == 1


@pytest.mark.parametrize(("command", "past"), [("retry", "put back"), ("forget", "deleted")])
def test_many_ids_are_changed_in_groups_and_the_missing_ones_are_named(queue, engine, url, command, past):
    ids = list(fill(engine, queue, "failed", 1100))
    queue.failed.forget(id=ids[3])
    commits = []

    def count(connection):
        commits.append(connection)

    sa.event.listen(sa.Engine, "commit", count)
    try:
        result = run("failed", command, "--id", ",".join(map(str, [10**12, *reversed(ids)])), *url)
    finally:
        sa.event.remove(sa.Engine, "commit", count)
    assert (result.exit_code, result.stdout) == (1, f"1,099 jobs {past}\n")
    assert result.stderr.splitlines() == [
        f"500 of 1101 ids: 499 jobs {past} so far",
        f"1000 of 1101 ids: 999 jobs {past} so far",
        f"Error: there is no failed job {ids[3]}, {10**12}",
    ]
    assert len(commits) < 13  # four for each group at most
    assert queue.failed.count() == 0


@pytest.mark.any_database
def test_a_job_that_somebody_else_takes_meanwhile_is_reported(queue, engine, url, monkeypatch):
    from sqlqueue.cli import failed

    first, second = fill(engine, queue, "failed", 2)
    find = failed.failed_among

    def find_one_more(*arguments, **options):
        return [first, *find(*arguments, **options)]

    queue.failed.forget(id=first)
    monkeypatch.setattr(failed, "failed_among", find_one_more)
    assert refused(1, "failed", "retry", f"{first},{second}", *url) == "somebody else has locked, retried or deleted 1 job meanwhile"


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("command", ["retry", "forget"])
def test_a_locked_job_is_not_called_missing(queue, engine, url, command):
    [id] = fill(engine, queue, "failed", 1)
    with queue.begin() as session:
        session.execute(sa.select(tables_of(queue).failed.c.id).with_for_update())
        assert "somebody else has locked" in refused(1, "failed", command, str(id), *url)


@pytest.mark.any_database
@pytest.mark.parametrize("line", ["failed list", "failed list --group", "failed retry", "failed forget --dry-run", "jobs list --state all"])
def test_a_name_without_jobs_leads_to_the_right_one(queue, engine, url, line):
    fill(engine, queue, "failed", 1, name="acme.jobs.send_receipt")
    assert done(*line.split(), "--name", "send_receipt", *url).endswith(" are named: acme.jobs.send_receipt\n")
    assert "named" not in done(*line.split(), "--name", "acme.jobs.send_receipt", "--queue", "other", *url)


@pytest.mark.any_database
@pytest.mark.parametrize("kind", [Fail, Retry])
def test_our_exceptions_are_displayed_under_their_public_names(queue, url, caplog, kind):
    @queue.job(name="job", max_attempts=1)
    def job():
        raise kind

    id = str(job.enqueue_now().id)
    work_off(queue)
    public = f"sqlqueue.{kind.__name__}"
    stored = f"sqlqueue._outcomes.{kind.__name__}"
    lines = [["failed", "list", "--error", public], ["failed", "list", "--group"], ["failed", "show", id], ["jobs", "show", id]]
    for text in (done(*line, *url) for line in lines):
        assert public in text
        assert "sqlqueue._" not in text
    assert "sqlqueue._" not in caplog.messages[-1]
    assert json.loads(done("failed", "list", "--json", *url))[0]["error_class"] == stored
    assert queue.failed.count(error_class=stored) == queue.failed.count(error_class=public) == 1
