"""
Runs a function in a fork of the test's process.
"""

from __future__ import annotations

import os
import signal
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any


class Child:
    """A fork of this process that does one thing and ends."""

    def __init__(self, work: Callable[[], Any], folder: Path) -> None:
        self.said = folder / f"child-{len(list(folder.iterdir()))}"
        self.said.touch()
        self.pid = os.fork()
        if self.pid:
            return
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(60)  # one that hangs is seen to hang
        code = 1
        try:
            work()
            code = 0
        except BaseException:
            self.said.write_text(traceback.format_exc())
        finally:
            os._exit(code)

    def join(self) -> None:
        _, status = os.waitpid(self.pid, 0)
        code = os.waitstatus_to_exitcode(status)
        assert code == 0, "it hangs" if code == -signal.SIGALRM else self.said.read_text() or f"exit code {code}"
