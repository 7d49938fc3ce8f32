"""
Commands, metrics and the dashboard cover all shards, and name one that does not answer.
"""

from __future__ import annotations

import json
import re
import socket

import click
import pytest
import sqlalchemy as sa
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient

from sqlqueue import Queue, Worker, migrations
from sqlqueue.prometheus import Metrics
from sqlqueue.testing import Clock
from sqlqueue.web import dashboard
from tests.support.apps import sharded_shop as shop
from tests.support.apps.sharded_shop import cli
from tests.support.cli import run
from tests.support.internals import wait_for_shards
from tests.support.workers import eventually

pytestmark = [pytest.mark.databases("sqlite"), pytest.mark.integration]


@pytest.fixture
def queue(deploy):
    """With a failed job on each shard, one waiting job on eu and two on us."""
    for name in ("eu", "us"):
        cli(f"push fail --shard {name}")
    deploy().drain()
    for name in ("eu", "us", "us"):
        cli(f"push write --shard {name}")
    return deploy()


@pytest.mark.parametrize("command", ["failed retry --all", "failed forget --all --yes", "clear default --force"])
def test_a_bulk_command_leaves_what_reaches_a_later_shard_meanwhile(queue, monkeypatch, command):
    def meanwhile(text="", **options):
        said.append(text)
        if text == "-- shard us":
            with us.begin() as session:
                late.extend(us.push_named(session, "write", {}).id for _ in range(2))
            us.cancel(late[0])

    us = queue.shard("us")
    late = []
    said = []
    Clock(queue).advance(1)
    monkeypatch.setattr(click, "echo", meanwhile)
    cli(command)
    assert [us.lookup(id).state for id in late] == ["failed", "pending"]
    assert "had been cancelled" not in "".join(said)


def test_changes_on_all_shards_are_one_json_value(queue):
    def ask(line):
        return json.loads(cli(f"{line} --json").stdout)

    Clock(queue).advance(1)
    report = ask("failed retry --all --dry-run")
    assert (report["changed"], report["dry_run"], report["shards"]["us"]["changed"], report["failed_shards"]) == (2, True, 1, {})
    assert ask("jobs cancel --name unknown")["shards"].keys() == {"eu", "us"}
    assert ask("pause mail")["paused"] == ["mail"]
    assert ask("migrate")["version"] == migrations.VERSION
    assert [pushed["shard"] for pushed in ask("schedules run yearly")["pushed"]] == ["eu"]
    declined = run("failed", "forget", "--all", "--json", input="y\nn\n")
    assert (declined.exit_code, json.loads(declined.stdout)["changed"], queue.shard("us").failed.count()) == (1, 1, 1)


def test_json_does_not_change_the_exit_code_on_shards(queue, deploy, tmp_path):
    assert json.loads(cli("health --json", 1).stdout)["healthy"] is False
    deploy(asia=f"sqlite:///{tmp_path}/missing.db")
    report = json.loads(cli("clear default --force --json", 1).stdout)
    assert (report["changed"], list(report["failed_shards"])) == (3, ["asia"])


def test_a_rerun_takes_what_had_finished_on_each_shard_at_its_start(queue, monkeypatch):
    def meanwhile(text="", **options):
        if text == "-- shard us":
            Clock(queue).advance(1)
            queue.drain()  # a further job of us, and the rerun of eu

    queue.route("write", keep=60)
    queue.drain()
    cli("push write --shard us")
    report = json.loads(cli("jobs rerun --name write --json --dry-run").stdout)
    assert (report["changed"], report["dry_run"], report["shards"]["us"]["changed"]) == (3, True, 2)
    with monkeypatch.context() as patch:
        patch.setattr(click, "echo", meanwhile)
        cli("jobs rerun --name write")
    assert [queue.shard(name).pending() for name in queue.shards] == [0, 2]
    report = json.loads(cli("jobs rerun --name write --json").stdout)
    assert [job["shard"] for job in report["pushed"]] == ["eu", "us", "us", "us"]


def test_a_retry_moves_the_jobs_of_every_shard(queue):
    assert cli("failed retry --all --to-queue new").output.count("no live worker takes jobs from the queue new") == 2
    assert [queue.shard(name).pending("new") for name in queue.shards] == [1, 1]


