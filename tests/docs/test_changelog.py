"""
Each release in the changelog says first what its users must do and what could have harmed them, and then the rest.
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
def test_a_release_begins_with_upgrading_and_data_loss(release: str) -> None:
    text = RELEASES[release]
    sections = re.findall(r"^### (.+)$", text, re.MULTILINE)
    expected = [UPGRADING] * (release != FIRST_RELEASE) + [DATA_LOSS] * (DATA_LOSS in sections)
    assert text.lstrip().startswith("### "), "nothing stands before the first section"
    assert sections[: len(expected)] == expected
    assert len(sections) == len(set(sections))
