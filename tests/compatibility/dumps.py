"""
Loads what a release has stored. `freeze.py` writes the files.
"""

import json
import re
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from tests.support.installing import connect

FOLDER = Path(__file__).with_name("frozen")
TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\d([ T])\d\d:\d\d:\d\d")
UNIX_TIME = re.compile(r"(?:(?<![\w.-])|(?<=journal:\d{39}00))\d{10}(?=(?:\d{3}){0,2}(?![\w-]))")
"""The seconds of a time in seconds, milliseconds or microseconds. The key of a journal's entry ends with one."""
DAY = timedelta(days=1)


@dataclass(frozen=True)
class Dump:
    release: str
    """The last release that has written to it."""
    program: str
    database: str

    @property
    def path(self):
        return FOLDER / self.release / f"{self.program}.{self.database}.sql"

    @property
    def header(self):
        """The time of the dump, the file with its tables, and what the program has returned."""
        lines = re.findall(r"^-- (time|tables|result): (.*)$", self.path.read_text("utf-8"), re.MULTILINE)
        return {name: json.loads(value) for name, value in lines}

    def load(self, url):
        """Restore it as if it had just been made, and return the program's result."""
        self.create_tables(url)
        return self.insert_rows(url)

    def create_tables(self, url):
        execute(url, (FOLDER / self.header["tables"]).read_text("utf-8"))

    def insert_rows(self, url):
        made = datetime.fromisoformat(self.header["time"])
        seconds = int(time.time() - made.timestamp()) - 2  # both times are rounded, and a due job has to stay due
        execute(url, shifted(self.path.read_text("utf-8"), made, seconds))
        return self.header["result"]


def load(release, program, database):
    return Dump(release, program, database.name).load(database.url)


def execute(url, script):
    with connect(url).execution_options(no_parameters=True).begin() as connection:
        for statement in script.split(";\n")[:-1]:
            connection.exec_driver_sql(statement)


def shifted(text, made, seconds):
    """
    Move the times around `made`, in columns and in JSON. A `Clock` would rewrite the rows in today's forms.

    Other times are arguments, or marks such as the year 9900. Other numbers may be checksums.
    """

    def move_timestamp(found):
        moment = datetime.fromisoformat(found[0])
        is_near = -DAY < moment.replace(tzinfo=UTC) - made < 3650 * DAY
        return (moment + timedelta(seconds=seconds)).isoformat(found[1]) if is_near else found[0]

    def move_unix_time(found):
        is_near = abs(datetime.fromtimestamp(int(found[0]), UTC) - made) < DAY
        return str(int(found[0]) + seconds) if is_near else found[0]

    return UNIX_TIME.sub(move_unix_time, TIMESTAMP.sub(move_timestamp, text))
