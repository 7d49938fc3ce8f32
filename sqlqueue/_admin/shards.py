"""
Ask all shards at once.
"""

import threading
import time
from collections.abc import Callable, Iterable

from sqlqueue.errors import UnusableDatabase

__all__ = ["COUNT_TIME_LIMIT", "PATIENCE", "ask_shards"]

COUNT_TIME_LIMIT = 3.0  # seconds for each of the two counts of a scrape, or of a shard in the dashboard's overview
PATIENCE = 2 * COUNT_TIME_LIMIT + 1  # less than the 10 s after which Prometheus gives up on a scrape


def ask_shards[T](names: Iterable[str], ask: Callable[[str], T]) -> dict[str, T | Exception]:
    """
    Return each shard's answer or error. A shard that is down delays the call by a few seconds at most.
    """
    timeout = UnusableDatabase(f"the database has not answered within {PATIENCE:g} s")
    answers: dict[str, T | Exception] = dict.fromkeys(names, timeout)

    def run(name: str) -> None:
        try:
            answers[name] = ask(name)
        except Exception as error:
            answers[name] = error

    # Daemons: the program must be able to exit while one of them waits for a connection.
    threads = [threading.Thread(target=run, args=(name,), name=f"sqlqueue-ask-{name}", daemon=True) for name in answers]
    until = time.monotonic() + PATIENCE
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(until - time.monotonic(), 0))
    return answers.copy()
