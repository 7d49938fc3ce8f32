"""
A private Redis on loopback, as Celery's broker.
"""

import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.servers import free_port

PROGRAM = "redis-server"


@contextmanager
def private_redis(watch: Callable[[int], None]) -> Iterator[str]:
    """Its URL. It syncs its log once per second, so unlike the databases it never makes a push wait for the disk."""
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="sqlqueue-redis-") as folder:
        log = Path(folder, "log")
        log.touch()
        place = ["--bind", "127.0.0.1", "--port", str(port), "--dir", folder, "--logfile", str(log)]
        durability = ["--save", "", "--appendonly", "yes", "--appendfsync", "everysec"]
        with subprocess.Popen([PROGRAM, *place, *durability], start_new_session=True) as process:
            try:
                watch(process.pid)
                until = time.monotonic() + 30
                while "Ready to accept" not in log.read_text():
                    if process.poll() is not None or time.monotonic() > until:
                        raise RuntimeError(f"Redis did not start:\n{log.read_text()}")
                    time.sleep(0.02)
                yield f"redis://127.0.0.1:{port}/0"
            finally:
                process.kill()
