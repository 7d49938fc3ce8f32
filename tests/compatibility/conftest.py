import pytest

from tests.compatibility.releases import RELEASES, build_once

CASES = [pytest.param(name, marks=[pytest.mark.any_database] if name in list(RELEASES)[1:-1] else []) for name in RELEASES]
"""The first release goes through every migration, and the last is the one that runs beside today's code: both stay on all databases."""


@pytest.fixture(scope="session")
def built(tmp_path_factory, request):
    own = tmp_path_factory.getbasetemp()
    common = own.parent if hasattr(request.config, "workerinput") else own
    return lambda name: build_once(name, common / f"release-{name}")


@pytest.fixture(params=CASES)
def release(request, built):
    return built(request.param)
