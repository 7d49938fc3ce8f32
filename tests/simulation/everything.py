"""
The state machine with all operations, and its settings for Hypothesis.
"""

from __future__ import annotations

from hypothesis import HealthCheck, Phase, settings

from tests.simulation.checkpoints import Checkpoints
from tests.simulation.follow_ups import FollowUps
from tests.simulation.kept_jobs import KeptJobs
from tests.simulation.operators import Operators

SETTINGS = settings(
    max_examples=10,  # for each seed: later examples would mostly be mutations that repeat the earlier ones
    deadline=None,
    database=None,
    phases=[Phase.generate],  # arguments come from one seed, which cannot be shrunk
    report_multiple_bugs=False,
    suppress_health_check=list(HealthCheck),
)


class Everything(Checkpoints, FollowUps, KeptJobs, Operators):
    """Inherits from each class of operations."""
