"""
Wakes waiters and folds batches after a transition's commit, and repairs the stalls where nobody did.

Nothing hands a turn or a slot on when a worker dies, when a push replaces the holder, or when a row is deleted by hand.
Workers look for such stalls every second, so they cost a delay and never a job.
"""

from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial

import sqlalchemy as sa

from sqlqueue._database import DATABASE_ERRORS, database_of, first_line, in_groups
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._features.waiting.admission import Admission, Flushed
from sqlqueue._features.waiting.gate import Key
from sqlqueue._features.waiting.gates import GATES, stalled_keys
from sqlqueue._features.waiting.locked_keys import BATCH, LockedKeys
from sqlqueue._features.waiting.old_snapshots import SnapshotWatch
from sqlqueue._features.waiting.throttles.timers import MAX_PER_TICK, TimerSet
from sqlqueue._features.workflows.counts import unfolded_batches
from sqlqueue._lifecycle.batches import fold_batch, fold_group
from sqlqueue._lifecycle.transition import FollowUp
from sqlqueue._model.deliveries.grace import Grace
from sqlqueue._model.logs import log

from .finding.finder import Finder

__all__ = ["Repairs", "waits_in_use"]


@dataclass(eq=False)
class Repairs:
    """
    Passes turns and slots on, wakes the waiters of throttles, and folds batches, in short transactions of their own.
    """

    _database: QueueDatabase
    _finder: Finder
    _locked: LockedKeys
    _watch: SnapshotWatch
    _timer_set: TimerSet
    _grace: Grace

    def follow_up(self, work: FollowUp) -> bool:
        """
        Wake waiters and fold batches after a commit. Returns whether more jobs may be due now. Errors are logged.
        """
        if work.unparked:
            self._finder.note_unparked(work.unparked)
        if work.timers:
            self._timer_set.note_refusals([timer.throttle for timer in work.timers])
            self._timer_set.update(work.timers, ())
        has_changed = work.has_woken
        batches = work.batches
        if work.keys:
            with _logging_errors():
                for keys in in_groups(sorted(work.keys), MAX_PER_TICK):
                    hand_on = partial(self._hand_on, keys, is_repair=work.is_repair)
                    has_changed |= self.note_woken(self._locked.write(hand_on))
        while batches:
            parents: dict[int, int | None] = {}
            for group in in_groups(sorted(batches)) if len(batches) > 1 else ():
                with _logging_errors():
                    parents |= self._database.change(fold_group, group)
            for id in sorted(batches - parents.keys(), reverse=True):
                with _logging_errors():  # one that cannot be read must not keep the others waiting
                    parents[id] = self._locked.write(partial(self._fold, id))
            has_changed |= bool(parents)
            batches = {id for id in parents.values() if id is not None}
        if has_changed:
            self._finder.invalidate()
        return has_changed

    def tick(self, keys: Collection[str]) -> bool:
        """
        Wake the next waiters of the throttles whose timers have fired. Returns whether there were any.
        """
        began = self._timer_set.clock()
        return self.note_woken(self._locked.write(lambda connection: self._tick(connection, keys).flush()), began)

    def tick_in_claim(self, connection: sa.Connection, keys: Collection[str], free_slots: int) -> Flushed:
        """
        Wake the next waiters of per-worker rates, in a claim's transaction. Call `note_woken` after its commit.
        """
        flushed = self._tick(connection, keys, free_slots).flush(notifies=False)
        self._finder.note_unparked(flushed.unparked)
        return flushed

    def note_woken(self, flushed: Flushed, began: float | None = None) -> bool:
        """
        Update the throttle timers and the known lanes after a commit. Returns whether the transaction woke jobs.

        Args:
            began: when the transaction began, if it was a timer's tick.
        """
        if flushed.timers or flushed.ended_timers:
            self._timer_set.update(flushed.timers, flushed.ended_timers, began=began)
        if flushed.unparked:
            self._finder.note_unparked(flushed.unparked)
            self._finder.invalidate()
        return bool(flushed.unparked)

    def find_stalls(self) -> dict[Key, int]:
        """
        The gate keys and batches that look stalled, each with a number that changes when it makes progress.

        A busy queue shows these for a moment all the time.

        Locked keys are left out: a repair would be in vain, and the next one would come later and later.
        """
        self._locked.recheck()
        stalls = self._database.read(self._read_stalls, autocommit=True)
        return {key: state for key, state in stalls.items() if key not in self._locked.keys}

    def watch(self, *, searches: bool = True) -> dict[Key, int]:
        """
        Return the stalls, as `find_stalls` does. A worker calls this every second.

        While order keys or limits are in use, it also looks for an old snapshot.

        Args:
            searches: False if another worker searches for stalls, or there can be none.
        """
        stalls = self.find_stalls() if searches or self._locked.keys else {}
        engine = self._database.engine
        watch = self._watch
        was_on = watch.is_on
        if database_of(engine.dialect).walks_dead_rows and (stalls or was_on or watch.has_seen_keys):
            # The role may have no access to the server's views. The repair then continues, and the journal ends.
            with suppress(*DATABASE_ERRORS):
                watch.sample(self._database.write, self._database.tables)
        return self.find_stalls() if watch.is_on and not was_on else stalls  # forwarded rows have counted as stalls

    def repair(self, stalls: Collection[Key] | None = None) -> bool:
        """
        End these stalls, or all. Returns whether more jobs may be due now.
        """
        keys = set(self.find_stalls() if stalls is None else stalls)
        batches = {key for key in keys if key[0] == BATCH}
        return self.follow_up(FollowUp({id for _, id in batches}, keys - batches, is_repair=True))

    def _hand_on(self, keys: Collection[Key], connection: sa.Connection, *, is_repair: bool) -> Flushed:
        admission = self._admission(connection)
        admission.recheck(keys)
        return admission.flush(is_repair=is_repair)

    def _tick(self, connection: sa.Connection, keys: Collection[str], free_slots: int = 0) -> Admission:
        admission = self._admission(connection)
        admission.tick(keys, free_slots)
        return admission

    def _admission(self, connection: sa.Connection) -> Admission:
        return Admission(
            connection, self._database.tables, self._locked, self._watch, self._timer_set, grace=self._grace
        )

    def _fold(self, id: int, connection: sa.Connection) -> int | None:
        if (BATCH, id) in self._locked.keys:
            return None
        with self._locked.locking(connection, BATCH, [id]):
            return fold_batch(connection, self._database.tables, id)

    def _read_stalls(self, connection: sa.Connection) -> dict[Key, int]:
        """
        Read the stalled keys and batches, without locks. It takes only one statement if no job waits for another.
        """
        tables = self._database.tables
        *gates_in_use, has_changes = connection.execute(_in_use(tables)).one()
        found = stalled_keys(connection, tables, self._watch, self._timer_set, gates_in_use, grace=self._grace)
        if has_changes:
            found = found | {(BATCH, id): state for id, state in unfolded_batches(connection, tables).items()}
        return found


@contextmanager
def _logging_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # the jobs have ended all the same
        log.warning(
            "waiting jobs and the callbacks of batches are delayed until a worker tries again: %s", first_line(error)
        )


def waits_in_use(tables: Tables) -> dict[str, sa.Exists]:
    """
    An EXISTS for each kind of gate, and last for batches: whether any could be stalled.
    """
    gates_in_use = {kind: gate.in_use(tables).exists() for kind, gate in GATES.items()}
    return gates_in_use | {BATCH: sa.select(tables.batch_changes.c.id).exists()}


@built_once
def _in_use(tables: Tables) -> Query:
    return sa.select(*waits_in_use(tables).values())
