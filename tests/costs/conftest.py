from __future__ import annotations

import pytest


@pytest.fixture
def superuser(database):
    if database.name == "postgresql" and database.committed("SHOW is_superuser") != [("on",)]:
        pytest.skip("postgresql: only a superuser may load auto_explain")
