"""
A stored traceback is Python's own text, although each stack is formatted only once.
"""

import traceback
from unittest.mock import Mock

import pytest

from tests.support.internals import Failure, tracebacks


def divide(first, second):
    return 1 / first + 1 / second


def caught(function, *arguments):
    try:
        function(*arguments)
    except Exception as error:
        return error
    raise AssertionError


def with_cause(number):
    error = ValueError(number)
    error.add_note(f"note {number}")
    raise error from caught(divide, number, 0)


def with_context(number):
    try:
        with_cause(number)
    finally:
        divide(0, 0)


def without_context(number):
    try:
        with_cause(number)
    except ValueError:
        raise KeyError(number) from None


def in_a_cycle(number):
    error = caught(with_cause, number)
    error.__cause__.__cause__ = error
    raise error


def in_groups(number):
    raise ExceptionGroup("outer", [ExceptionGroup("inner", [caught(with_context, number)]), OSError(), caught(compile, "1 +", "x", "eval")])


def recursive(number):
    return recursive(number + 1) if number < 20 else divide(0, 0)


def misspelled(number):
    return numbr  # noqa: F821  # Python suggests a name


@pytest.mark.parametrize("fail", [with_cause, with_context, without_context, in_a_cycle, in_groups, recursive, misspelled])
def test_it_is_what_python_prints(fail):
    for number in (0, 1, 2):  # the first two fail at different places of one line
        error = caught(fail, number)
        assert Failure.from_exception(error).traceback == "".join(traceback.format_exception(error))


def test_a_stack_is_formatted_once_whatever_the_messages_are(monkeypatch):
    monkeypatch.setattr(tracebacks, "_stacks", {})
    monkeypatch.setattr(traceback, "format_tb", Mock(wraps=traceback.format_tb))
    for number in range(10):
        assert f"KeyError: {number}" in Failure.from_exception(caught(without_context, number)).traceback
    assert traceback.format_tb.call_count == 1


def test_equal_code_keeps_its_file_and_few_stacks_are_remembered():
    for number in range(3 * tracebacks.MAX_STACKS):
        assert f"<file {number}>" in Failure.from_exception(caught(eval, compile("1 / 0", f"<file {number}>", "eval"))).traceback
    assert len(tracebacks._stacks) <= tracebacks.MAX_STACKS


class Unprintable(Exception):
    def __str__(self):
        raise ValueError


def noted():
    error = KeyError("a")
    error.add_note("a note")
    return error


@pytest.mark.parametrize(
    "error",
    [
        KeyError("a"),
        OSError(2, "gone"),
        ValueError(),
        ValueError("two\nlines\n"),
        Unprintable(),
        noted(),
        SystemExit(3),
        NameError("x", name="pytes"),
    ],
    ids=lambda error: type(error).__name__,
)
def test_the_last_line_of_a_lone_error_is_pythons(error):
    """F1"""
    try:
        raise error
    except BaseException:
        assert tracebacks.format_error(error, error.__traceback__) == "".join(traceback.format_exception(error))
