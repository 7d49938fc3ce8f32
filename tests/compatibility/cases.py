"""
The releases as parameters of tests.
"""

import pytest

from tests.support.releases import LAST_RELEASE, RELEASES

CASES = [pytest.param(name, marks=[pytest.mark.any_database] if name in list(RELEASES)[1:-1] else []) for name in RELEASES]
"""The first release goes through every migration, and the last is the one that runs beside today's code: both stay on all databases."""
LAST_IN_GATE = [*(pytest.param(name, marks=pytest.mark.release_only) for name in list(RELEASES)[1:-1]), LAST_RELEASE]
"""The releases that can run beside today's code. In the gate, the rolling upgrade covers the earlier ones."""
