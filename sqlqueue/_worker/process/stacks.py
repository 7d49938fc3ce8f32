"""
Finds the handlers in the stacks that faulthandler prints for another process.
"""

import re
from itertools import takewhile
from typing import NamedTuple

from sqlqueue._execution import handler_call, runner
from sqlqueue._execution.time_limits import timeouts

from . import child_process

__all__ = ["CALLERS", "Frame", "describe_stack", "handler_stacks", "summarize"]

FRAME = re.compile(r'^  File "(.*)", line (\d+) in (.*)$', re.MULTILINE)
RUNNERS = (runner.__file__, handler_call.__file__)
CALLERS = (*RUNNERS, timeouts.__file__)
DUMPER = child_process.__file__
MAX_FRAMES = 12
UNKNOWN = "an unknown location"


class Frame(NamedTuple):
    file: str
    line: int
    function: str
    module: str | None = None


def handler_stacks(dump: str, *, or_all_threads: bool = True) -> list[list[Frame]]:
    """
    The frames of each running handler, the innermost first.

    Args:
        or_all_threads: if the dump has no handler, return the frames of every thread.
    """
    threads = [
        [Frame(file, int(line), function) for file, line, function in FRAME.findall(part) if file != DUMPER]
        for part in dump.split("\n\n")
    ]
    handlers = [
        list(takewhile(lambda frame: frame.file not in CALLERS, frames))
        for frames in threads
        if any(frame.file in RUNNERS for frame in frames)
    ]
    return list(filter(None, handlers)) or list(filter(None, threads if or_all_threads else ()))


def summarize(dump: str) -> str:
    """
    The handlers' stacks from a faulthandler dump in one line, for the log.
    """
    stacks = (describe_stack(frames[:MAX_FRAMES]) for frames in handler_stacks(dump))
    return "; and at ".join(dict.fromkeys(stacks)) or UNKNOWN


def describe_stack(frames: list[Frame]) -> str:
    return " < ".join(f"{frame.function} ({frame.file}:{frame.line})" for frame in frames) or UNKNOWN
