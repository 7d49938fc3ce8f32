import os
import shutil
import subprocess
import sys
from collections import Counter

import pytest

from tests.support.levels import (
    ALL_BUT_SLOW,
    ON_EVERY_SERVER,
    ON_EVERY_VERSION,
    cases_in_part,
    is_among,
    out_of_rotation,
    slow_out_of_rotation,
)
from tests.support.paths import ROOT
from tests.support.servers import NAMES


def cases_of(test, databases=NAMES):
    return {f"tests/{test}[mail-{database}-{value}]" for database in databases for value in range(20)}


@pytest.mark.parametrize("databases", [NAMES, ("sqlite", "mysql", "mariadb"), ("sqlite", "postgresql")])
def test_a_rotation_has_one_database_for_each_case_and_four_rotations_have_everything(databases):
    test = "admin/failed/test_failed.py::test_a_blocked_clock_leaves_traces"
    cases = cases_of(test, databases)
    rotations = [cases - out_of_rotation(cases, rotation) for rotation in (7, 8, 9, 10)]
    for running in rotations:
        assert list(Counter(case.rpartition("-")[2] for case in running).values()) == [1] * 20
    assert set.union(*rotations) == cases


@pytest.mark.parametrize("databases", [NAMES, ("sqlite", "mysql", "mariadb"), ("sqlite", "postgresql"), ("mysql",)])
def test_five_rotations_have_each_slow_case_once_and_twenty_have_it_on_each_database(databases):
    cases = cases_of("processes/test_group.py::test_it", databases)
    rotations = [cases - out_of_rotation(cases, rotation) - slow_out_of_rotation(cases, rotation) for rotation in range(7, 27)]
    assert list(Counter(case.rpartition("-")[2] for running in rotations[:5] for case in running).values()) == [1] * 20
    assert set.union(*rotations) == cases


@pytest.mark.parametrize(
    "test",
    [
        "consumer/test_claim.py::test_it",
        "features/unique/test_unique_races.py::test_it",
        "features/steps/test_joins.py::test_it_skips_a_locked_row",
    ],
)
def test_claims_locks_and_races_wait_for_no_rotation(test):
    assert out_of_rotation(cases_of(test), 0) == slow_out_of_rotation(cases_of(test), 0) == set()


def test_each_case_is_in_exactly_one_part_and_the_parts_share_each_test_evenly():
    slow = cases_of("simulation/test_simulation.py::test_it")
    cases = slow | cases_of("admin/failed/test_failed.py::test_it")
    parts = [cases_in_part(cases, number, 7) for number in range(1, 8)]
    assert sorted(case for part in parts for case in part) == sorted(cases)
    assert {len(part & slow) for part in parts} == {11, 12}


def test_a_new_test_moves_no_other_case_to_another_part():
    cases = cases_of("simulation/test_simulation.py::test_it")
    new = {"tests/admin/test_new.py::test_it"}
    assert cases_in_part(cases | new, 3, 7) - new == cases_in_part(cases, 3, 7)


def test_every_pattern_names_a_file():
    files = [path.relative_to(ROOT).as_posix() for path in (ROOT / "tests").rglob("test_*.py")]
    assert [pattern for pattern in ON_EVERY_VERSION + ON_EVERY_SERVER if not any(is_among(file, (pattern,)) for file in files)] == []


LEAKING = """
from sqlqueue import Worker

workers = []

def test_leak(queue):
    workers.append(Worker(queue))
    workers[0].start()

def test_next():
    assert workers[0].status.startswith("stopped")
"""


def run_module(folder, code, *options, **variables):
    (folder / "test_module.py").write_text(code)
    shutil.copy(ROOT / "tests/conftest.py", folder)
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "SQLQUEUE_"))}
    environment |= {"SQLQUEUE_TEST_DATABASES": "sqlite", **variables}
    options = [*options, "-c", "pyproject.toml", "-o", f"cache_dir={folder}/cache", f"--basetemp={folder}/temp"]
    command = [sys.executable, "-m", "pytest", *options, f"--rootdir={folder}", folder]
    result = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    return result.stdout + result.stderr


@pytest.mark.integration
@pytest.mark.parametrize(("variable", "value"), [("SQLQUEUE_TEST_ROTATION", "abc"), ("SQLQUEUE_TEST_PART", "0/3")])
def test_a_wrong_rotation_or_part_is_refused(tmp_path, variable, value):
    assert f"{variable}: expected" in run_module(tmp_path, "", **{variable: value})


@pytest.mark.integration
def test_the_search_draws_no_new_seeds_on_other_versions_where_a_miss_would_fail_it(tmp_path):
    code = "import pytest\n@pytest.mark.explore\ndef test_new_seeds(): assert False\ndef test_case(): assert True"
    assert " 1 passed, 1 deselected" in run_module(tmp_path, code, *ALL_BUT_SLOW)


@pytest.mark.integration
def test_a_part_repeats_its_failed_case(tmp_path):
    code = "import pytest\n@pytest.mark.parametrize('number', range(4))\ndef test_it(number): assert number < 2"
    assert "1 failed, 1 passed, 2 deselected" in run_module(tmp_path, code, SQLQUEUE_TEST_PART="2/2")
    assert " 1 failed in " in run_module(tmp_path, code, "--lf", SQLQUEUE_TEST_PART="2/2")


@pytest.mark.integration
def test_a_run_takes_the_number_of_processes_from_the_environment_and_blames_a_leak_on_its_own_test(tmp_path):
    output = run_module(tmp_path, LEAKING, "-n", "auto", PYTEST_XDIST_AUTO_NUM_WORKERS="1")
    assert "1 worker [2 items]" in output
    assert "ERROR at teardown of test_leak" in output
    assert "the test left 1 worker(s) running" in output
    assert "2 passed, 1 error" in output
