"""
The filters that a claim leases by, each with its result.
"""

from collections.abc import Generator, Sequence
from dataclasses import dataclass

from sqlqueue._consumer.lanes import Lane
from sqlqueue._driver.claim import ClaimedRow
from sqlqueue._driver.claim_filter import ClaimFilter

__all__ = ["SearchStep", "SearchSteps"]


@dataclass(slots=True)
class SearchStep:
    """
    A filter for one statement of a claim. The generator that yields it resumes once its rows are leased and checked.
    """

    lane: Lane
    wanted: ClaimFilter
    may_meet_keys: bool = False
    """The lane is not known to have several fair keys, and its rows may show that it has."""
    rows: Sequence[ClaimedRow] = ()
    took: float = 0.0
    is_refused: bool = False
    """The rows were put back, so that the fair keys are served round-robin."""


type SearchSteps[T] = Generator[SearchStep, None, T]
