"""
Private servers with settings that can only be given at the start.
"""

import shutil
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.servers import INSTANCES, Guardian, Server, find_program


@contextmanager
def server_with(name, *options, files=()):
    """Yield the URL of a database with the queue's tables. `files` are copied to the server's data folder."""
    program = find_program(name)
    if program is None:
        pytest.skip(f"{name}: no server program found")

    class Configured(INSTANCES[name]):
        def command(self):
            return [*(word for word in super().command() if word != "--skip-log-bin"), *options]

    with tempfile.TemporaryDirectory(prefix="sqlqueue-tests-", ignore_cleanup_errors=True) as path:
        folder = Path(path)
        folder.chmod(0o711)
        guardian = Guardian(folder)
        instance = Configured(program, folder / name, guardian.watch)
        try:
            for file in files:
                copy = Path(shutil.copy(file, instance.data))
                copy.chmod(0o600)
                shutil.chown(copy, instance.data.stat().st_uid)
            instance.start()
            url = sa.make_url(Server(name, instance.url, instance).shared.url)
            Queue().metadata.create_all(sa.create_engine(url, poolclass=sa.NullPool))
            yield url
        finally:
            instance.discard()
            guardian.dismiss()
