"""
Durations in logarithmic buckets. Unlike percentiles, they can be added up across workers and periods.
"""

import json
import math
from collections import Counter
from contextlib import suppress

__all__ = ["Histogram"]

# Both are part of the stored format.
BUCKETS_PER_DOUBLING = 8  # a bucket's middle is within 4.5 % of its values
MIN_BUCKET_SECONDS = 0.0001
LAST_BUCKET = 400


class Histogram(Counter[int]):
    """
    How many durations have fallen into each bucket.
    """

    def add(self, seconds: float, weight: int = 1) -> None:
        bucket = 0
        if seconds > MIN_BUCKET_SECONDS:
            bucket = round(math.log2(seconds / MIN_BUCKET_SECONDS) * BUCKETS_PER_DOUBLING)
        self[bucket] += weight

    def add_stored(self, text: str) -> None:
        """
        Add the counts of a histogram stored as JSON. Damaged text is ignored: statistics must not stop a worker.
        """
        with suppress(ValueError, TypeError, OverflowError):
            for bucket, count in json.loads(text):
                self[min(int(bucket), LAST_BUCKET)] += int(count)

    def to_text(self) -> str:
        return json.dumps(sorted(self.items()), separators=(",", ":"))

    def seconds(self) -> float | None:
        """
        Estimate the sum of all durations. None if nothing was measured.
        """
        return sum(count * _middle(bucket) for bucket, count in self.items()) if self else None

    def percentile(self, percent: int) -> float | None:
        """
        Estimate a percentile in seconds. None if nothing was measured.
        """
        left = self.total() * percent / 100
        for bucket in sorted(self):
            left -= self[bucket]
            if left <= 0:
                return _middle(bucket)
        return None


def _middle(bucket: int) -> float:
    return MIN_BUCKET_SECONDS * math.exp2(bucket / BUCKETS_PER_DOUBLING)
