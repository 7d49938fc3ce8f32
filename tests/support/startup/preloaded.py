"""
Python processes that start with sqlqueue imported, which is most of what a short process costs.

Use `subprocess` instead if the test is about imports, the interpreter's start, or a process's parent, group or session. The
forks of one server also share their hash seed.
"""

import atexit
import multiprocessing
import os
import socket
import subprocess
import sys
import threading
from contextlib import suppress
from functools import cache
from pathlib import Path

from tests.support.startup.fork_server import MODULES

IS_OFF = os.environ.get("SQLQUEUE_TEST_REUSE") == "0" or sys.platform != "linux"

# `Popen` sets up this process's streams, folder and environment. It passes them on to the fork server, and exits.
MESSENGER = """
import _socket, marshal, posix, sys
requests, answers = map(int, sys.argv[1:3])
reader, writer = posix.pipe()
files = b"".join(file.to_bytes(4, sys.byteorder) for file in (answers, reader, 0, 1, 2))
_socket.socket(fileno=requests).sendmsg([b"!"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, files)])
posix.close(reader)
posix.write(writer, marshal.dumps((sys.argv[3:], posix.getcwd(), posix.environ)))
"""


def start_python(*arguments, **options):
    """Like `subprocess.Popen([sys.executable, *arguments], **options)`, for a script, `-c` or `-m`, with or without `-P`."""
    environment = options.get("env", os.environ)
    # pytest has to import its plugins itself, and sqlqueue is one.
    if IS_OFF or "LD_PRELOAD" in environment or "pytest" in arguments:
        return subprocess.Popen([sys.executable, *arguments], **options)
    settings = frozenset(item for item in environment.items() if item[0].startswith(("PYTHON", "LC_", "LANG", "TZ", "LD_")))
    return Forked(fork_server(settings), arguments, options)


def run_python(*arguments, **options):
    """Like `subprocess.run`, with the output captured as text."""
    with start_python(*arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **options) as process:
        try:
            output, errors = process.communicate()
        finally:
            process.kill()
    return subprocess.CompletedProcess(arguments, process.returncode, output, errors)


def process_context():
    """For `multiprocessing`, which has its own fork server."""
    context = multiprocessing.get_context("spawn" if IS_OFF else "forkserver")
    context.set_forkserver_preload([*MODULES, "pytest", "tests.support.internals"])
    return context


@cache
def fork_server(settings):
    """The socket of a server with these environment variables, which an interpreter reads only at its start."""
    ours, theirs = socket.socketpair()
    with theirs:
        command = [sys.executable, "-P", Path(__file__).with_name("fork_server.py"), str(theirs.fileno())]
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
        server = subprocess.Popen(command, env=dict(settings), cwd="/", pass_fds=[theirs.fileno()], **streams)

    @atexit.register
    def stop():
        ours.close()
        server.kill()
        server.wait()

    return ours


class Forked(subprocess.Popen):
    """A process of the fork server. It is not our child, so its exit code comes through a socket."""

    def __init__(self, server, arguments, options):
        self._waiting = threading.Lock()
        self._answers, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            files = server.fileno(), theirs.fileno()
            super().__init__([sys.executable, "-IS", "-c", MESSENGER, *map(str, files), *arguments], pass_fds=files, **options)
        super().wait()
        if not (pid := self._answers.recv(32)):
            raise RuntimeError("the fork server has ended; with SQLQUEUE_TEST_REUSE=0 each process shows its own import error")
        self.args, self.pid, self.returncode = [sys.executable, *arguments], int(pid), None

    def poll(self):
        try:
            return self.wait(0)
        except subprocess.TimeoutExpired:
            return None

    def wait(self, timeout=None):
        # One thread may wait while another sends a signal, which polls first.
        if self._waiting.acquire(timeout=-1 if timeout is None else (timeout := max(timeout, 0))):
            try:
                self._read_exit_code(timeout)
            finally:
                self._waiting.release()
        if self.returncode is None:
            raise subprocess.TimeoutExpired(self.args, timeout)
        return self.returncode

    def _read_exit_code(self, timeout):
        if self.returncode is None:
            self._answers.settimeout(timeout)
            with suppress(BlockingIOError, TimeoutError):
                self.returncode = int(self._answers.recv(32))
                self._answers.close()
