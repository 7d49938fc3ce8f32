"""
A failed job's error as one line: how it is shown, and the SQL that groups and finds jobs by it.
"""

import re

import sqlalchemy as sa

from sqlqueue._database.expressions import first_line
from sqlqueue._model.text.public_names import PRIVATE_MODULES, with_public_names

__all__ = ["contains_error", "format_message", "has_message", "message_line"]

MESSAGE_LENGTH = 200
MARK = "\x01"
ESCAPE = re.compile(r"\\(t|x(?!00)[0189][0-9a-f]|x7f|u20[0-9a-f]{2})")


def message_line(failed: sa.Table) -> sa.ColumnElement[str]:
    """
    The beginning of a message's first line. Later lines tend to differ from job to job.
    """
    beginning = sa.func.replace(sa.func.substr(failed.c.error_message, 1, MESSAGE_LENGTH), "\r", "\n")
    return sa.func.trim(first_line(beginning), type_=sa.Text())


def format_message(line: str) -> str:
    """
    Write a `message_line`, with an ellipsis if it may have been cut.
    """
    return with_public_names(line) + ("…" if len(line) >= MESSAGE_LENGTH else "")


def has_message(failed: sa.Table, line: str) -> sa.ColumnElement[bool]:
    """
    Whether a job's `message_line` is this one, with or without its ellipsis.
    """
    return message_line(failed).in_([spelling[:MESSAGE_LENGTH] for spelling in _spellings(line)])


def _spellings(text: str) -> list[str]:
    """
    A text, and what it stands for if it has the escapes that commands print for control characters.
    """
    return sorted({text, ESCAPE.sub(lambda found: found[0].encode().decode("unicode_escape"), text)})


def contains_error(failed: sa.Table, text: str) -> sa.ColumnElement[bool]:
    """
    Whether a text occurs in a job's error, as it is stored or as lists show it: "Class: message", perhaps cut with "…".

    Any run of whitespace matches any other, because a browser collapses it. It also matches the ends of the error.
    """
    return sa.or_(*(_contains(failed, spelling) for spelling in _spellings(text)))


def _contains(failed: sa.Table, text: str) -> sa.ColumnElement[bool]:
    error_class = failed.c.error_class
    message = failed.c.error_message
    is_stored = error_class.icontains(text, autoescape=True) | message.icontains(text, autoescape=True)
    shown = text
    if cut := re.fullmatch(r"(.*\S)\s*…\s*", text, re.DOTALL):
        shown = cut[1]
    words = re.split(r"[ \t\r\n.:]+", shown)
    if words == [text]:
        return is_stored
    line = " " + sa.func.coalesce(error_class + ": ", "") + sa.func.coalesce(message, "") + " "
    # This is tested first, so that only likely rows are rewritten.
    has_words = line.icontains("%".join(re.sub("[/%_]", r"/\g<0>", word) for word in words), escape="/")
    replacements = [(f"{module}.", "sqlqueue.") for module in PRIVATE_MODULES]
    replacements += [(space, " ") for space in "\t\r\n"]
    replacements += [(" ", f" {MARK}"), (f"{MARK} ", ""), (MARK, "")]  # collapses spaces; SQLite has no regexp_replace
    for old, new in replacements:
        line = sa.func.replace(line, old, new, type_=sa.Text())
        shown = shown.replace(old, new)
    return has_words & (is_stored | line.icontains(shown, autoescape=True))
