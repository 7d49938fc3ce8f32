"""
`sqlqueue work` beside the application's logging, output and metrics.
"""

from __future__ import annotations

import io
import json
import logging
import subprocess
import sys
import urllib.request
from collections.abc import Callable

import pytest

from sqlqueue import Queue
from sqlqueue.logs import JobFilter, JSONFormatter
from tests.support.hosts import Host, Program
from tests.support.metrics import samples
from tests.support.workers import eventually, push

pytestmark = pytest.mark.databases("sqlite")

APP = """
import logging, os, warnings
from prometheus_client import Counter, Gauge, Histogram
from sqlqueue import Queue

queue, log = Queue(), logging.getLogger("shop")
mails, sizes = Counter("mails", "Mails.", ["kind"]), Histogram("sizes", "Sizes.")
busy = Gauge("busy", "Busy.", multiprocess_mode="livesum")

@queue.job(name="talk")
def talk():
    log.info("hello", extra={"order": 7})
    logging.error("through the root logger")
    log.info("hello again")
    warnings.warn("careful")
    raise ValueError("no stamp")

@queue.job(name="configure")
def configure():
    logging.basicConfig(filename="app.log")

@queue.job(name="count")
def count():
    print("counted")
    mails.labels("receipt").inc()
    sizes.observe(3)

@queue.job(name="count_apart", isolated=True)
def count_apart(die: bool = False):
    count()
    if die:
        busy.inc()
        os._exit(1)
"""


def work(host: Host, options: str = "", setup: str = "") -> Program:
    (host.folder / "talking.py").write_text(f"{APP}\n{setup}\n")
    return host.work(f"--app talking:queue --concurrency 1 {options}")


def talk(host: Host, options: str = "", setup: str = "") -> str:
    host.push("talk", max_attempts=1)
    worker = work(host, f"--stop-when-empty {options}", setup)
    assert worker.wait() == 0
    return worker.log


@pytest.mark.parametrize("is_late", [False, True])
def test_failures_reach_the_file_of_the_application_and_stderr(host: Host, is_late: bool) -> None:
    if is_late:
        host.push("configure")
    printed = talk(host, setup="" if is_late else "configure()")
    assert printed.count("talk in") == (host.folder / "app.log").read_text().count("talk in") == 1


def test_nothing_is_printed_twice_if_the_application_prints_its_log(host: Host) -> None:
    printed = talk(host, setup="logging.basicConfig(level='INFO', format='mine %(message)s')")
    assert printed.count("mine failed 1 talk") == printed.count("talk in") == printed.count("hello again") == 1


def test_the_text_log_names_the_job_of_a_line(host: Host) -> None:
    printed = talk(host)
    for line in ("INFO shop [1 talk] hello\n", "ERROR root [1 talk] through", "INFO shop [1 talk] hello again\n", " failed 1 talk"):
        assert printed.count(line) == 1


@pytest.mark.parametrize(("options", "setup"), [("", ""), ("--isolated", ""), ("--processes 1", ""), ("", "logging.basicConfig(level=20)")])
def test_every_line_is_json_and_names_its_job(host: Host, options: str, setup: str) -> None:
    """H2 for logging."""
    lines = [json.loads(line) for line in talk(host, f"--log-format json {options}", setup).splitlines()]
    # Sorted: a child writes some lines itself, and passes others to the worker.
    of_job = sorted((line for line in lines if line["logger"] != "sqlqueue"), key=lambda line: (line["logger"], line["message"]))
    assert [line["logger"] for line in of_job] == ["py.warnings", "root", "shop", "shop", "sqlqueue.jobs"]
    assert {(line["job_id"], line["job_name"], line["queue"], line["attempt"]) for line in of_job} == {(1, "talk", "default", 1)}
    assert (of_job[2]["order"], of_job[-1]["error"]) == (7, "ValueError")
    assert not any("job_id" in line for line in lines if line not in of_job)


