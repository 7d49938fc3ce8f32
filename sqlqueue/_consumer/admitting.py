"""
The last stage of a claim: parks the jobs that have to wait for others, and puts back surplus rows.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from sqlqueue._driver.claim import undo_lease
from sqlqueue._features.unique.freeing import free_keys_at_start
from sqlqueue._features.waiting.gate import gated
from sqlqueue._lifecycle.transition import Transition
from sqlqueue._model.deliveries.delivery import Delivery

from .chunking import Chunker, TakeById
from .lanes import Lane
from .requests import MAX_JOBS_PER_CLAIM, ClaimRequest
from .screening import Candidate

__all__ = ["Admitted", "admit", "admit_ungated"]


@dataclass(slots=True)
class Admitted:
    """
    A claim's leased jobs, divided into running, parked and put back.
    """

    deliveries: list[Delivery]
    """In the order in which they should start."""
    parked: list[Candidate] = field(default_factory=list)
    surplus: list[Candidate] = field(default_factory=list)
    """Jobs that could run, but were put back because the claim has enough."""
    parked_unread: int = 0
    """How many more jobs were parked without being leased."""


def admit(
    transition: Transition,
    request: ClaimRequest,
    candidates: list[Candidate],
    take_by_id: TakeById,
    *,
    has_surplus: bool = False,
) -> Admitted:
    """
    Decide which of a claim's leased jobs run, which are parked, and which are put back.

    Args:
        take_by_id: leases and checks more jobs, which join a chunk.
        has_surplus: the claim may have leased more rows than it wants.
    """
    admitted = Admitted([job.delivery for job in candidates])
    admission = transition.admission
    if request.find_limits is not None:
        request.find_limits(admitted.deliveries)
    waiting = gated(admitted.deliveries)
    admission.lock(waiting)
    if waiting or has_surplus or request.chunk_sizes:
        admitted = _choose(transition, request, candidates, take_by_id)
    if admitted.surplus:
        undo_lease(transition.connection, transition.tables, [job.row for job in admitted.surplus])
    if admitted.parked and not admitted.deliveries:
        admitted.parked_unread = admission.park_backlog()
    if request.starting:
        _free_keys_at_start(transition, admitted.deliveries)
    return admitted


def admit_ungated(request: ClaimRequest, candidates: Sequence[Candidate], *, is_full: bool) -> list[Delivery]:
    """
    Admit the jobs that have no order key and no limit, without a transaction.

    Admits nothing if there may be a backlog in which fair keys or weighted queues have to share the claims.
    """
    deliveries = [job.delivery for job in candidates]
    if is_full and request.limit > 1 and deliveries and (deliveries[0].fair_key is not None or request.weights):
        return []
    if request.find_limits is not None:
        request.find_limits(deliveries)
    return [job for job in deliveries if not job.is_gated]


def _choose(
    transition: Transition, request: ClaimRequest, candidates: list[Candidate], take_by_id: TakeById
) -> Admitted:
    admitted = Admitted([])
    admission = transition.admission

    def take_followers(lane: Lane, ids: list[int]) -> list[Candidate]:
        found = take_by_id(lane, ids)
        admission.lock([job.delivery for job in found])  # a push may have given one another key meanwhile
        candidates.extend(found)
        return found

    chunker = Chunker(transition, request, {job.id: job for job in candidates}, take_followers)
    max_jobs = min(request.max_jobs, max(MAX_JOBS_PER_CLAIM, request.limit + request.prefetch))
    runs = 0  # single jobs and chunks
    left_out: set[int] = set()
    for job in candidates:  # grows by the followers that chunks lease
        delivery = job.delivery
        room = max_jobs - len(admitted.deliveries)
        if job.id in chunker.joined:
            continue
        is_chunked = delivery.name in request.chunk_sizes
        joins = is_chunked and chunker.has_room_for(job)
        if admission.park_if_blocked(delivery):
            admitted.parked.append(job)
            left_out.add(job.id)
        elif room <= 0 or not (joins or runs < request.limit + request.prefetch * delivery.may_wait):
            admitted.surplus.append(job)
            left_out.add(job.id)
        else:
            if is_chunked:
                taken = chunker.add(job, starts_at_once=runs < request.limit, room=room, decided=left_out)
            else:
                taken = [job]
            admitted.deliveries += [member.delivery for member in taken]
            admission.admit(delivery)
            runs += not joins
    return admitted


def _free_keys_at_start(transition: Transition, deliveries: Sequence[Delivery]) -> None:
    starting = [job for job in deliveries if job.until_started]
    keyed = [(job.id, str(job.unique_key)) for job in starting]
    free_keys_at_start(transition.connection, transition.tables, keyed, starting=True)
    for job in starting:
        job.unique = False
        job.until_started = False
