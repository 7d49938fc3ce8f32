from functools import cache

import pytest

from tests.compatibility.releases import RELEASES, build


@pytest.fixture(scope="session")
def built(tmp_path_factory):
    return cache(lambda name: build(name, tmp_path_factory.mktemp("release")))


@pytest.fixture(params=RELEASES)
def release(request, built):
    return built(request.param)