NOISY = """
import flask, threading
web = flask.Flask("web")
own = logging.getLogger("own")
own.addHandler(logging.StreamHandler())
own.warning("own at import")
log.warning("shop at import")
warnings.warn("warning at import")

@queue.job(name="noisy")
def noisy():
    web.logger.warning("from flask")
    (thread := threading.Thread(target=lambda: 1 / 0)).start()
    thread.join()
    type("Broken", (), {"__del__": lambda self: [][0]})()
"""


@pytest.mark.parametrize("options", ["", "--isolated", "--processes 1 --metrics-port 0"])
def test_other_loggers_the_import_and_uncaught_errors_are_json_too(host: Host, options: str) -> None:
    host.push("noisy")
    worker = work(host, f"--log-format json --stop-when-empty {options}", NOISY)
    assert worker.wait() == 0
    lines = [json.loads(line) for line in worker.log.splitlines()]
    assert [(line["logger"], line["job_name"]) for line in lines if line["message"] == "from flask"] == [("web", "noisy")]
    assert {line["logger"] for line in lines if " at import" in line["message"]} == {"own", "shop", "py.warnings"}
    assert [line["error"] for line in lines if "error" in line] == ["ZeroDivisionError", "IndexError"]


@pytest.mark.parametrize(
    ("options", "setup", "code", "words"),
    [
        ("--processes 1", "1 / 0", 2, "ZeroDivisionError"),
        ("--url a --url b --lease soon", "", 2, "only the last --url"),
        ("", "os.kill(os.getpid(), 15)", 0, "stopped (SIGTERM)"),
        ("", "import sqlqueue; sqlqueue.Worker.run = lambda self: 1 / 0", 1, "ZeroDivisionError"),
    ],
)
def test_the_last_words_of_a_process_are_json(host: Host, options: str, setup: str, code: int, words: str) -> None:
    worker = work(host, f"{options} --log-format=JSON", setup)
    assert worker.wait() == code
    assert all(json.loads(line).keys() >= {"time", "level", "logger", "message"} for line in worker.log.splitlines())
    assert words in worker.log


def test_the_filter_and_the_formatter_serve_any_handler(queue: Queue) -> None:
    text, as_json = logging.StreamHandler(io.StringIO()), logging.StreamHandler(io.StringIO())
    text.addFilter(JobFilter())
    text.setFormatter(logging.Formatter("%(job_name)s %(attempt)s %(message)s"))
    as_json.setFormatter(JSONFormatter())
    log = logging.Logger("shop")
    log.handlers = [as_json, text]

    @queue.job(name="talk")
    async def talk() -> None:
        log.info("inside", extra={"odd": {(1, 2): float("nan")}, "level": "mine"})

    push(queue, "talk")
    queue.drain().assert_all_done()
    log.info("outside")
    assert text.stream.getvalue() == "talk 1 inside\nNone None outside\n"
    inside, outside = map(json.loads, as_json.stream.getvalue().splitlines())
    assert (inside["job_name"], inside["level"], inside["odd"]) == ("talk", "info", "{(1, 2): nan}")
    assert set(outside) == {"time", "level", "logger", "message"}


