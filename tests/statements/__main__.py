"""
Rewrite the files in schemas/statements/, for the databases that are installed.
"""

from __future__ import annotations

import argparse
import logging
import os
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

from tests.statements.record import FOLDER, record, render
from tests.support.servers import NAMES, Servers


def write(server):
    with ExitStack() as cleanup:
        if server.url is None:
            database = server.database(Path(cleanup.enter_context(tempfile.TemporaryDirectory())))
        else:
            cleanup.callback(server.drop_database, database := server.create_database())
        (FOLDER / f"{server.name}.sql").write_text(render(server.name, record(database.url)), encoding="utf-8")


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.statements", description=__doc__)
    parser.add_argument("--database", action="append", choices=NAMES, help="only this one; may be repeated")
    logging.disable(logging.WARNING)  # one job fails on purpose
    with closing(Servers(os.environ)) as servers:
        for name in parser.parse_args().database or NAMES:
            if reason := servers.missing(name):
                print(f"{name}: not recorded: {reason}")
            else:
                write(servers.get(name))


if __name__ == "__main__":
    main()
