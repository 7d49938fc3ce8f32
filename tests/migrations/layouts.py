"""
Runs `sqlqueue install`, and the commands that it prints, as a user would.
"""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.cli import run
from tests.support.installing import table_names


def shell(command):
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(["sh", "-c", command], env={**os.environ, "PATH": path}, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def install(*options, **settings):
    result = run("install", *options, **settings)
    assert result.exit_code == 0, result.stderr
    return result


def next_command(result):
    return result.stdout.splitlines()[-1].partition("run: ")[2]


def written_by(result):
    return Path(result.stdout.partition("written: ")[2].splitlines()[0])


def failure_of(*options):
    """Checks that `install` leaves no file. Returns its error, and the lines to paste."""
    before = set(Path().rglob("*.py"))
    result = run("install", *options)
    assert result.exit_code == 1, result.stdout
    assert set(Path().rglob("*.py")) == before
    error, _, lines = result.stderr.split("\n\n", 2)
    return error, lines


def has_tables(file):
    return "sqlqueue_jobs" in table_names(f"sqlite:///{file}")


def replace_in(file, old, new):
    text = Path(file).read_text()
    assert old in text
    Path(file).write_text(text.replace(old, new))


def write(file, text):
    Path(file).parent.mkdir(parents=True, exist_ok=True)
    Path(file).write_text(text)