def test_status_has_each_shard_and_the_total(queue):
    output = cli("status").output
    assert re.findall(r"^-- shard (\w+)\n.*\ndefault +(\d)", output, re.MULTILINE) == [("eu", "1"), ("us", "2")]
    assert output.endswith("total: pending 3, running 0, delayed 0, retrying 0, blocked 0, failed 2, cancelled 0, workers 0\n")
    cli("pause default")
    report = json.loads(cli("status --json").stdout)
    assert (report["total"], report["failed"], report["paused"], report["failed_shards"]) == (3, 2, ["default"], {})
    assert [(row["shard"], row["pending"]) for row in report["queues"]] == [("eu", 1), ("us", 2)]
    assert report["shards"]["us"]["total"] == json.loads(cli("status --json --shard us").stdout)["total"] == 2


def test_shards_may_be_separated_by_commas(queue):
    totals = [json.loads(cli(f"status --json --shard {names}").stdout)["total"] for names in ("eu,us", "us,")]
    assert totals == [3, 2]
    assert "--shard names no shard" in cli("status --shard ,", 2).output


def test_lists_and_changes_cover_all_shards_or_the_chosen_ones(queue):
    assert [(job["shard"], job["id"]) for job in json.loads(cli("jobs list --json").stdout)] == [("eu", 2), ("us", 3), ("us", 2)]
    for command, total in (
        ("jobs list", "listed 3"),
        ("failed list", "listed 2"),
        ("batches list", "listed 0"),
        ("schedules list", "listed 0"),
        ("workers", "alive 0, dead 0"),
        ("failed retry --name fail", "put back 2"),
    ):
        assert cli(command).output.endswith(f"\ntotal: {total}\n")
    cli("pause default")
    assert cli("resume default --shard us").output == "default resumed\n"
    assert [queue.shard(name).paused() for name in queue.shards] == [["default"], []]
    findings = cli("doctor", 1).output
    assert re.search(r"shard eu\n.*paused.*shard us\n.*no live worker", findings, re.DOTALL)
    assert findings.endswith(f"total: problems {findings.count('    run: ')}\n")


@pytest.mark.parametrize(
    "command",
    [
        *("jobs show 2", "jobs cancel 2", "jobs run 2", "jobs list --before-id 3", "jobs list --batch 1", "batches cancel 1"),
        *("failed show 1", "failed retry 1", "failed forget --id 1", "jobs cancel 2 --shard eu --shard us"),
        *("jobs rerun 1", "jobs rerun --name write --after-id 1"),
        *("push write", "status --watch", "work --once"),
    ],
)
def test_what_needs_one_shard_is_refused_without_it(deploy, command):
    assert "--shard: eu, us" in cli(command, 2).output


@pytest.mark.parametrize("command", ["pause a,b", "failed retry", "failed forget", "reencrypt", "jobs list --queue a,b"])
def test_wrong_usage_exits_2_as_on_one_shard(deploy, command):
    assert cli(command, 2).stderr.endswith(cli(f"{command} --shard eu", 2).stderr)


@pytest.mark.databases("postgresql")
def test_doctor_names_shards_that_have_the_same_tables(engines, monkeypatch):
    eu, us = engines.values()
    arguments, keywords = eu.dialect.create_connect_args(eu.url)
    alike = sa.create_engine(us.url, creator=lambda: eu.dialect.connect(*arguments, **keywords))
    monkeypatch.setenv("SQLQUEUE_APP", "tests.support.apps.sharded_shop:given")
    monkeypatch.setattr(shop, "given", Queue(shards={"eu": eu, "twin": sa.create_engine(eu.url), "us": us}), raising=False)
    assert re.findall(r"shards (.*) have the same tables", cli("doctor", 1).output) == ["eu and twin"] * 2
    monkeypatch.setattr(shop, "given", Queue(shards={"eu": alike, "us": us}))
    assert "no problems" in cli("doctor --shard us").output
    assert shop.given.shard("us").workers() == []


