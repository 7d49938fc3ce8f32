"""
The recipe for large arguments, against moto's S3 in this process.
"""

from types import SimpleNamespace

import pytest

from sqlqueue.testing import Clock
from tests.docs.pages import execute
from tests.support.brokers import AWS_ENVIRONMENT
from tests.support.manual import blocks

pytestmark = pytest.mark.integration

PAGE = "docs/recipes/large-arguments.md"
DATA = bytes(2 * 2**20)


@pytest.fixture
def uploads(shop, monkeypatch):
    from moto import mock_aws

    for name, value in AWS_ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    with mock_aws():
        page = SimpleNamespace(**execute(*blocks(PAGE, "python"), PAGE))
        page.s3.create_bucket(Bucket=page.BUCKET)
        yield page


def keys(uploads):
    return [one["Key"] for one in uploads.s3.list_objects_v2(Bucket=uploads.BUCKET).get("Contents", [])]


def test_the_object_outlasts_a_failure_and_is_deleted_after_the_job(shop, uploads, monkeypatch, capsys):
    with shop.queue.begin() as session:
        uploads.push_import(session, DATA)
    with monkeypatch.context() as patch:
        patch.setattr(uploads.s3, "get_object", lambda **_: 1 / 0)
        while not shop.queue.failed.count():
            Clock(shop.queue).advance(days=1)
            assert len(shop.queue.drain()) == 1
    assert len(keys(uploads)) == 1
    shop.queue.failed.retry(id=shop.queue.failed.list()[0].id)
    shop.queue.drain().assert_all_done()
    assert capsys.readouterr().out == f"{len(DATA)} bytes imported\n"
    assert keys(uploads) == []


def test_a_rollback_leaves_no_job_and_an_object_that_the_rule_covers(shop, uploads):
    uploads.expire_leftovers()
    with shop.Session(shop.engine) as session:
        uploads.push_import(session, DATA)
        session.rollback()
    assert shop.queue.find() == []
    [key] = keys(uploads)
    [rule] = uploads.s3.get_bucket_lifecycle_configuration(Bucket=uploads.BUCKET)["Rules"]
    assert key.startswith(rule["Filter"]["Prefix"])
    assert (rule["Status"], rule["Expiration"]) == ("Enabled", {"Days": 30})
