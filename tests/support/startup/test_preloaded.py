"""
A process of the fork server behaves like a new interpreter. Otherwise the tests that use it could pass for the wrong reason.
"""

import os
import signal
import subprocess
import sys

import pytest

from tests.support.startup.preloaded import run_python, start_python

pytestmark = pytest.mark.integration

PROGRAM = """
import atexit, os, signal, sys, threading
print(__name__, sys.argv[1:], sys.path, os.getcwd(), os.environ["GREETING"], signal.getsignal(signal.SIGCHLD))
print([(stream.seekable(), stream.encoding, stream.errors, stream.line_buffering) for stream in (sys.stdout, sys.stderr)])
threading.Timer(0.05, print, ["a thread is awaited"]).start()
atexit.register(print, "at exit", file=sys.stderr)
sys.exit(3)
"""


@pytest.mark.parametrize("flags", [[], ["-P"]], ids=["plain", "safe path"])
@pytest.mark.parametrize("target", [["program.py"], ["-m", "program"], ["-c", PROGRAM]], ids=["script", "module", "code"])
def test_it_sees_and_leaves_the_same_as_a_new_interpreter(tmp_path, flags, target):
    (tmp_path / "program.py").write_text(PROGRAM)
    arguments, options = [*flags, *target, "two words", "-x"], {"cwd": tmp_path, "env": os.environ | {"GREETING": "hello"}}
    new = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, check=False, **options)
    forked = run_python(*arguments, **options)
    assert (forked.returncode, forked.stdout) == (new.returncode, new.stdout)
    assert forked.stderr.endswith(new.stderr.rpartition(": ")[2])


def test_it_reads_its_input_and_gets_signals():
    code = "import os; print(input(), os.getpid(), flush=True); input()"
    with start_python("-c", code, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        print("hello", file=process.stdin, flush=True)
        assert process.stdout.readline() == f"hello {process.pid}\n"
        assert process.poll() is None
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(0.01)
        process.kill()
        assert process.wait() == -signal.SIGKILL
