"""
The policy that chooses among keys and among weighted queues.
"""

import pytest

from tests.support.internals import Contender, QueueShares, share_out

CASES = {
    "equals take turns": ("abcab", [("a",), ("b",), ("c",)]),
    "one alone gets all": ("aaa", [("a", 7)]),
    "nobody gets nothing": ("", []),
    "the lowest load first": ("bbabab", [("a", 2), ("b", 0)]),
    "by weight": ("aaabaaab", [("a", 0, 3), ("b", 0, 1)]),
    "a heavy weight starves nobody": ("aaaaab", [("a", 995, 1000), ("b", 0, 1)]),
    "the even share ignores weights": ("ababbbb", [("a", 0, 1, 2), ("b", 0, 100, 2)]),
    "the even share comes first": ("aab", [("b", 2, 100, 2), ("a", 0, 1, 2)]),
    "beyond it weights count": ("bbabba", [("b", 2, 2, 2), ("a", 2, 1, 2)]),
}


@pytest.mark.parametrize(("expected", "contenders"), CASES.values(), ids=CASES)
def test_share_out(expected, contenders):
    assert "".join(share_out(len(expected) or 3, [Contender(*one) for one in contenders])) == expected


@pytest.mark.parametrize(
    ("before", "expected"),
    [("", "aaabaaab"), ("aa", "abaaabaa"), ("b" * 100, "aaaaaaba"), ("a" * 300, "baaabaaa"), ("aaab" * 50, "aaabaaab")],
)
def test_queues_remember_at_most_one_round(before, expected):
    shares, chosen = QueueShares(), []
    shares.count(before)
    for _ in expected:
        chosen += share_out(1, shares.contenders({"a": 3, "b": 1}))
        shares.count(chosen[-1:])
    assert "".join(chosen) == expected
