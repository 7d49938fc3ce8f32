"""
The ids of the jobs that a person has confirmed, as one field of a form.

A filter could not stand in for them: jobs start and stop matching it while the person reads the question.
"""

import base64
import zlib
from collections.abc import Sequence
from contextlib import suppress
from itertools import accumulate, pairwise

from sqlqueue._admin.jobs.job_filter import MAX_ID
from sqlqueue.errors import OptionError

__all__ = ["MAX_SELECTED", "pack_ids", "unpack_ids"]

MAX_SELECTED = 500_000
"""Even if they are one in a hundred jobs, their form stays below the megabyte that proxies allow by default."""
MAX_TEXT = MAX_SELECTED * len(f"{MAX_ID} ")


def pack_ids(ids: Sequence[int]) -> str:
    """
    Write ascending ids as their compressed differences.
    """
    gaps = " ".join(str(id - previous) for previous, id in pairwise((0, *ids)))
    return base64.urlsafe_b64encode(zlib.compress(gaps.encode())).decode()


def unpack_ids(text: str) -> list[int]:
    with suppress(zlib.error, ValueError):
        gaps = zlib.decompressobj().decompress(base64.urlsafe_b64decode(text), MAX_TEXT)
        ids = list(accumulate(map(int, gaps.split())))
        if min(ids) >= 0 and max(ids) <= MAX_ID:
            return ids
    raise OptionError("the form's list of jobs is damaged: select them again")
