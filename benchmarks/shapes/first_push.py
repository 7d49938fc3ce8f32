"""
What a process needs for its first push, after it has imported its database library and has connected. The imports are measured, so they
are inside the functions.
"""

import asyncio
import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def measuring(package: str) -> Iterator[None]:
    before = set(sys.modules)
    began = time.perf_counter()
    yield
    seconds = time.perf_counter() - began
    packages = [name.partition(".")[0] for name in sys.modules.keys() - before]
    print(json.dumps({"seconds": seconds, "own": packages.count(package), "all": len(packages)}))


def ours(url: str) -> None:
    from sqlalchemy import create_engine
    from sqlalchemy.orm import Session

    def handler(number: int) -> None: ...

    engine = create_engine(url)
    engine.connect().close()
    with measuring("sqlqueue"), Session(engine) as session, session.begin():
        from sqlqueue import Queue

        Queue(engine).job(name="job")(handler).push(session, 1)
    engine.dispose()


async def peer(url: str) -> None:
    import asyncpg

    connection = await asyncpg.connect(url)
    with measuring("pgqueuer"):
        from pgqueuer import AsyncpgDriver, Queries

        await Queries(AsyncpgDriver(connection)).enqueue("job", b"1")
    await connection.close()


if __name__ == "__main__":
    if sys.argv[2] == "ours":
        ours(sys.argv[1])
    else:
        asyncio.run(peer(sys.argv[1]))
