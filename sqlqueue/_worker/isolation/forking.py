"""
The main function of the template process, and the setup and exit of a forked child. See `template.py`.
"""

import atexit
import contextlib
import logging
import multiprocessing.util
import os
import selectors
import signal
import socket
import sys
import traceback
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from sqlqueue._model.telemetry.tracing import flush_opentelemetry, flush_sentry
from sqlqueue._queue import Queue
from sqlqueue._worker.process import child_process
from sqlqueue._worker.process.channel import Channel
from sqlqueue._worker.process.signals import SHOW_STACKS, is_unused

from .loading import QueueLoader

__all__ = ["fork_and_run", "serve_requests"]

FILES_OF_A_REQUEST = 4
STOP_SIGNALS = [getattr(signal, name) for name in ("SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP") if hasattr(signal, name)]
"""Some platforms signal every process of a service. The template ends only with its worker."""
SIGNAL_POLL_SECONDS = 0.1


def fork_and_run(call: Callable[[], int | None], *, closing: Iterable[socket.socket | Channel]) -> int:
    """
    Run a function in a fork that leads a new session, and return its pid. The function may return an exit code.

    The fork never returns from here, or it would leave the `with` blocks of the worker.
    """
    _flush_output()
    if pid := os.fork():
        return pid
    code = 1
    try:
        os.setsid()
        for file in closing:
            file.close()
        code = call() or 0
    except BaseException:
        traceback.print_exc()
    finally:
        _flush_output()
        os._exit(code)


def serve_requests(requests: socket.socket, queue: Queue) -> None:
    QueueLoader.inherited = queue
    atexit._clear()  # noqa: SLF001  # these handlers would delete the worker's pid file and temporary directories
    with contextlib.suppress(EOFError):
        _Forker(requests).run()


class _Forker:
    """
    Forks a child for each request. A request brings a status socket, which gets the child's pid and then its exit code.
    """

    def __init__(self, requests: socket.socket) -> None:
        self._requests = requests
        self._statuses: dict[int, Channel] = {}
        self._running: set[int] = set()
        self._signals, self._signal_writer = socket.socketpair()
        self._signal_writer.setblocking(False)
        signal.set_wakeup_fd(self._signal_writer.fileno())
        for number in (*STOP_SIGNALS, signal.SIGCHLD):
            signal.signal(number, lambda number, frame: None)
        if SHOW_STACKS is not None and is_unused(SHOW_STACKS):  # an operator may send it to every process
            signal.signal(SHOW_STACKS, lambda number, frame: None)
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)  # only a pending signal tells its sender
        self._worker = os.getppid()
        self._selector = selectors.PollSelector()
        self._selector.register(requests, selectors.EVENT_READ, self._fork)
        self._selector.register(self._signals, selectors.EVENT_READ, self._report_exits)

    def run(self) -> None:
        while True:
            ready = self._selector.select(SIGNAL_POLL_SECONDS)
            self._pass_on_signals()  # before their sender may be forgotten
            for key, _ in ready:
                key.data()

    def _pass_on_signals(self) -> None:
        """
        Forward the stop signals that a child sends to its parent, the template. They are meant for the worker.
        """
        while received := signal.sigtimedwait(STOP_SIGNALS, 0):
            if received.si_pid in self._statuses:
                os.kill(self._worker, received.si_signo)

    def _fork(self) -> None:
        _, received, _, _ = socket.recv_fds(self._requests, 1, FILES_OF_A_REQUEST)
        if not received:
            raise EOFError
        status = Channel(socket.socket(fileno=received[0]))
        files = received[1:]
        sockets = (self._requests, self._signals, self._signal_writer)
        try:
            pid = fork_and_run(partial(_be_child, files), closing=[*sockets, *self._statuses.values(), status])
        except OSError as error:
            status.send(error)
            status.close()
            return
        finally:
            for file in files:
                os.close(file)
        self._statuses[pid] = status
        self._running.add(pid)
        self._selector.register(status, selectors.EVENT_READ, partial(self._forget, pid))
        status.send(pid)

    def _report_exits(self) -> None:
        self._signals.recv(4096)
        for pid in list(self._running):
            if ended := os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                self._running.remove(pid)
                self._statuses[pid].send(ended.si_status if ended.si_code == os.CLD_EXITED else -ended.si_status)

    def _forget(self, pid: int) -> None:
        """
        Free the pid of a child whose status socket the worker has closed.
        """
        status = self._statuses.pop(pid)
        self._selector.unregister(status)
        status.close()
        self._running.discard(pid)
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def _be_child(files: Sequence[int]) -> int:
    signal.set_wakeup_fd(-1)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
    for number in (*STOP_SIGNALS, signal.SIGCHLD):
        signal.signal(number, signal.SIG_DFL)
    # As in a fork by multiprocessing, this runs the hooks by which libraries drop their parent's connections, and waits
    # for threads at the end. `start()` cannot be used, because it would free the pids of other children.
    process: Any = multiprocessing.Process(target=child_process.main, args=(list(sys.path), *files))
    atexit.register(vars(multiprocessing.util)["_exit_function"])  # Python leaves it to a handler that we cleared
    code: int = process._bootstrap()  # noqa: SLF001  # see above
    flush_opentelemetry()  # first, because an exit handler shuts down a provider that this child has made
    atexit._run_exitfuncs()  # noqa: SLF001  # `os._exit` skips the handlers that this child has registered
    flush_sentry()
    logging.shutdown()
    return code


def _flush_output() -> None:
    for stream in (sys.stdout, sys.stderr, sys.__stdout__):
        if stream is not None:
            with contextlib.suppress(Exception):  # the application may have closed or replaced it
                stream.flush()
