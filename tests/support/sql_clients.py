"""
Runs SQL text with the command-line client of each database, in a session whose time zone is not UTC.
"""

import os
import shutil
import subprocess
from pathlib import Path

from sqlalchemy import make_url

from tests.support.servers import needed
from tests.support.workers import PATIENCE

CLIENTS = {"sqlite": "sqlite3", "postgresql": "psql", "mysql": "mariadb", "mariadb": "mariadb"}
TIME_ZONES = {
    "sqlite": "",
    "postgresql": "SET TIME ZONE 'Pacific/Auckland';",
    **dict.fromkeys(("mysql", "mariadb"), "SET time_zone = '+12:00';"),
}


def type_into_client(database, script):
    found = shutil.which(CLIENTS[database.name])
    program = needed(found and Path(found), CLIENTS[database.name], database.name)
    url = make_url(database.url)
    if database.name == "sqlite":
        arguments = ["-bail", "-cmd", ".timeout 10000", url.database]
    elif database.name == "postgresql":
        arguments = ["--no-psqlrc", "--set=ON_ERROR_STOP=1", url.set(drivername="postgresql").render_as_string(hide_password=False)]
    else:
        login = {"host": url.host, "port": url.port, "user": url.username, "password": url.password or ""}
        arguments = [
            "--no-defaults",
            "--default-character-set=utf8mb4",
            *(f"--{name}={value}" for name, value in login.items()),
            url.database,
        ]
    options = {"env": os.environ | {"TZ": "Pacific/Auckland", "PGCLIENTENCODING": "UTF8"}, "encoding": "utf-8", "timeout": PATIENCE}
    ran = subprocess.run([program, *arguments], input=f"{TIME_ZONES[database.name]}\n{script}", capture_output=True, check=False, **options)
    assert ran.returncode == 0, ran.stderr
