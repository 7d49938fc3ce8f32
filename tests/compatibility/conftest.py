import pytest

from tests.support.releases import LAST_RELEASE


@pytest.fixture
def last_release(built):
    return built(LAST_RELEASE)
