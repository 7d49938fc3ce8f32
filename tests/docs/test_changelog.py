"""
Each release in the changelog says first what could harm its users, then what they must do, and then the rest.
"""

from __future__ import annotations

import re

import pytest

from tests.support.paths import ROOT

DATA_LOSS = "Data loss and security"
UPGRADING = "Upgrading"
RELEASES = dict(re.findall(r"^## (\S+)[^\n]*\n(.*?)(?=^## |\Z)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE | re.DOTALL))
FIRST_RELEASE = "0.1"


def test_the_releases_are_found() -> None:
    assert {"0.6.0", "0.5.0", FIRST_RELEASE} <= set(RELEASES)


@pytest.mark.parametrize("release", RELEASES)
def test_a_release_begins_with_data_loss_and_then_upgrading(release: str) -> None:
    text = RELEASES[release]
    sections = re.findall(r"^### (.+)$", text, re.MULTILINE)
    expected = [DATA_LOSS] if DATA_LOSS in sections else []
    if release != FIRST_RELEASE:
        expected.append(UPGRADING)
    assert text.lstrip().startswith("### "), "nothing stands before the first section"
    assert sections[: len(expected)] == expected
    assert len(sections) == len(set(sections))