@pytest.mark.databases("postgresql")
def test_doctor_does_not_take_a_shard_for_a_forgotten_schema(fresh_database, monkeypatch):
    engine = sa.create_engine(fresh_database.url)
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE SCHEMA eu; CREATE SCHEMA us")
    queue = Queue(shards={name: engine.execution_options(schema_translate_map={None: name}) for name in ("eu", "us")})
    queue.job(name="write")(shop.write)
    monkeypatch.setenv("SQLQUEUE_APP", "tests.support.apps.sharded_shop:given")
    monkeypatch.setattr(shop, "given", queue, raising=False)
    cli("migrate")
    cli("push write --shard us")
    assert re.search(r"eu\nno problems.*us\njobs are pending on the queue.*total: problems 1", cli("doctor", 1).output, re.DOTALL)


def test_fair_keys_are_listed_for_each_shard(deploy):
    for name in ("eu", "us", "us"):
        cli(f"push write --fair-by acme --shard {name}")
    assert [(row["shard"], row["fair_by"], row["pending"]) for row in json.loads(cli("jobs keys --json").stdout)] == [
        ("eu", "acme", 1),
        ("us", "acme", 2),
    ]


def test_an_id_means_the_job_of_the_named_shard(queue):
    cli("jobs cancel 2 --shard us")
    assert [queue.shard(name).failed.count() for name in queue.shards] == [1, 2]


def test_wrong_shards_and_urls_are_named(deploy, urls, monkeypatch):
    assert "one of eu, us" in cli("status --shard ue", 2).output
    assert "--url: this queue has shards" in cli(f"status --url {urls['eu']}", 2).output
    monkeypatch.delenv("SQLQUEUE_APP")
    assert "no shards" in cli(f"status --url {urls['eu']} --shard eu", 2).output
    assert cli(f"status --url {urls['eu']}").stderr == ""
    assert "only the last --url is used" in cli(f"status --url sqlite:///missing.db --url {urls['us']}").stderr


def test_a_schedule_is_found_on_the_shard_that_has_it(queue):
    assert "pushed yearly" in cli("schedules run yearly").stdout
    assert [queue.shard(name).size("default") for name in queue.shards] == [2, 2]
    cli("schedules run daily", 1)


def test_migrate_goes_on_after_a_shard_that_is_down(deploy, down, tmp_path):
    deploy(asia=down, new=f"sqlite:///{tmp_path}/new.db")
    assert "there is no database" in cli("status --shard new --shard eu", 1).stderr
    assert "-- shard new\ncreated the tables" in cli("migrate --shard asia --shard new", 1).stdout
    cli("status --shard new")


@pytest.mark.databases("sqlite")
def test_reencrypt_fails_while_one_shard_needs_the_old_key(deploy, monkeypatch):
    old, new = (f"{letter * 42}A=" for letter in "bc")
    monkeypatch.setenv("SHOP_KEYS", old)
    cli("""push log_in {"password":"s3cret"} --shard eu""")
    with shop.create() as app:
        assert app.shard("eu").claim()
    monkeypatch.setenv("SHOP_KEYS", f"{new} {old}")
    assert cli("reencrypt", 1).stdout.endswith("total: rewritten 0, uses of encryption_keys[1] 1\n")
    cli("reencrypt --shard us")


@pytest.mark.databases("sqlite", "postgresql")
def test_reencrypt_covers_all_shards_and_never_lets_a_key_go_for_one(deploy, down, monkeypatch):
    old, new = (f"{letter * 42}A=" for letter in "bc")
    monkeypatch.setenv("SHOP_KEYS", old)
    for name in ("eu", "us"):
        cli(f"""push log_in {{"password":"s3cret"}} --shard {name}""")
    monkeypatch.setenv("SHOP_KEYS", new)
    report = json.loads(cli("reencrypt --json", 1).stdout)
    assert [place.partition(":")[0] for place in report["unreadable"]] == list(report["failed_shards"]) == ["eu", "us"]
    monkeypatch.setenv("SHOP_KEYS", f"{new} {old}")
    deploy(asia=down)
    output = cli("reencrypt", 1).stdout
    assert "can be removed" not in output
    assert output.endswith("total without asia: rewritten 2, uses of encryption_keys[1] 0\n")
    monkeypatch.setenv("SHOP_KEYS", new)
    deploy()
    with shop.create() as app:
        assert app.drain().counts == {"done": 2}


