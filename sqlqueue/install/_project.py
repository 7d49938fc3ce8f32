"""
An Alembic project, however it is configured.
"""

from collections.abc import Iterator, Mapping
from contextlib import chdir, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import sqlalchemy as sa
from alembic.config import Config
from alembic.script import ScriptDirectory

from sqlqueue.errors import SqlQueueError

from ._errors import InstallError

TEMPLATE = "script.py.mako"


@dataclass(frozen=True)
class Project:
    """
    An Alembic project's settings, and the command that applies its revisions.
    """

    config: Config
    directory: Path
    """Where the project's commands run. Relative paths in its settings start there."""
    command: tuple[str, ...]
    """The command that applies revisions, without its target. Empty if the project has a program of its own."""
    is_flask: bool = False
    branch: str | None = None
    """The label of the branch that the project's tool adds revisions to."""
    databases: Mapping[str, sa.URL | None] = field(default_factory=dict)
    """The databases that a multidb template has a pair of functions for. None if only env.py knows the URL."""
    default_database: str | None = None

    @cached_property
    def scripts(self) -> ScriptDirectory:
        return ScriptDirectory.from_config(self.config)


def read_env(folder: str | Path) -> bytes | None:
    """
    The source of env.py in Alembic's script directory. None if it has none, as with Flask-Alembic.
    """
    env = Path(folder, "env.py")
    return env.read_bytes() if env.is_file() else None


@contextmanager
def working_in(directory: Path) -> Iterator[None]:
    """
    Run Alembic in a project's directory. Its errors, and those of the project's code, become an `InstallError`.
    """
    if not directory.is_dir():
        raise InstallError(f"no such directory: {directory}")
    try:
        with chdir(directory):
            yield
    except SqlQueueError:
        raise
    except (Exception, SystemExit) as error:
        raise InstallError(f"Alembic cannot use the project in {directory}: {describe(error)}") from error


def describe(error: BaseException) -> str:
    return f"{type(error).__name__}: {' '.join(str(error).split())}"
