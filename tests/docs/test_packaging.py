"""
What the package index gets to show, and the pinned versions of the tests' dependencies.
"""

import re
import subprocess
import sys
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.paths import ROOT

PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
GROUPS = PYPROJECT["dependency-groups"]


@pytest.mark.integration
def test_the_readme_on_the_package_index_has_no_relative_link_and_all_its_code():
    command = [sys.executable, "-m", "hatch_fancy_pypi_readme"]
    shown = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    assert re.findall(r"\]\((?!https://).*?\)|<(?:img|a) ", shown) == []
    assert "The tutorial (`docs/tutorial.md`) builds" in shown
    examples = re.findall(r"```.*?```", (ROOT / "README.md").read_text(encoding="utf-8"), re.DOTALL)
    assert [example for example in examples if example not in shown] == []


def read_pins():
    lines = (ROOT / "tests" / "constraints.txt").read_text(encoding="utf-8").splitlines()
    return [Requirement(line) for line in lines if not line.startswith("#")]


def requirements():
    project = PYPROJECT["project"]
    lists = [project["dependencies"], *project["optional-dependencies"].values(), *GROUPS.values(), PYPROJECT["build-system"]["requires"]]
    return [Requirement(line) for lines in lists for line in lines if isinstance(line, str) and not line.startswith(project["name"])]


def test_each_constraint_is_one_version_without_a_url():
    assert {tuple(one.operator for one in pin.specifier) for pin in read_pins()} == {("==",)}


def test_each_dependency_is_pinned_to_a_version_that_pyproject_allows():
    pins = read_pins()
    for requirement in requirements():
        versions = [one.version for pin in pins if pin.name == canonicalize_name(requirement.name) for one in pin.specifier]
        assert versions, f"{requirement} is not pinned: run nox -s pin -- --no-upgrade"
        assert all(version in requirement.specifier for version in versions), f"{requirement} is pinned to {versions}"
