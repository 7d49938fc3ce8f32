"""
How long `sqlqueue migrate` takes on the tables of each release, with a million jobs: `python -m benchmarks.upgrade [DATABASE…]`.
"""

from __future__ import annotations

import os
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

import sqlalchemy as sa

from tests.compatibility.releases import RELEASES, TODAY, Release, build
from tests.support.servers import NAMES

from .servers import BenchServers

DOUBLINGS = 20
CREATE = """
import os, sqlalchemy, sqlqueue
engine = sqlalchemy.create_engine(os.environ["SQLQUEUE_URL"])
queue = sqlqueue.Queue(engine)
queue.metadata.create_all(engine)
with queue.begin() as session:
    queue.push_named(session, "shop.jobs.send_receipt", {"order_id": 1})
"""


def measure(release: Release, url: str) -> float:
    release.python("-c", CREATE, url=url)
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        jobs = sa.Table("sqlqueue_jobs", sa.MetaData(), autoload_with=connection)
        columns = [column for column in jobs.c if column.name != "id"]
        for _ in range(DOUBLINGS):
            connection.execute(jobs.insert().from_select(columns, sa.select(*columns)))
    began = time.monotonic()
    TODAY.sqlqueue("migrate", url=url)
    return time.monotonic() - began


def main() -> None:
    with closing(BenchServers(os.environ)) as servers:
        for version in RELEASES:
            with tempfile.TemporaryDirectory() as folder:
                release = build(version, Path(folder))
                for name in sys.argv[1:] or NAMES:
                    server = servers.get(name)
                    database = server.database(Path(folder)) if server.url is None else server.create_database()
                    print(f"{name}, from {version}, {2**DOUBLINGS:,} jobs: {measure(release, database.url):.1f} s", flush=True)
                    if server.url is not None:
                        server.drop_database(database)


if __name__ == "__main__":
    main()
