"""
Checks each commit and each start of a handler, and what is left at the end.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from tests.support.simulation.history import TWO_SECONDS
from tests.support.simulation.network import SILENT
from tests.support.simulation.permits import order, replacements
from tests.support.simulation.permits.ledger import AFTER, BEFORE, DURING, Bucket, Call, Job, Pause
from tests.support.simulation.permits.scenarios import SPACER, Rate
from tests.support.simulation.tables import Row, virtual
from tests.support.simulation.workers import NOTIFIED_POLL

if TYPE_CHECKING:
    from tests.support.simulation.permits.world import PermitWorld

PERMIT_LASTS = 0.25
CLOCK_STEP = 0.002
"""SQLite's clock has only milliseconds."""


def check_commit(world: PermitWorld, action: str | None) -> None:
    ledger = world.ledger
    rows = world.tables.read(Row)
    for id, job in list(ledger.queued.items()):
        if id not in rows or rows[id].payload != job.row.payload:
            _check_removal(world, job, action)
            is_moved = id in rows and job.ordered_by != world.job_in(rows[id].payload).ordered_by
            if job.ordered_by and (is_moved or action == "delete") and _was_next(world, job):
                ledger.vacated_at[job.ordered_by] = world.scheduler.now
    for id, row in rows.items():
        job = ledger.queued.get(id) or world.job_in(row.payload)
        if row != job.row:
            _note_change(world, job, row)


def _was_next(world: PermitWorld, job: Job) -> bool:
    return not any(one.ordered_by == job.ordered_by and one.id < job.id for one in world.ledger.queued.values())


def _check_removal(world: PermitWorld, job: Job, action: str | None) -> None:
    is_used_up = job.lapses + len(job.calls) + (job.is_leased and job.row.available_at <= world.scheduler.now) >= job.max_attempts
    has_failed = world.is_unknown(job) and any(row.id == job.id for row in world.tables.all_of("failed_jobs"))
    world.history.reached["waiter with an unknown name"] += has_failed and job.parked_at > -math.inf
    if not (action or job.is_done or job.is_doomed or is_used_up or has_failed):
        assert job.is_leased, f"I1 {job} is gone, and has not run"
        replacements.check_discard(world, job)
    world.history.reached["skipped waiter"] += job.is_doomed and job.queued_at < math.inf
    world.history.reached[f"waiter removed by {action}"] += job.row.is_parked
    if action == "cancel" and job.is_leased:
        job.cancelled_at = world.scheduler.now
        job.lapses += job.row.available_at <= world.scheduler.now
        world.ledger.cancelled.append(job)
    if not action and job.is_leased and job.row.available_at <= world.scheduler.now and world.kind_of(job).limit:
        world.ledger.slot_left_at = world.scheduler.now
    del world.ledger.queued[job.id]
    job.row = None


def _note_change(world: PermitWorld, job: Job, row: Row) -> None:
    now, old = world.scheduler.now, job.row
    if old is None:
        job.id, job.pushed_at = row.id, now
        world.ledger.queued[row.id] = job
    has_lapsed = job.is_leased and old.available_at <= now
    is_new_lease = row.reserved_until is not None and (not job.is_leased or old.reserved_token != row.reserved_token)
    job.lapses += has_lapsed
    if job.unique and job.is_leased and row.reserved_until is None and not has_lapsed:
        replacements.check_return(world, job)
    job.row = row
    if is_new_lease:
        job.holder = next((worker for worker in world.workers if worker.name == row.reserved_by), job.holder)
        job.leased_at = now
    if old is not None and old.is_parked:
        job.woken_at = now
        waker = world.scheduler.current.process
        job.is_woken_from_outside = waker in world.workers and not waker.serves(job)
    if row.is_parked:
        job.was_paused, job.parked_at = False, now
        job.waiting_list = row.reserved_by
        earlier = (one for one in world.ledger.queued.values() if one.row.is_parked and -math.inf < one.parked_at < now)
        job.is_before_fair_keys = not job.fair_by and not any(one.fair_by and one.waiting_list == job.waiting_list for one in earlier)
        job.noticed_at = min(job.noticed_at, now)
        job.queued_at = min(job.queued_at, now) if job.is_refused else math.inf
    elif not job.is_leased and row.available_at > now + CLOCK_STEP:  # nothing announces the end of a delay
        job.noticed_at, job.queued_at = row.available_at + NOTIFIED_POLL, math.inf
    elif old is None:
        job.noticed_at = now + TWO_SECONDS
    if world.is_verbose or job.unique:
        state = "parked" if row.is_parked else "leased" if job.is_leased else f"due at {row.available_at:.3f}"
        world.scheduler.note(f"    {job} is {state} ({row.reserved_by})")