def test_what_a_handler_prints_is_written_at_once(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    host.push("count")
    worker = work(host, "--verbose")
    worker.await_log("done 1 count")
    assert "counted\n" in worker.log


@pytest.mark.slow
@pytest.mark.parametrize(("options", "has_directory"), [("", False), ("--processes 2", False), ("", True)])
def test_the_metrics_of_handlers_are_served_and_summed(
    host: Host, monkeypatch: pytest.MonkeyPatch, options: str, has_directory: bool
) -> None:
    """H2 for metrics."""
    if has_directory:
        monkeypatch.setenv("PROMETHEUS_MULTIPROC_DIR", str(host.folder / "new"))
    host.push("count")
    host.push("count_apart", {"die": True}, max_attempts=1)
    host.push("count_apart")
    worker = work(host, f"--metrics-port 0 --verbose {options}")
    (port,) = worker.await_log(r"served on port (\d+)")
    worker.await_log(r"(done|failed) \d count", 3)

    def scrape() -> str:
        return urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read().decode()

    eventually(lambda: samples(scrape()).get(("sqlqueue_runs_total", "count", "done")) == 1)
    found = samples(page := scrape())
    assert (found["mails_total", "receipt"], found["sizes_count",], found["sizes_bucket", "5.0"], found["sizes_sum",]) == (3, 3, 3, 9)
    assert found["busy",] == 0
    assert page.count("# TYPE sqlqueue_runs_total") == page.count("# TYPE mails_total") == 1
    assert worker.stop() == 0


def scraper(worker: Program) -> Callable[[], dict[tuple[str, ...], float]]:
    (port,) = worker.await_log(r"served on port (\d+)")
    return lambda: samples(urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read().decode())


@pytest.mark.parametrize("options", ["", "--fork", "--processes 1 --max-jobs 2"])
def test_counts_outlast_the_processes_that_made_them(host: Host, options: str) -> None:
    worker = work(host, f"--metrics-port 0 --verbose {options}")
    scrape = scraper(worker)
    for count, (name, payload) in enumerate([("count_apart", {"die": True}), ("count", {})] * 2, 1):
        worker.await_log(f"(done|failed) {host.push(name, payload, max_attempts=1)} {name}")
        found = scrape()
        assert (found["mails_total", "receipt"], found["sizes_count",], found["busy",]) == (count, count, 0)


@pytest.mark.skipif(sys.platform != "linux", reason="systemd runs on Linux")
def test_the_temporary_directory_is_locked_against_cleaning_and_removed_at_the_end(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    (temporary := host.folder / "tmp").mkdir()
    monkeypatch.setenv("TMPDIR", str(temporary))
    worker = work(host, "--processes 1 --metrics-port 0")
    worker.await_workers()
    [directory] = temporary.glob("sqlqueue-metrics-*")
    assert subprocess.run(["flock", "--exclusive", "--nonblock", "--conflict-exit-code=9", directory, "true"], check=False).returncode == 9
    assert worker.stop() == 0
    assert not list(temporary.iterdir())


GAUGES = """
MODES = ["all", "liveall", "sum", "livesum", "max", "livemax", "min", "livemin", "mostrecent", "livemostrecent"]
gauges = [Gauge(f"level_{mode}", "Level.", multiprocess_mode=mode) for mode in MODES]

def set_level(level: int | None = None, die: bool = False):
    for gauge in gauges if level else ():
        gauge.set(level)
    if die:
        os._exit(1)

queue.job(name="here")(set_level)
queue.job(name="apart", isolated=True)(set_level)
"""


@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_gauges_follow_their_multiprocess_mode(host: Host, options: str) -> None:
    worker = work(host, f"--metrics-port 0 --verbose {options}", GAUGES)
    scrape = scraper(worker)

    def levels_after(name: str, **payload: object) -> list[object]:
        worker.await_log(f"(done|failed) {host.push(name, payload, max_attempts=1)} {name}")
        found = sorted((value, key[0]) for key, value in scrape().items())
        modes = ("all", "sum", "max", "min", "mostrecent")
        return [[[value for value, name in found if name == f"level_{live}{mode}"] for mode in modes] for live in ("", "live")]

    def recent(own: int, children: int, newest: int) -> list[int]:
        return [newest] if options else sorted([own, children])

    assert levels_after("here", level=5) == [[[5], [5], [5], [5], [5]]] * 2
    assert levels_after("apart") == [[[0, 5], [5], [5], [0], recent(5, 0, 5)]] * 2
    assert levels_after("apart", level=7, die=True) == [[[5, 7], [12], [7], [5], recent(5, 7, 7)], [[5], [5], [5], [5], [5]]]
    assert levels_after("here", level=2) == [[[2, 7], [9], [7], [2], recent(2, 7, 2)], [[2], [2], [2], [2], [2]]]


@pytest.mark.parametrize("options", ["", "--isolated"])
def test_a_worker_prints_a_repeated_traceback_once(host: Host, options: str) -> None:
    for _ in range(2):
        host.push("divide", max_attempts=1)
    worker = work(host, f"--stop-when-empty {options}", "queue.job(name='divide')(lambda: 1 / 0)")
    assert worker.wait() == 0
    assert (worker.log.count("Traceback"), worker.log.count("(same traceback as job 1)")) == (1, 1)
