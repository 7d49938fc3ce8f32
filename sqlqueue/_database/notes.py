"""
Advice from a check of the setup.
"""

from typing import NamedTuple

__all__ = ["Note"]


class Note(NamedTuple):
    """
    Advice that does not count as a problem, such as a setting that `doctor` cannot check.
    """

    fact: str
    advice: str
