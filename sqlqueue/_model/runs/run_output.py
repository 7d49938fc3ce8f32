"""
The output of one run: the lines that are not stored yet, and which values a later run would emit again.

A step's values are final once the step is stored. The handler's own values are final from its next step, wait or
checkpoint on, which adds a *mark*. A mark is written first, and counts only if its step or cursor was stored too. So
the two need not commit together.
"""

import hashlib
import json
import threading
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from sqlqueue._model.arguments.serialization import write_value
from sqlqueue.errors import ArgumentError

from .output import ERROR, KEPT, LOG, RESTART, VALUE, Group, line_of, lines_in

__all__ = ["MAX_GROUP_LINES", "RunOutput"]

MAX_BYTES = 32 * 2**20
MAX_LOG_BYTES = 2**20
MAX_GROUP_LINES = 1000
GROUP_BYTES = 64 * 1024
TOO_MUCH = f"the output of a job may have at most {MAX_BYTES // 2**20} MiB: store large results elsewhere"
LOG_IS_CUT = {"level": "WARNING", "logger": "sqlqueue", "message": "the log is cut here, as it has reached 1 MiB"}


class _Mark(NamedTuple):
    position: int = 0
    size: int = 0
    step: str | None = None
    """The step or wait whose record keeps the values. None for a checkpoint."""
    after: str | None = None
    """The last step or wait that the handler had passed when it emitted the last of them."""
    leaves: str | None = None
    """A digest of the cursor that the checkpoint replaces."""


@dataclass(slots=True)
class _Work:
    """
    The values of one step, or of the handler's own code, that no restart has dropped.
    """

    size: int = 0
    last: int = 0
    """The position of the last one."""
    error: str | None = None
    """The class of the first error after that."""
    marks: list[_Mark] = field(default_factory=list)

    @property
    def mark(self) -> _Mark:
        return self.marks[-1] if self.marks else _Mark()

    @property
    def is_open(self) -> bool:
        return self.last > self.mark.position


