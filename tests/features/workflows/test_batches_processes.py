"""
Batches whose last members end at the same moment, in several processes or in transactions of the application's own.
"""

from __future__ import annotations

import time
from concurrent.futures import ProcessPoolExecutor

import pytest
from sqlalchemy import Engine
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import JobContext, Queue, batch
from tests.support.producers import complete_together
from tests.support.servers import Database
from tests.support.startup.preloaded import process_context
from tests.support.workers import ends, work_off_in_threads

PROCESSES, ROUNDS, PACE = 4, 40, 0.05


@pytest.mark.slow
def test_last_members_that_end_at_the_same_moment_call_back_once(queue: Queue, database: Database) -> None:
    member, done = queue.job(name="member")(lambda: None), queue.job(name="done")(lambda number: None)
    with queue.begin() as session:
        pushed = [
            batch([member.options(queue=f"batch-{number}").bind()] * PROCESSES, on_success=done.bind(number), on_finish=done.bind(-1)).push(
                session
            )
            for number in range(ROUNDS)
        ]
    start = time.time() + 3
    with ProcessPoolExecutor(PROCESSES, mp_context=process_context()) as pool:
        running = [pool.submit(complete_together, database.url, start, PACE, ROUNDS) for _ in range(PROCESSES)]
        assert [future.result() for future in running] == [ROUNDS] * PROCESSES
    callbacks = queue.claim("default", limit=1000)
    assert sorted(callback.payload["number"] for callback in callbacks) == [-1] * ROUNDS + list(range(ROUNDS))
    states = [queue.batches.get(push.id) for push in pushed]
    assert all(state is not None and state.succeeded and state.pending == 0 for state in states)


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_batch_gives_transactional_members_no_conflicts(queue: Queue, engine: Engine, database: Database, level: str) -> None:
    if database.name == "sqlite" and level != "SERIALIZABLE":
        pytest.skip("SQLite has no other level")
    attempts: list[int] = []

    def handler(context: JobContext, session: Session) -> None:
        attempts.append(context.attempt)

    member, done = queue.job(name="member")(handler), queue.job(name="done")(lambda: None)
    queue.configure(engine, session_factory=sessionmaker(engine.execution_options(isolation_level=level)))
    with queue.begin() as session:
        id = batch([member.bind() for _ in range(60)], on_success=done.bind()).push(session).id
    assert ends(work_off_in_threads(queue, concurrency=8)) == {"done": 61}
    state = queue.batches.get(id)
    assert state is not None
    assert state.succeeded
    assert attempts == [1] * 60