def test_a_shard_that_is_down_is_named_and_not_counted(queue, deploy, down):
    deploy(asia=down)
    result = cli("status", 1)
    assert "shard asia: the database cannot be reached" in result.stderr
    assert "total without asia: pending 3" in result.stdout
    assert "secret" not in result.output
    assert list(json.loads(cli("status --json", 1).stdout)["failed_shards"]) == ["asia"]
    cli("pause default", 1)
    assert queue.shard("us").paused() == ["default"]


def test_a_report_does_not_wait_for_a_shard_that_is_silent(deploy, monkeypatch):
    pytest.importorskip("psycopg")
    wait_for_shards(monkeypatch, 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        deploy(a=f"postgresql://shop@127.0.0.1:{port}/a", b=f"postgresql://shop@127.0.0.1:{port}/b")
        assert cli("status --shard a --shard b", 1).stderr.count("has not answered within") == 2


def test_health_needs_a_worker_on_one_shard(queue, deploy, down):
    deploy(asia=down)
    cli("health", 1)
    worker = Worker(queue.shard("us"), "other", queue_factory=shop.create)
    worker.start()
    eventually(queue.shard("us").workers)
    assert "shard asia" in cli("health").stderr
    worker.stop()


def test_metrics_have_a_label_and_no_counts_for_a_shard_that_is_down(queue, deploy, down):
    deploy(asia=down)
    with shop.create() as app:
        value, only_eu = Metrics(app).registry.get_sample_value, Metrics(app.shard("eu")).registry.get_sample_value
        assert [value("sqlqueue_database_up", {"shard": name}) for name in app.shards] == [0, 1, 1]
        assert [value("sqlqueue_jobs", {"queue": "default", "state": "pending", "shard": name}) for name in app.shards] == [None, 1, 2]
        app.shard("us").drain()
        done = {"name": "write", "status": "done"}
        assert [value("sqlqueue_runs_total", done | {"shard": name}) for name in app.shards] == [0, 0, 2]
        assert [only_eu("sqlqueue_runs_total", done | {"shard": name}) for name in app.shards] == [None, 0, None]


def test_the_dashboard_has_an_overview_of_all_and_the_usual_pages_for_each(queue, deploy, down, caplog):
    caplog.set_level("INFO", "sqlqueue")
    deploy(asia=down)
    with shop.create() as app:
        client = TestClient(Starlette(routes=[Mount("/admin", dashboard(app, authorize=lambda request: "ann"))]))
        overview = " ".join(re.sub("<[^>]*>", " ", client.get("/admin/").text).split())
        assert "asia not counted the database is unreachable" in overview
        assert re.search(r"eu no worker 1 0 0 0 0 1 0 \d+ s 0 us no worker 2 0 0 0 0 1 0 \d+ s 0 Total without asia 3\+", overview)
        page = client.get("/admin/shards/us/jobs/2").text
        assert 'href="/admin/shards/eu/jobs"' in page
        assert 'action="/admin/shards/us/jobs/2/cancel"' in page
        form = {"token": re.search(r'name="token" value="([^"]+)"', page)[1], "back": "/jobs"}
        assert "use queue.shard" in client.post("/admin/jobs/2/cancel", data=form).text
        assert client.post("/admin/shards/us/jobs/2/cancel", data=form).url.path == "/admin/shards/us/jobs"
        assert "shard us: dashboard: ann: " in caplog.text
        assert [app.shard(name).failed.count() for name in ("eu", "us")] == [1, 2]
        paths = ("shards/eu/", "shards/eu/static/style.css", "shards/asia/", "shards/ue/", "jobs/2")
        assert [client.get(f"/admin/{path}").status_code for path in paths] == [200, 200, 503, 404, 404]
        assert (
            TestClient(dashboard(app.shard("eu"), authorize=lambda request: "ann", read_only=True)).get("/shards/us/jobs/2").status_code
            == 404
        )
