"""
Puts the jobs of chunked handlers together at their claim.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import takewhile
from operator import attrgetter
from typing import Any

from .._arguments.serialization import from_json
from .._jobs.chunked import significant_headers
from .._lifecycle.transition import Transition
from .._waiting.lines import read_line, read_lines
from ..errors import ArgumentError
from .leases import Lane
from .requests import ClaimRequest
from .screening import Candidate

__all__ = ["MAX_CHUNK_BYTES", "Chunker"]

MAX_CHUNK_BYTES = 4 * 2**20


@dataclass(slots=True)
class _Chunk:
    jobs_left: int
    starts_at_once: bool
    bytes_left: int = MAX_CHUNK_BYTES
    ids: list[int] = field(default_factory=list)

    def fits(self, one: Candidate) -> bool:
        may_join = (self.starts_at_once or one.delivery.may_wait) and not _runs_alone(one)
        return may_join and self.jobs_left > 0 and len(one.row.payload) <= self.bytes_left

    def add(self, one: Candidate) -> None:
        self.ids.append(one.id)
        self.jobs_left -= 1
        self.bytes_left -= len(one.row.payload)
        one.delivery.chunk, one.delivery.payload_text = self.ids[0], one.row.payload


class Chunker:
    """
    Of one claim.

    Args:
        candidates: what it has leased so far.
        lease: leases more jobs of a lane by their ids.
    """

    def __init__(
        self,
        transition: Transition,
        request: ClaimRequest,
        candidates: Sequence[Candidate],
        lease: Callable[[Lane, list[int]], list[Candidate]],
    ) -> None:
        self.joined: set[int] = set()
        """The ids of all jobs in chunks."""
        self._transition = transition
        self._request = request
        self._leased = {one.id: one for one in candidates}
        self._lease = lease
        self._open: dict[tuple[str, str], _Chunk] = {}

    def has_room_for(self, one: Candidate) -> bool:
        """
        Whether a job fits into a chunk that has been begun.
        """
        chunk = self._open.get((one.delivery.name, one.delivery.queue))
        return chunk is not None and chunk.fits(one)

    def add(self, one: Candidate, *, starts_at_once: bool, room: int, decided: Container[int]) -> list[Candidate]:
        """
        Put a job into a chunk, and with it those that follow it in its order key. Returns them all.

        Args:
            starts_at_once: a new chunk would.
            room: how many more jobs the claim may take.
            decided: the ids of jobs that the claim has parked or put back.
        """
        delivery = one.delivery
        if not self.has_room_for(one):
            self._open[delivery.name, delivery.queue] = _Chunk(
                1 if _runs_alone(one) else self._request.chunk_sizes[delivery.name], starts_at_once
            )
        chunk = self._open[delivery.name, delivery.queue]
        chunk.add(one)
        added = [one]
        if delivery.ordered_by is not None and (count := min(chunk.jobs_left, (delivery.findings.max_call or room) - 1, room - 1)) > 0:
            for id in takewhile(lambda id: id not in decided, self._lease_followers(one, count, chunk.bytes_left)):
                follower = self._leased.get(id)
                # One that is locked elsewhere, or has been replaced meanwhile, ends the run.
                if follower is None or _kind(follower.delivery) != _kind(delivery) or not chunk.fits(follower):
                    break
                chunk.add(follower)
                added.append(follower)
        self.joined.update(member.id for member in added)
        return added

    @cached_property
    def _leased_lines(self) -> dict[str, list[int]]:
        """
        Of keys without parked jobs, only what the claim has leased anyway travels along. One statement shows that nothing lies between.
        """
        transition = self._transition
        leased = Counter(one.row.ordered_by for one in self._leased.values() if one.row.name in self._request.chunk_sizes)
        lines: dict[str, list[int]] = {key: [] for key in leased if key is not None and not transition.admission.had_waiters(key)}
        return lines | read_lines(transition.connection, transition.tables, {key for key in lines if leased[key] > 1}, max(self._leased))

    def _ends_run(self, first: Candidate, headers: str | None, batch: int | None) -> bool:
        """
        Whether a job with such a context would need a transaction of its own. The commit before it ends the turn, so it could not run.
        """
        registry, name = self._transition.registry, first.delivery.name
        if (headers, batch) == (first.row.headers, first.row.batch_id) or registry.find(name).signature.session_type is None:
            return False
        try:
            own, other = (significant_headers(from_json(text or "{}")) for text in (first.row.headers, headers))
        except ArgumentError:  # a damaged row
            return True
        return (own, first.row.batch_id) != (other, batch) and registry.shows_context(name, first.delivery.queue)

    def _lease_followers(self, one: Candidate, count: int, bytes_left: int) -> list[int]:
        """
        Returns the ids of the jobs that directly follow this one, as far as they have its name and its lane.
        """
        delivery, ids = one.delivery, list[int]()
        key = str(delivery.ordered_by)
        if key in self._leased_lines:
            others = [id for id in self._leased_lines[key] if id != one.id][:count]
            rows = (self._leased[id].row for id in takewhile(self._leased.__contains__, others))
            return [row.id for row in takewhile(lambda row: not self._ends_run(one, row.headers, row.batch_id), rows)]
        kind: tuple[Any, ...] = (delivery.name, delivery.queue, delivery.priority)
        line = read_line(self._transition.connection, self._transition.tables, key, self._transition.admission.floor(key), count + 1)
        for row in [row for row in line if row[0] != one.id][:count]:
            bytes_left -= row[4]
            if row[1:4] != kind or bytes_left < 0 or self._ends_run(one, row[5], row[6]):
                break
            ids.append(row[0])
        if missing := [id for id in ids if id not in self._leased]:
            self._leased |= {other.id: other for other in self._lease(Lane(delivery.queue, delivery.priority), missing)}
        return ids


_kind = attrgetter("name", "queue", "priority", "ordered_by")


def _runs_alone(one: Candidate) -> bool:
    """
    A job that has lost attempts to dying workers may be what kills them, or may have shared a chunk with it. Its last attempt is its own.
    """
    delivery = one.delivery
    return delivery.attempt > 1 and delivery.last_attempt and (delivery.reclaimed_from is not None or delivery.last_error is None)
