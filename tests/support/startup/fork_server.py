"""
Imports sqlqueue and the drivers once, and runs each requested program in a fork. `preloaded.py` starts it and sends the requests.
"""

import gc
import importlib
import io
import marshal
import os
import runpy
import signal
import socket
import sys
import types

MODULES = ("sqlqueue.cli", "sqlqueue.install", "psycopg", "pymysql", "pydantic.main", "pydantic.fields")


def serve(requests):
    """Returns only in a new process, with its arguments. The server ends with the test process."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # nobody waits for the monitors
    while files := socket.recv_fds(requests, 1, 5)[1]:
        if not os.fork():
            requests.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            answers, request, *streams = files
            if pid := os.fork():
                monitor(pid, answers, streams)
            os.close(answers)
            return take_over(request, streams)
        for file in files:
            os.close(file)
    os._exit(0)


def monitor(pid, answers, streams):
    """Send the program's process id, and later its exit code."""
    try:
        for file in streams:
            os.close(file)
        os.write(answers, b"%d" % pid)
        os.write(answers, b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    finally:
        os._exit(0)


def take_over(request, streams):
    for name, file in zip(("stdin", "stdout", "stderr"), streams, strict=True):
        replace_stream(name, file)
    with open(request, "rb") as file:
        arguments, folder, environment = marshal.load(file)
    os.chdir(folder)
    os.environ.clear()
    os.environb.update(environment)
    return arguments


def replace_stream(name, file):
    """With a new object: the old one remembers whether its file could seek."""
    old = getattr(sys, name)
    os.dup2(file, old.fileno())
    os.close(file)
    buffer = os.fdopen(old.fileno(), old.buffer.mode, 0 if isinstance(old.buffer, io.FileIO) else -1, closefd=False)
    new = io.TextIOWrapper(buffer, old.encoding, old.errors, "\n", old.line_buffering, old.write_through)
    setattr(sys, name, new)
    setattr(sys, f"__{name}__", new)


def run(arguments):
    """Do what the interpreter does with its command line."""
    if arguments[0] == "-P":
        del arguments[0]
    else:
        sys.path.insert(0, {"-c": "", "-m": os.getcwd()}.get(arguments[0], os.path.dirname(os.path.abspath(arguments[0]))))
    sys.argv[:] = arguments
    if arguments[0] == "-m":
        runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
    elif arguments[0] == "-c":
        main = sys.modules["__main__"] = types.ModuleType("__main__")
        exec(sys.argv.pop(1), vars(main))
    else:
        runpy.run_path(os.path.abspath(arguments[0]), run_name="__main__")


if __name__ == "__main__":
    for name in MODULES:
        importlib.import_module(name)
    sys.modules["sqlqueue.cli"].main.commands.get("work")  # imports the library. The first release has no module for that command
    gc.collect()  # or each fork would, and copy all pages
    run(serve(socket.socket(fileno=int(sys.argv[1]))))
