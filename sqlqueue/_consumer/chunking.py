"""
Groups the jobs of chunked handlers into chunks when they are claimed.
"""

from collections import Counter
from collections.abc import Callable, Container, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import takewhile
from operator import attrgetter

from sqlqueue._driver.claim_filter import MAX_PREFETCH_BYTES, ClaimFilter
from sqlqueue._features.waiting.gate import keys_of
from sqlqueue._lifecycle.transition import Transition
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.jobs.chunked import significant_headers
from sqlqueue.errors import ArgumentError

from .lanes import Lane
from .requests import MAX_JOBS_PER_CLAIM, ClaimRequest
from .screening import Candidate

__all__ = ["Chunker", "TakeById", "fill_filters"]

type TakeById = Callable[[Lane, list[int]], list[Candidate]]
"""Leases and screens the jobs of a lane that have these ids."""

MAX_CHUNK_BYTES = 4 * 2**20


def fill_filters(
    request: ClaimRequest, candidates: Sequence[Candidate], start: int, wanted: ClaimFilter, *, has_lookahead: bool
) -> Iterator[ClaimFilter]:
    """
    Yield filters that lease more jobs to fill a chunk for each chunked job in `candidates[start:]`, as room allows.

    Args:
        candidates: the jobs that the claim has leased. The list grows after each filter.
        has_lookahead: jobs with a gate are probably blocked, so they get no chunk.
    """
    sizes = request.chunk_sizes
    leading = [
        job.row for job in candidates[start:] if job.row.name in sizes and not (has_lookahead and job.delivery.is_gated)
    ]
    for name, count in Counter(row.name for row in leading).items():
        # The filter admits more jobs like these. Otherwise each claim would search the whole backlog in vain.
        largest = max(len(str(row.payload).encode()) for row in leading if row.name == name)
        max_bytes = max(MAX_PREFETCH_BYTES, 1 << largest.bit_length())
        size = sizes[name]
        if max_bytes != MAX_PREFETCH_BYTES:
            size = min(size, max(MAX_CHUNK_BYTES // max_bytes, 1))
        room = min(MAX_JOBS_PER_CLAIM, request.max_jobs) - len(candidates) + count
        in_full_chunks = min(count, room // size) * size
        more = (in_full_chunks or room) - count
        if more > 0:
            yield replace(wanted, limit=more, name=name, max_bytes=max_bytes)


@dataclass(slots=True)
class _Chunk:
    jobs_left: int
    starts_at_once: bool
    bytes_left: int = MAX_CHUNK_BYTES
    ids: list[int] = field(default_factory=list)

    def fits(self, job: Candidate) -> bool:
        may_join = (self.starts_at_once or job.delivery.may_wait) and not _runs_alone(job)
        return may_join and self.jobs_left > 0 and len(job.row.payload) <= self.bytes_left

    def add(self, job: Candidate) -> None:
        self.ids.append(job.id)
        self.jobs_left -= 1
        self.bytes_left -= len(job.row.payload)
        job.delivery.chunk = self.ids[0]
        job.delivery.payload_text = job.row.payload


@dataclass(eq=False)
class Chunker:
    """
    Groups one claim's jobs into chunks.

    Args:
        _leased: the claim's leased jobs by id.
        _lease: leases more jobs of a lane by their ids.
    """

    _transition: Transition
    _request: ClaimRequest
    _leased: dict[int, Candidate]
    _lease: TakeById
    joined: set[int] = field(default_factory=set)
    """The ids of all jobs in chunks."""
    _open: dict[tuple[str, str], _Chunk] = field(default_factory=dict)
    _missed: int = 0
    """How many followers could not join. They use up room too, or a claim could lease a chunk in vain for each key."""

    def has_room_for(self, job: Candidate) -> bool:
        """
        Whether a job fits into a chunk that this claim is filling.
        """
        chunk = self._open.get((job.delivery.name, job.delivery.queue))
        return chunk is not None and chunk.fits(job)

    def add(self, job: Candidate, *, starts_at_once: bool, room: int, decided: Container[int]) -> list[Candidate]:
        """
        Put a job into a chunk, with the jobs that wait behind it at its gate. Returns them all.

        Args:
            starts_at_once: whether a new chunk would start without waiting in memory.
            room: how many more jobs the claim may take.
            decided: the ids of jobs that the claim has parked or put back.
        """
        delivery = job.delivery
        if not self.has_room_for(job):
            size = 1 if _runs_alone(job) else self._request.chunk_sizes[delivery.name]
            self._open[delivery.name, delivery.queue] = _Chunk(size, starts_at_once)
        chunk = self._open[delivery.name, delivery.queue]
        chunk.add(job)
        added = [job]
        count = 0
        if delivery.is_gated:
            count = min(chunk.jobs_left, (delivery.findings.max_call or room) - 1, room - 1 - self._missed)
        if count > 0:
            ids = self._lease_followers(job, count, chunk.bytes_left)
            for id in takewhile(lambda id: id not in decided, ids):
                follower = self._leased.get(id)
                # Stop at a follower that is locked elsewhere, or has been replaced meanwhile.
                if follower is None or _kind(follower.delivery) != _kind(delivery):
                    break
                if keys_of(follower.delivery) != keys_of(delivery) or not chunk.fits(follower):
                    break
                chunk.add(follower)
                added.append(follower)
            self._missed += len(ids) - (len(added) - 1)
        self.joined.update(member.id for member in added)
        return added

    def _ends_run(self, first: Candidate, headers: str | None, batch: int | None) -> bool:
        """
        Whether a follower with these headers and this batch would need a transaction of its own.

        Such a follower could not run, because the previous commit ends the turn.
        """
        registry = self._transition.registry
        name = first.delivery.name
        if (headers, batch) == (first.row.headers, first.row.batch_id):
            return False
        if registry.find(name).signature.session_type is None:
            return False
        try:
            own = significant_headers(from_json(first.row.headers or "{}"))
            other = significant_headers(from_json(headers or "{}"))
        except ArgumentError:  # a damaged row
            return True
        return (own, first.row.batch_id) != (other, batch) and registry.shows_context(name, first.delivery.queue)

    def _lease_followers(self, job: Candidate, count: int, bytes_left: int) -> list[int]:
        """
        Lease the jobs directly behind this one at its gate, while they have its name and lane. Returns their ids.
        """
        delivery = job.delivery
        ids: list[int] = []
        for row in self._transition.admission.followers(delivery, count):
            bytes_left -= row.size
            if _kind(row) != _kind(delivery) or bytes_left < 0 or self._ends_run(job, row.headers, row.batch_id):
                break
            ids.append(row.id)
        if missing := [id for id in ids if id not in self._leased]:
            self._leased |= {other.id: other for other in self._lease(Lane(delivery.queue, delivery.priority), missing)}
        return ids


_kind = attrgetter("name", "queue", "priority")


def _runs_alone(job: Candidate) -> bool:
    """
    Whether a job gets a chunk to itself, because it has lost attempts to dying workers and this is its last.

    The job may be what kills the workers, or may only have shared a chunk with the job that does.
    """
    delivery = job.delivery
    has_lost_worker = delivery.reclaimed_from is not None or delivery.last_error is None
    return delivery.attempt > 1 and delivery.last_attempt and has_lost_worker
