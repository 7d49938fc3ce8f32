"""
What the parallel processes of a test run must not share.
"""

import os

import pytest


@pytest.mark.databases("postgresql")
@pytest.mark.skipif(bool(os.environ.get("SQLQUEUE_TEST_POSTGRESQL_URL")), reason="the server is given")
def test_each_process_starts_its_own_postgresql(server):
    """Otherwise the open write of one test is an old snapshot for the workers of another, which then use the journal."""
    assert server.instance is not None
