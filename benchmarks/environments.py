"""
A virtual environment for each peer: what it needs must not meet what we need.
"""

import os
import platform
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

HOME = Path(__file__).parent / ".environments"
SQLALCHEMY = "sqlalchemy[asyncio]"  # for the business row


@dataclass(frozen=True, slots=True)
class Environment:
    name: str
    requirements: tuple[str, ...]


ENVIRONMENTS = {
    environment.name: environment
    for environment in (
        Environment("faststream-outbox", ("faststream-outbox", "faststream[rabbit]", "asyncpg", "uvloop")),
        Environment("celery", ("celery[redis]", "psycopg[binary]", SQLALCHEMY)),
        Environment("procrastinate", ("procrastinate", "psycopg[binary]", SQLALCHEMY)),
        Environment("pgqueuer", ("pgqueuer[asyncpg]", "asyncpg", "uvloop", SQLALCHEMY)),
        Environment("oban", ("oban", "psycopg[binary,pool]", "uvloop", SQLALCHEMY)),
        Environment("dbos", ("dbos", SQLALCHEMY)),
        Environment("huey", ("huey", SQLALCHEMY)),
    )
}


class CannotInstall(Exception):
    """
    In one line, why not.
    """


def python_of(name: str) -> Path:
    """
    The interpreter of a peer's environment, which is made if it is not there yet.
    """
    folder = HOME / name
    python = folder / "bin" / "python"
    environment, complete = ENVIRONMENTS[name], folder / "complete"
    if complete.exists() and tuple(complete.read_text().splitlines()) == environment.requirements:
        return python
    shutil.rmtree(folder, ignore_errors=True)
    run([sys.executable, "-m", "venv", str(folder)])
    run([str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *environment.requirements])
    complete.write_text("\n".join(environment.requirements))
    return python


def git(*arguments: str) -> str:
    return run(["git", "-C", str(HOME.parents[1]), *arguments]).strip()


def commit() -> str:
    try:
        return git("rev-parse", "--short", "HEAD") + (" with changes" if git("status", "--porcelain", "sqlqueue") else "")
    except CannotInstall, FileNotFoundError:
        return "unknown"


def hardware() -> str:
    info = Path("/proc/cpuinfo")
    lines = info.read_text().splitlines() if info.exists() else []
    model = next((line.partition(":")[2].strip() for line in lines if line.startswith("model name")), platform.machine())
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    return f"{os.cpu_count()} cores ({model}), {memory:.0f} GiB of memory"


def source_of(commit: str) -> Path:
    """A folder that holds the package as of a commit, and is named after it."""
    folder = HOME / "commits" / git("rev-parse", "--short", "--verify", f"{commit}^{{commit}}")
    folder.mkdir(parents=True, exist_ok=True)
    git("archive", "--output", str(folder / "source.zip"), folder.name, "sqlqueue")
    shutil.unpack_archive(folder / "source.zip", folder)
    return folder


def version_of(name: str) -> str:
    code = f"from importlib.metadata import version; print(version({name!r}))"
    return run([str(HOME / name / "bin" / "python"), "-c", code]).strip()


def run(command: list[str]) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise CannotInstall((done.stderr.strip() or "no reason given").splitlines()[-1])
    return done.stdout
