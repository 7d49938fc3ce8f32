"""
How `nox -s explore` shares out its time, and what it reports.
"""

import shlex
from itertools import islice, repeat
from random import Random

import pytest

from tests.exploring import search
from tests.exploring.rounds import KINDS, Round, endless_rounds
from tests.support import misses

SESSIONS = ["lint", "storm(sqlite)", "storm(shards)", "outages(mysql)", "memory(mysql)", "chaos-cases(mysql)", "versions(oldest)"]


def test_the_kinds_get_equal_time_and_no_round_begins_after_the_end():
    now = 0

    def run(round):
        nonlocal now
        now += {"long": 10, "short": 1}[round.session]
        return "passed"

    rounds_by_kind = {name: repeat(Round(name)) for name in ("long", "short")}
    results = search.search(rounds_by_kind, 25, run, clock=lambda: now)
    assert [result.round.session for result in results] == ["long", *["short"] * 10, "long"]


def test_each_pass_over_the_chaos_has_every_round_and_new_seeds():
    count = len(KINDS["chaos"](SESSIONS, Random(0)))
    rounds = endless_rounds("chaos", SESSIONS, Random(0))
    first, second = (list(islice(rounds, count)) for _ in range(2))
    assert {round.session for round in first} == {round.session for round in second} == set(SESSIONS[1:-1])
    assert [round.session for round in first if round in second] == ["memory(mysql)"]


@pytest.mark.parametrize("kind", ["chaos", "cases"])
def test_a_session_that_nox_does_not_list_is_an_error(kind):
    with pytest.raises(LookupError, match="nox lists no variant"):
        KINDS[kind](["tests"], Random(0))


def test_misses_are_not_counted_where_faults_are_planted():
    assert [round for round in KINDS["cases"](SESSIONS, Random(0)) if misses.VARIABLE in round.environment("file")] == []


@pytest.mark.parametrize(
    ("message", "is_counted"),
    [("W7 a job is late", True), ("R1 U2 a permit is late", True), ("I4 a job is stranded", False), ("a worker has exited", False)],
)
def test_only_a_miss_of_best_effort_is_counted_and_only_on_request(tmp_path, monkeypatch, message, is_counted):
    monkeypatch.delenv(misses.VARIABLE, raising=False)
    assert not misses.count_miss(message, "seed 7")
    monkeypatch.setenv(misses.VARIABLE, str(tmp_path / "misses"))
    assert misses.count_miss(message, "seed 7") == is_counted


@pytest.fixture
def explore(monkeypatch, capsys):
    """Runs a search of one round, which misses a promise twice and then has the given verdict."""

    def explore(verdict):
        def run(round, file_of_misses):
            monkeypatch.setenv(misses.VARIABLE, round.environment(file_of_misses)[misses.VARIABLE])
            for seconds in (3, 4):
                misses.count_miss(f"W7 a job has waited for {seconds} s", "seed 7")
            return verdict

        monkeypatch.setattr(search, "list_sessions", lambda: SESSIONS)
        monkeypatch.setattr(search, "run_in_nox", run)
        return search.main(["--only", "simulations", "--minutes", "1e-12"]), capsys.readouterr().out

    return explore


def test_a_miss_is_reported_and_does_not_fail_the_search(explore):
    status, output = explore("passed")
    assert status == 0
    assert "W7 a job has waited for 3 s" in output
    assert "runs that missed a best-effort promise: W7 in 1\n" in output


def test_a_failed_round_fails_the_search_and_is_listed_as_a_command(explore):
    status, output = explore("FAILED")
    assert status == 1
    assert output.startswith("FAILED")
    assert shlex.split(output.splitlines()[0])[-6:] == ["nox", "-s", "simulations", "--", "-m", "explore"]


@pytest.mark.parametrize("arguments", [["--minutes", "0"], ["--minutes", "nan"], ["--minutes", "inf"], ["--only", "storms"]])
def test_a_wrong_option_is_refused(arguments, capsys):
    with pytest.raises(SystemExit):
        search.main(arguments)
    assert f"{arguments[0]}: expected" in capsys.readouterr().err
