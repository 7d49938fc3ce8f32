"""
How long `sqlqueue migrate` takes on the tables of each release, with a million jobs: `python -m benchmarks.upgrade [DATABASE…]`.

Where a release can keep running, it also measures the longest push during the migration.
"""

import argparse
import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.releases import RELEASES, TODAY, Release, build
from tests.support.servers import NAMES

from .sections import medians, parse_arguments
from .servers import BenchServers

DOUBLINGS = 20
OLDER_TABLES = ("0.3", "0.2", "0.1")  # the releases that need a migration
CREATE = """
import os, sqlalchemy, sqlqueue
engine = sqlalchemy.create_engine(os.environ["SQLQUEUE_URL"])
queue = sqlqueue.Queue(engine)
queue.metadata.create_all(engine)
with queue.begin() as session:
    queue.push_named(session, "shop.jobs.send_receipt", {"order_id": 1})
"""


def measure(release: Release, url: str, doublings: int) -> tuple[float, float | None]:
    """The seconds of the migration, and of the longest push."""
    release.python("-c", CREATE, url=url)
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        jobs = sa.Table("sqlqueue_jobs", sa.MetaData(), autoload_with=connection)
        columns = [column for column in jobs.c if column.name != "id"]
        for _ in range(doublings):
            connection.execute(jobs.insert().from_select(columns, sa.select(*columns)))
    with Queue(url) as queue, ThreadPoolExecutor() as pool:
        stays_up, pushes = release.name != "0.1", []
        if stays_up:
            time_push(queue)  # connects
        began, migration = time.monotonic(), pool.submit(TODAY.sqlqueue, "migrate", url=url)
        while stays_up and not migration.done():
            pushes.append(time_push(queue))
            time.sleep(0.005)
        migration.result()
        return time.monotonic() - began, max(pushes, default=None)


def time_push(queue: Queue) -> float:
    began = time.monotonic()
    with queue.begin() as session:
        queue.push_named(session, "shop.jobs.send_receipt", {"order_id": 2})
    return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("databases", nargs="*", default=NAMES)
    parser.add_argument("--release", choices=RELEASES)
    parser.add_argument("--doublings", type=int, default=DOUBLINGS, help="the number of jobs is 2 to this power")
    options = parse_arguments(parser)
    with closing(BenchServers(os.environ)) as servers, medians("upgrade", options) as found:
        for version in [options.release] if options.release else OLDER_TABLES:
            with tempfile.TemporaryDirectory() as folder:
                release = build(version, Path(folder))
                for name in [*options.databases] * options.rounds:
                    column = found.uses(server := servers.get(name))
                    database = server.database(Path(tempfile.mkdtemp(dir=folder))) if server.url is None else server.create_database()
                    seconds, longest_push = measure(release, database.url, options.doublings)
                    found.add(f"from {version} (s)", column, seconds)
                    if longest_push is not None:
                        found.add(f"from {version}, the longest push meanwhile (s)", column, longest_push)
                    if server.url is not None:
                        server.drop_database(database)


if __name__ == "__main__":
    main()