def check_start(world: PermitWorld, call: Call, attempt: int) -> None:
    now, first = world.scheduler.now, call.jobs[0]
    world.scheduler.note(f"starts {call.jobs} priority={first.priority} fair_by={first.fair_by} {first.queue} {first.tenant}")
    call.started = now
    if not world.is_unknown(first):  # else a new worker may have had it before
        assert attempt <= 1 + len(first.calls) + first.lapses, f"R2 waiting has used attempts: {first} starts with attempt {attempt}"
    order.check_start(world, call)
    for rate in call.kind.rates:
        _check_rate(world, call, rate)
    if call.kind.breaker:
        _check_pause(world, call)
    if first.unique:
        replacements.check_start(world, call)
    _count(world, call)
    world.ledger.started.append(call)
    for job in call.jobs:
        job.calls.append(call)
        job.is_refused, job.queued_at = False, math.inf


def _count(world: PermitWorld, call: Call) -> None:
    reached, kind = world.history.reached, call.kind
    if call.jobs[0].queued_at < math.inf:
        reached["permit after a wait"] += bool(kind.rates)
        reached["two permits after a wait"] += len(kind.rates) > 1
        reached["permits of a tenant and of all"] += {rate.key for rate in kind.rates} == {"function", "text"}
        reached["start after a pause"] += bool(kind.breaker)
        reached["start after a deploy"] += call.era == AFTER
        reached["permit beside a paused queue"] += world.ledger.paused_queue is not None
        reached["permit with a limit or an order key"] += bool(kind.limit or call.jobs[0].ordered_by)
        for rate in kind.rates:
            reached[f"permit by {rate.key}"] += 1


def note_first_permit(world: PermitWorld, call: Call) -> None:
    """The outer of two separate rate limits has let the job pass. Its permit is spent, even if the inner one refuses."""
    rate = call.kind.rates[0]
    usage = world.ledger.usage[Bucket.of(rate, call.jobs[0], call.worker)]
    call.first_permit_at = usage.next_at(rate)
    usage.take(rate, world.scheduler.now)


def _check_rate(world: PermitWorld, call: Call, rate: Rate) -> None:
    """
    A permit lies between the entry into the middleware and the start, and at most 0.25 s before the start. So no stretch of
    time may contain more of these intervals than it has permits.
    """
    now, usage = world.scheduler.now, world.ledger.usage[Bucket.of(rate, call.jobs[0], call.worker)]
    if SPACER not in call.kind.layers or rate != call.kind.rates[0]:
        usage.take(rate, now)
    # A worker does not notice a freeze or a silent network that delays the answer with its permit, or the start after that.
    is_held_up = any(one.kind in ("stall", SILENT) for one in call.worker.troubles_in(call.entered, now))
    era = call.era if call.era == world.era else DURING
    usage.permits.append((call.entered if is_held_up else max(call.entered, now - PERMIT_LASTS), era))
    interval, burst = rate.interval, rate.burst
    if era == DURING and rate.key != "worker":
        old, new = (world.kinds(is_deployed).get(call.kind.name, call.kind).rates for is_deployed in (False, True))
        interval, burst = min(one.interval for one in old + new), sum(one.burst for one in old + new)
    earliest = sorted((at for at, other in usage.permits if other == era), reverse=True)
    for count, since in enumerate(earliest, 1):
        assert count <= burst + (now - since + CLOCK_STEP) / interval, (
            f"R2 {rate} is exceeded: {count} starts with permits since {since:.3f}"
        )


def read_pause(world: PermitWorld) -> None:
    ledger, now = world.ledger, world.scheduler.now
    for row in world.tables.all_of("keys"):
        is_pause = row.key.startswith("exceptions:") and row.owner == "closed"
        if is_pause and (until := virtual(str(row.expires_at))) > now and not (until <= ledger.pause.until > now):
            world.scheduler.note(f"the breaker pauses until {until:.3f}")
            world.history.reached["pause of a breaker"] += 1
            lengths = [kind.breaker.pause for kind in world.all_kinds() if kind.breaker]
            assert any(0 <= length + CLOCK_STEP - (until - now) < PERMIT_LASTS for length in lengths), f"R2 a pause lasts until {until}"
            ledger.pause = Pause(now, until)
        elif is_pause and until < ledger.pause.until and world.era != BEFORE:
            ledger.pause = ledger.pause._replace(until=until)


def _check_pause(world: PermitWorld, call: Call) -> None:
    read_pause(world)
    pause = world.ledger.pause
    assert not (pause.seen_at < call.entered and call.started < pause.until - CLOCK_STEP), f"R2 {call.jobs} starts during {pause}"


def leftovers(world: PermitWorld) -> list[object]:
    """All rows but the states of rates and breakers, which expire."""
    rows = [row for table in ("jobs", "turns", "keys") for row in world.tables.all_of(table)]
    return [row for row in rows if not _is_expiring_state(world, row._mapping)]


def _is_expiring_state(world: PermitWorld, row: dict[str, object]) -> bool:
    key = str(row.get("key"))
    if not key.startswith(("rate:", "exceptions:", "journal:")) or row["expires_at"] is None:
        return False
    is_note = key.startswith("journal:") and world.scenario.has_order_keys  # of a job that was replaced into another order key
    return virtual(str(row["expires_at"])) < world.scheduler.now + (3600 if is_note else world.scenario.longest_state)
