import pytest

from tests.compatibility.cases import CASES


@pytest.fixture(params=CASES)
def release(request, built):
    return built(request.param)
