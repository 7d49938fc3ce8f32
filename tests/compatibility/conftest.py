import pytest

from tests.compatibility.cases import CASES
from tests.support.releases import build_once


@pytest.fixture(scope="session")
def built(tmp_path_factory, request):
    own = tmp_path_factory.getbasetemp()
    common = own.parent if hasattr(request.config, "workerinput") else own
    return lambda name: build_once(name, common / f"release-{name}")


@pytest.fixture(params=CASES)
def release(request, built):
    return built(request.param)
