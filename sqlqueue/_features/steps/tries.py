"""
The failed tries of a step under `JobContext.retrying`.

Its backoff row has the last error as a JSON object. Further entries of that object describe the tries. Release 1.0
knows only `failures`, and drops the others when it counts a try.
"""

import json
from datetime import datetime
from typing import NamedTuple

from sqlqueue._model.deliveries.outcomes import FIRST_KEPT, LAST_KEPT, MAX_ERROR_LENGTH, AttemptError
from sqlqueue._model.text.failure import NOT_RECORDED

__all__ = ["Tries"]


class Tries(NamedTuple):
    failures: int = 0
    errors: tuple[AttemptError, ...] = ()
    """The oldest first, including the last one."""
    is_excluded: bool = False
    """The last error does not match `retry_on`."""

    @classmethod
    def read(cls, text: str | None, written_at: datetime) -> Tries:
        """
        Parse the error of a backoff row. A damaged one has no tries.

        Args:
            written_at: stands in for the time of the last failure, which release 1.0 does not store.
        """
        try:
            stored = json.loads(str(text))
            error = f"{stored['classes'][0][1]}: {stored['message']}"[:MAX_ERROR_LENGTH]
            entries = [*stored.get("earlier", ()), (stored["failures"], stored.get("at", str(written_at)), error)]
            errors = (AttemptError(number, datetime.fromisoformat(at), None, error) for number, at, error in entries)
            return cls(int(stored["failures"]), tuple(errors), bool(stored.get("excluded")))
        except AttributeError, LookupError, TypeError, ValueError:
            return cls()

    def with_another(self, failed_at: datetime, *, is_excluded: bool, is_sensitive: bool) -> dict[str, object]:
        """
        The entries to store with the error of the next try.
        """
        earlier = []
        for old in self.errors:
            # A deploy may have made the job sensitive since.
            error = f"{old.error.partition(': ')[0]}: {NOT_RECORDED}" if is_sensitive else old.error
            earlier.append((old.attempt, old.failed_at.isoformat(), error))
        del earlier[FIRST_KEPT : 1 - LAST_KEPT]
        return {"failures": self.failures + 1, "at": failed_at.isoformat(), "earlier": earlier, "excluded": is_excluded}
