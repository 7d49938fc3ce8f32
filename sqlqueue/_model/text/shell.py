"""
Quotes the commands that messages suggest, for the shell of this platform.
"""

import os
import re
import shlex
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

__all__ = ["in_directory", "join", "quote"]

PLAIN_ON_WINDOWS = re.compile(r"[\w+=:./\\-]+")


def quote(word: str) -> str:
    """
    Quote one argument. On Windows that takes double quotes, because cmd.exe knows no others.

    cmd.exe replaces `%NAME%` even between those.
    """
    if sys.platform != "win32":
        return shlex.quote(word)
    if PLAIN_ON_WINDOWS.fullmatch(word):
        return word
    # Programs read backslashes as escapes only before a quote, which includes the closing one.
    escaped = re.sub(r'(\\+)("|\Z)', r"\1\1\2", word)
    doubled = escaped.replace('"', '""')  # after a backslash, cmd.exe would take the quote for the closing one
    return f'"{doubled}"'


def join(words: Iterable[str]) -> str:
    return " ".join(map(quote, words))


def in_directory(directory: Path, start: Path, command: str) -> str:
    """
    The command line that runs a command in a directory, for a shell that is in `start`.
    """
    if directory == start:
        return command
    with suppress(ValueError):  # it is on another drive of Windows
        place = min(os.path.relpath(directory, start), str(directory), key=len)
        return f"cd {quote(place)} && {command}"
    return f"pushd {quote(str(directory))} && {command}"  # `cd` would not change the drive