class RunOutput:
    """
    Collects the output of one run. Any thread may use it, and no method does I/O.

    Args:
        on_line: called after each new line.
    """

    def __init__(self, on_line: Callable[[Group], object]) -> None:
        self.stored: int = 0
        """The position up to which the lines are known to be committed."""
        self.staged = 0
        """The position up to which the last transaction of a step or checkpoint has written them."""
        self._last_value = 0
        self._on_line = on_line
        self._lock = threading.RLock()  # a signal handler or a finalizer may log
        self._lines: list[str] = []
        self._works: defaultdict[str | None, _Work] = defaultdict(_Work)
        self._size = 0
        self._log_size = 0
        self._emitted_after: str | None = None
        self._replayed: Collection[str] | None = None
        """While the handler repeats its kept values: the steps and waits that it passes meanwhile."""
        self._mark_positions: dict[str, int] = {}
        """Those of the handler's marks, by step or wait."""
        self._repeated = 0
        """The position of the last mark that the replay has come to."""
        self._held: list[str] = []
        """What it has emitted since. These may be new values, if a deploy has removed the step of the next mark."""
        self._held_size = 0

    @property
    def has_lines(self) -> bool:
        return bool(self._lines)

    @property
    def has_values(self) -> bool:
        """
        Whether a value or a restart is among the lines that are not stored.
        """
        return self._last_value > self.stored

    def resume(
        self, groups: Iterable[Group], ended: Sequence[str], waiting: Collection[str], cursor: str | None
    ) -> None:
        """
        Continue the output of earlier runs, and restart the work that this run repeats.

        Args:
            ended: the names of the job's ended steps and waits, in the order of their ends.
            waiting: those of its open waits, and of steps that have only failed tries.
        """
        for self.stored, line, _ in lines_in(groups):
            kind, step, _, *values = json.loads(line)
            self._apply(self.stored, len(line), kind, step, *values)
        finished = {None, *ended}

        def holds(mark: _Mark) -> bool:
            if mark.step is None:
                return cursor is not None and mark.leaves != _digest(cursor)
            return mark.after in finished and (mark.step in finished or mark.step in waiting)

        for step, work in list(self._works.items()):
            if step is None or step not in finished:
                while work.marks and not holds(work.mark):
                    work.marks.pop()
                self.restart(step)
        for mark in self._works[None].marks:
            if mark.step is None:
                self._repeated = mark.position
            else:
                self._mark_positions[mark.step] = mark.position
        if (mark := self._works[None].mark).step is not None:
            self._replayed = set(() if mark.after is None else ended[: ended.index(mark.after) + 1])

    # --- what the run does

    def emit(self, text: str, step: str | None, last_step: str | None) -> None:
        """
        Add a value, unless the handler only repeats it.

        Raises:
            ArgumentError: the job's output would be too large.
        """
        line = line_of(VALUE, step, text)
        with self._lock:
            is_held = step is None and self._replayed is not None
            if (self._held_size if is_held else self._size) + len(line) > MAX_BYTES:
                raise ArgumentError(TOO_MUCH)
            if step is None:
                self._emitted_after = last_step
            if is_held:
                self._held.append(line)
                self._held_size += len(line)
            else:
                self._last_value = self._add(line, VALUE, step)

    def log(self, record: dict[str, str], step: str | None) -> None:
        with self._lock:
            if self._log_size <= MAX_LOG_BYTES:
                self._note(LOG, step, record)
                if self._log_size > MAX_LOG_BYTES:
                    self._note(LOG, None, LOG_IS_CUT)

    def restart(self, step: str | None) -> None:
        """
        Tell followers to drop what this step, or the handler, has emitted since its last mark.
        """
        with self._lock:
            if (work := self._works.get(step)) is not None and work.is_open:
                self._last_value = self._note(RESTART, step, work.error, work.mark.position)

    def note_error(self, step: str | None, error_class: str | None) -> None:
        """
        Remember what has ended a try of a step, or the whole run, for the restart.
        """
        with self._lock:
            if self._size and (step is None or step in self._works):
                self._note(ERROR, step, error_class)

    def reach_step(self, name: str) -> None:
        with self._lock:
            if (position := self._mark_positions.get(name, 0)) > self._repeated:
                self._repeated = position
                self._held.clear()
                self._held_size = 0

    def pass_step(self, name: str) -> None:
        if self._replayed is not None and name not in self._replayed:
            self.end_replay()

    def end_replay(self) -> None:
        """
        Let the handler's values through. If it has not come to its last mark, the held ones replace those of old runs.
        """
        with self._lock:
            self._replayed = None
            held = self._held
            self._held = []
            if held and self._works[None].mark.position > self._repeated:
                self._note(RESTART, None, None, self._repeated)
                for line in held:
                    self._last_value = self._add(line, VALUE, None)

    def keep_for_step(self, name: str) -> None:
        """
        Mark the handler's values so far as final. Call it before the record of a step or wait is written.
        """
        with self._lock:
            if self._works[None].is_open:
                self._note(KEPT, None, {"step": name, "after": self._emitted_after})

    def keep_for_checkpoint(self, step: str | None, old_cursor: str | None) -> None:
        """
        Mark the values of the code that makes a checkpoint as final. The next run skips that code, so it drops nothing.
        """
        with self._lock:
            self.end_replay()
            if (work := self._works.get(step)) is not None and (work.is_open or work.mark.step is not None):
                self._note(KEPT, step, {"leaves": _digest(old_cursor)})

    def _note(self, kind: str, step: str | None, *values: Any) -> int:
        return self._add(line_of(kind, step, *map(write_value, values)), kind, step, *values)

    def _add(self, line: str, kind: str, step: str | None, *values: Any) -> int:
        self._lines.append(line)
        position = self.stored + len(self._lines)
        self._apply(position, len(line), kind, step, *values)
        self._on_line(Group(position, line, is_sensitive=False))
        return position

    def _apply(self, position: int, size: int, kind: str, step: str | None, *values: Any) -> None:
        if kind == LOG:
            self._log_size += size
            return
        work = self._works[step]
        if kind == VALUE:
            self._size += size
            work.size += size
            work.last = position
            work.error = None
        elif kind == KEPT:
            work.marks.append(_Mark(position, work.size, **values[0]))
        elif kind == ERROR:
            for affected in self._works.values() if step is None else [work]:
                affected.error = affected.error or values[0]
        elif kind == RESTART:
            _, since = values
            while work.mark.position > since:
                work.marks.pop()
            self._size -= work.size - work.mark.size
            work.size = work.mark.size
            work.last = since

    # --- storing

    def unstored(self, *, is_sensitive: bool) -> tuple[int, list[Group]]:
        """
        The position up to which the output is stored, and all later lines in groups.
        """
        with self._lock:
            stored = self.stored
            lines = self._lines[:]
        groups = []
        start = 0
        size = 0
        for end, line in enumerate(lines, 1):
            size += len(line)
            if size > GROUP_BYTES or end - start == MAX_GROUP_LINES or end == len(lines):
                groups.append(Group(stored + end, "\n".join(lines[start:end]), is_sensitive))
                start = end
                size = 0
        return stored, groups

    def confirm(self, position: int) -> None:
        """
        Forget the lines up to a position, which are committed.
        """
        with self._lock:
            if position > self.stored:
                del self._lines[: position - self.stored]
                self.stored = position


def _digest(cursor: str | None) -> str:
    return hashlib.blake2b((cursor or "").encode(), digest_size=8).hexdigest()
