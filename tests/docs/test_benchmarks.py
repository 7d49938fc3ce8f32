"""
The benchmarks page and the README's headline are written from one run of enough rounds.
"""

import argparse
import json
import re
import shutil
import subprocess
import sys
from collections import defaultdict

import pytest

from benchmarks import output, page, publish, sections
from benchmarks.rounds import KINDS
from benchmarks.shapes.__main__ import Contestant, measure_drain, measure_first_push, read_arguments
from benchmarks.shapes.drain import SHAPES
from benchmarks.sustained.report import median_of


@pytest.fixture
def report(tmp_path, monkeypatch):
    """The published run, as if it had five rounds. Publishing writes to copies."""
    for module, name in ((publish, "DATA"), (publish, "CHART"), (publish, "README"), (sections, "PAGE")):
        monkeypatch.setattr(module, name, tmp_path / shutil.copy(getattr(module, name), tmp_path))
    found = json.loads(publish.DATA.read_text())
    for run in found.values():
        run["options"]["runs"] = 5
    return found


def test_the_page_and_the_headline_show_the_stored_run():
    stored = json.loads(publish.DATA.read_text())
    assert publish.tables(stored) in sections.PAGE.read_text()
    assert publish.headline(stored["postgresql"]) in publish.README.read_text()


def test_one_command_writes_every_section_of_the_page():
    assert sorted(re.findall(r"<!-- (\w+) -->", sections.PAGE.read_text())) == sorted(page.COMMANDS)


def test_a_run_replaces_the_figures_of_all_databases(report):
    assert "| jobs/s | PostgreSQL | MySQL |" in sections.PAGE.read_text()
    publish.publish({"postgresql": report["postgresql"]})
    assert list(json.loads(publish.DATA.read_text())) == ["postgresql"]
    assert "| jobs/s | PostgreSQL | MySQL |" not in sections.PAGE.read_text()


@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (lambda run: run["options"].update(runs=4), "5 rounds"),
        (lambda run: run["options"].update(against=["HEAD"]), "--against"),
        (lambda run: run.update(disk="not waited for"), "--no-fsync"),
        (lambda run: run.update(figures=[]), "headline"),
    ],
)
def test_an_unfit_run_is_not_published(report, spoil, words):
    before = sections.PAGE.read_text()
    spoil(report["postgresql"])
    with pytest.raises(SystemExit, match=words):
        publish.publish(report)
    assert sections.PAGE.read_text() == before


def test_a_smaller_benchmark_publishes_the_medians_of_enough_rounds(report, monkeypatch):
    monkeypatch.setattr(sys, "argv", ["shards", "--publish", "--rounds", "4"])
    with pytest.raises(SystemExit, match="5 rounds"):
        sections.parse_arguments(argparse.ArgumentParser())
    monkeypatch.setattr(sys, "argv", ["shards", "--publish"])
    with sections.medians("shards", sections.parse_arguments(argparse.ArgumentParser())) as found:
        for value in (100, 900, 300, 200, 400):
            found.add("row", "column", value)
    assert "<!-- shards -->\n\n|  | column |\n| --- | --- |\n| row | 300 |\n\nMedians of 5 rounds." in sections.PAGE.read_text()


def test_a_cell_shows_the_median_of_each_part_in_the_order_of_the_first_round():
    found = sections.Medians()
    for part, value in (("without", 100), ("with", 900), ("with", 700), ("without", 300)):
        found.add("row", "column", value, part)
    assert found.as_markdown().endswith("| row | 200/800 |")


def test_the_sustained_load_takes_the_median_of_each_figure():
    rounds = [[{"kind": "plain", "windows": [{"backlog": a}, {"backlog": b}]}] for a, b in ((1, 70), (9, 50), (2, 10))]
    assert median_of(rounds) == [{"kind": "plain", "windows": [{"backlog": 2}, {"backlog": 50}]}]


@pytest.mark.parametrize(("code", "sections", "words"), [("abc with changes", [], "commit the changes"), ("abc", ["none"], "unknown")])
def test_the_page_is_measured_on_a_commit_and_has_only_its_sections(monkeypatch, capsys, code, sections, words):
    monkeypatch.setattr(page, "commit", lambda: code)
    monkeypatch.setattr(page, "COMMANDS", {})
    monkeypatch.setattr(sys, "argv", ["page", *sections])
    with pytest.raises(SystemExit):
        page.main()
    assert words in capsys.readouterr().err


@pytest.mark.slow
def test_every_kind_of_job_is_drained(tmp_path):
    code = f"import pathlib, benchmarks.__main__ as bench; bench.RESULTS = pathlib.Path({str(tmp_path)!r}); bench.main()"
    options = "--only sqlite --workload transactional options --contestant sqlqueue --runs 1 --jobs 200 --writing 50"
    subprocess.run([sys.executable, "-c", code, *options.split()], cwd=publish.ROOT, check=True)
    (result,) = tmp_path.glob("*.json")
    assert {figure["workload"] for figure in json.loads(result.read_text())["sqlite"]["figures"]} > {kind.title for kind in KINDS}


@pytest.mark.parametrize(("arguments", "words"), [("--publish --against HEAD", "cannot be published"), ("round", "unknown shape")])
def test_the_shapes_refuse_an_unfit_run(monkeypatch, capsys, arguments, words):
    monkeypatch.setattr(sys, "argv", ["shapes", *arguments.split()])
    with pytest.raises(SystemExit):
        read_arguments()
    assert words in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("name", SHAPES)
def test_the_drain_of_a_shape_ends_when_its_outcomes_are_written(queue, database, name):
    found = sections.Medians()
    measure_drain(found, Contestant("ours"), database.url, name, 30)
    assert ["is down" in job.last_error for job in queue.find()] == [True] * 30 * (name == "retrying")
    assert len(queue.failed.list()) == 30 * name.startswith("failing")
    if name == "plain":
        measure_first_push(found, Contestant("ours"), database.url)
        assert "modules of the queue" in found.as_markdown()


@pytest.mark.slow
@pytest.mark.databases("postgresql")
def test_the_benchmark_of_output_measures_each_row(fresh_database, monkeypatch):
    monkeypatch.setattr(output, "PACES", {"a pace": output.Load(jobs=1, values=3, pause=0.01)})
    monkeypatch.setattr(output, "FOLLOWED", output.Load(jobs=2, values=1, pause=0.5))
    found, delays = sections.Medians(), defaultdict(list)
    output.measure(found, delays, "sqlqueue", fresh_database.url, argparse.Namespace(values=40, each=2, followers=10))
    assert (len(found.cells), len(delays["a pace", "sqlqueue"])) == (5, 3)
