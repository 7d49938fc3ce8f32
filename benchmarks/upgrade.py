"""
How long `sqlqueue migrate` takes on the tables of each release, with a million jobs: `python -m benchmarks.upgrade [DATABASE…]`.
"""

import argparse
import os
import tempfile
import time
from contextlib import closing
from pathlib import Path

import sqlalchemy as sa

from tests.compatibility.dumps import load
from tests.support.releases import RELEASES, TODAY
from tests.support.servers import NAMES, Database

from .sections import medians, parse_arguments
from .servers import BenchServers

DOUBLINGS = 20
OLDER_TABLES = ("1.0", "0.3", "0.2", "0.1")  # the releases whose migrations read the jobs


def measure(release: str, database: Database, doublings: int) -> float:
    """The seconds of the migration."""
    load(release, "shop", database)
    with sa.create_engine(database.url, poolclass=sa.NullPool).begin() as connection:
        jobs = sa.Table("sqlqueue_jobs", sa.MetaData(), autoload_with=connection)
        connection.execute(jobs.delete().where(~jobs.c.payload.contains('"waiting"')))  # one plain job remains
        columns = [column for column in jobs.c if column.name != "id"]
        for _ in range(doublings):
            connection.execute(jobs.insert().from_select(columns, sa.select(*columns)))
    began = time.monotonic()
    TODAY.sqlqueue("migrate", url=database.url)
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
                for name in [*options.databases] * options.rounds:
                    column = found.uses(server := servers.get(name))
                    database = server.database(Path(tempfile.mkdtemp(dir=folder))) if server.url is None else server.create_database()
                    found.add(f"from {version} (s)", column, measure(version, database, options.doublings))
                    if server.url is not None:
                        server.drop_database(database)


if __name__ == "__main__":
    main()
