"""
Fixtures, and which databases the tests run on.

A test that takes `server`, `database`, `engine`, `observer` or `queue` runs once on each database. SQLQUEUE_TEST_DATABASES=sqlite,mysql
restricts them, SQLQUEUE_TEST_REQUIRE=postgresql,mysql turns a missing one into an error, `@pytest.mark.databases("mysql", "mariadb")`
restricts one test. A test that stops a server or changes its settings is marked `own_server`: others may use the common one meanwhile.

These marks are added here, and CONTRIBUTING.md says which command runs them:

    integration    The test is `slow`, or uses a database server or one of `INTEGRATION_FIXTURES`. Other expensive tests set it themselves.
    slow           A test that is marked `explore` by hand. Other slow tests set it themselves.
    core           A test of the folders in `levels.CORE` that is not `integration`.
    every_version  A test of `levels.ON_EVERY_VERSION`, or one about locks or races.
    release_only   A case that `sampled` or SQLQUEUE_TEST_ROTATION leaves out.
    explore        A repetition of an `any_database` test on a further database.

SQLQUEUE_TEST_PART=2/5 runs the second of five parts of the selected cases.
"""

from __future__ import annotations

import faulthandler
import gc
import logging
import os
import re
import shutil
import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any
from weakref import WeakSet

import pytest
from sqlalchemy import Connection, Engine, create_engine, event
from sqlalchemy.pool import QueuePool

from tests.support.levels import (
    NOT_IN_GATE,
    cases_in_part,
    is_in_core,
    is_simulation,
    out_of_rotation,
    runs_on_every_version,
    slow_out_of_rotation,
)
from tests.support.sampling import left_out
from tests.support.servers import NAMES, Database, Server, Servers, never_wait_long
from tests.support.startup import python_path

if TYPE_CHECKING:
    from sqlqueue import Queue, Worker
    from tests.support.releases import Release
    from tests.support.reuse import Reuse

# Failed assertions of helpers show their values too. A module that is already imported can no longer be rewritten.
HELPERS = {f"tests.support.{path.stem}" for path in Path(__file__).with_name("support").glob("*.py")}
pytest.register_assert_rewrite(*HELPERS.difference(sys.modules))

INTEGRATION_FIXTURES = {"browser", "host", "site"}
"""They start processes."""

NOT_FAST = {"integration", "slow", "compatibility", "chaos", "release_only", "explore"}
KILLING = ("tests/chaos", "tests/processes", "test_poison.py", "test_limits_processes.py")
TAKES_SHORTCUTS = os.environ.get("SQLQUEUE_TEST_REUSE") != "0"

SERVERS = pytest.StashKey[Servers]()
FIRST = pytest.StashKey[str | None]()
WANTED = pytest.StashKey[list[str]]()
VERSIONS = pytest.StashKey[dict[str, str]]()
STDERR = pytest.StashKey[int]()


def names_in(variable: str, default: str = "") -> list[str]:
    names = [name.strip() for name in os.environ.get(variable, default).split(",") if name.strip()]
    if unknown := sorted(set(names) - set(NAMES)):
        pytest.exit(f"{variable}: unknown database {', '.join(unknown)} (known: {', '.join(NAMES)})", returncode=1)
    return [name for name in NAMES if name in names]


def check_rotation_and_part() -> None:
    if (rotation := os.environ.get("SQLQUEUE_TEST_ROTATION")) and not rotation.isdecimal():
        pytest.exit(f"SQLQUEUE_TEST_ROTATION: expected a number such as 7, not {rotation!r}", returncode=1)
    if part := os.environ.get("SQLQUEUE_TEST_PART"):
        numbers = re.fullmatch(r"(\d+)/(\d+)", part)
        if not numbers or not 1 <= int(numbers[1]) <= int(numbers[2]):
            pytest.exit(f"SQLQUEUE_TEST_PART: expected a part such as 2/5, not {part!r}", returncode=1)


def pytest_configure(config: pytest.Config) -> None:
    check_rotation_and_part()
    config.stash[STDERR] = os.dup(2)  # what a test writes to the original is captured, and lost if the process exits
    # Many tests start Python processes: where nothing keeps what was compiled, each of them compiles everything again.
    sys.dont_write_bytecode = False
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ["PYTHONPATH"] = python_path(*filter(None, [os.environ.get("PYTHONPATH")]))
    # PyMySQL loads the machine's certificates for each connection, a tenth of a second; our own servers show it none.
    # For the processes that tests start, too.
    if not any(os.environ.get(f"SQLQUEUE_TEST_{name.upper()}_URL") for name in NAMES):
        os.environ.update({"SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": os.devnull})
    selected = names_in("SQLQUEUE_TEST_DATABASES", ",".join(NAMES))
    told: dict[str, str] = getattr(config, "workerinput", {})
    servers = Servers(os.environ, told.get("servers"), root=os.environ.get("PYTEST_DEBUG_TEMPROOT"), cheap_logins=TAKES_SHORTCUTS)
    config.stash[SERVERS] = servers
    config.stash[VERSIONS] = {}
    config.stash[FIRST] = next((name for name in selected if not servers.missing(name)), None)
    config.add_cleanup(servers.close)
    for name in names_in("SQLQUEUE_TEST_REQUIRE"):
        reason = servers.missing(name) if name in selected else "left out by SQLQUEUE_TEST_DATABASES"
        if reason:
            pytest.exit(f"SQLQUEUE_TEST_REQUIRE: {name} cannot be tested: {reason}", returncode=1)
    if config.getoption("numprocesses", None):
        servers.start_for_others(selected)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> int | None:
    if os.environ.get("PYTEST_XDIST_AUTO_NUM_WORKERS"):
        return None  # xdist reads it
    cores = os.process_cpu_count() or 1
    # Outside the core, tests wait for a server, a lock or a process half of the time.
    processes = cores if config.getoption("markexpr") == "core" else 2 * cores
    return min(processes, 8)  # each process may start servers of its own


def pytest_report_header() -> list[str]:
    return [f"{name}={os.environ[name]}" for name in ("SQLQUEUE_TEST_ROTATION", "SQLQUEUE_TEST_PART") if os.environ.get(name)]


@pytest.hookimpl(optionalhook=True)  # of pytest-xdist, which runs the tests in several processes
def pytest_configure_node(node: Any) -> None:
    node.workerinput["servers"] = str(node.config.stash[SERVERS].folder)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    gc.disable()  # nearly all that is made here stays
    try:
        return (yield)
    finally:
        gc.enable()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Plain `nox` does not import the modules outside the core, and Windows not those that need POSIX signals."""
    if os.name != "posix" and any(map(collection_path.match, KILLING)):
        return True
    if config.getoption("markexpr") != "core" or not collection_path.match("test_*.py"):
        return None
    return None if is_in_core(collection_path.relative_to(config.rootpath).as_posix()) else True


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Each process begins with another folder. In a fresh clone it then finds most modules compiled by the others."""
    report = yield
    told = getattr(collector.config, "workerinput", None)
    if told and collector.path == Path(__file__).parent:
        first = len(report.result) * int(told["workerid"].removeprefix("gw")) // told["workercount"]
        report.result = report.result[first:] + report.result[:first]
    return report


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: item.nodeid.partition("::")[0])  # all processes must have the same order
    repeats_failures = config.getoption("lf", False) and config.cache.get("cache/lastfailed", None)
    if not repeats_failures:  # a failed case is repeated whatever the rotation and the part
        leave_to_release(items)
    yield
    if (part := os.environ.get("SQLQUEUE_TEST_PART")) and not repeats_failures:
        chosen = cases_in_part([item.nodeid for item in items], *map(int, part.split("/")))
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in chosen])
        items[:] = [item for item in items if item.nodeid in chosen]


def leave_to_release(items: list[pytest.Item]) -> None:
    for item in left_out(items):
        item.add_marker(pytest.mark.release_only)
    if rotation := os.environ.get("SQLQUEUE_TEST_ROTATION"):
        fixed = NOT_IN_GATE | {"core"}  # the core always runs on SQLite, so its tests get a server too
        candidates = {item.nodeid: item for item in items if "server" in item.fixturenames and not marks_of(item) & fixed}
        for node_id in out_of_rotation(candidates, int(rotation)):
            candidates[node_id].add_marker(pytest.mark.release_only)
        slow = {item.nodeid: item for item in items if item.get_closest_marker("slow") and not marks_of(item) & fixed}
        for node_id in slow_out_of_rotation(slow, int(rotation)):
            slow[node_id].add_marker(pytest.mark.release_only)


def marks_of(item: pytest.Item) -> set[str]:
    return {mark.name for mark in item.iter_markers()}


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "server" not in metafunc.fixturenames:
        return
    mark = metafunc.definition.get_closest_marker("databases")
    drivers = metafunc.definition.get_closest_marker("drivers")
    own = metafunc.definition.get_closest_marker("own_server") is not None
    servers = metafunc.config.stash[SERVERS]
    names = [name for name in names_in("SQLQUEUE_TEST_DATABASES", ",".join(NAMES)) if mark is None or name in mark.args]
    parameters = []
    for name in names:
        reason = servers.missing(name)
        marks = [pytest.mark.skip(reason=f"{name}: {reason}")] if reason else []
        if drivers is None:
            parameters.append(pytest.param((name, own), id=name, marks=marks))
        else:
            parameters += [pytest.param((name, own), driver, id=f"{name}-{driver}", marks=marks) for driver in drivers.args[0][name]]
    # Of session scope, so that pytest groups the tests: all of one database, then all of the next.
    metafunc.parametrize("server" if drivers is None else "server,driver", parameters, indirect=["server"], scope="session")


def pytest_itemcollected(item: pytest.Function) -> None:
    if item.get_closest_marker("explore"):  # new seeds and long runs; the repetitions that get this mark below stay fast
        item.add_marker(pytest.mark.slow)
    marks = marks_of(item)
    server = item.callspec.params["server"] if "server" in item.fixturenames else None
    name = server[0] if isinstance(server, tuple) else None  # else it runs on none
    if (server is not None and name != "sqlite") or "slow" in marks or not INTEGRATION_FIXTURES.isdisjoint(item.fixturenames):
        item.add_marker(pytest.mark.integration)
    elif is_in_core(item.nodeid) and not marks & NOT_FAST:
        item.add_marker(pytest.mark.core)
    if runs_on_every_version(item.nodeid.partition("[")[0]):
        item.add_marker(pytest.mark.every_version)
    if os.name != "posix" and "windows" not in marks and marks_of(item) & NOT_FAST:
        item.add_marker(pytest.mark.skip(reason="the tests of processes and servers need a POSIX system"))
    # A test that is not restricted has a run on the first database, so none drops out of the gate.
    if name and "any_database" in marks and not marks & {"databases", "every_database"} and name != item.config.stash[FIRST]:
        # These cases repeat nothing: a simulation has other seeds on each database, and a server has other drivers.
        is_different = is_simulation(item.nodeid) or "drivers" in marks
        item.add_marker(pytest.mark.release_only if is_different else pytest.mark.explore)


def pytest_collection_finish(session: pytest.Session) -> None:
    """Start together whatever the selected tests need, and let no test run beside a server that is still starting."""
    calls: list[dict[str, Any]] = [
        item.callspec.params for item in session.items if isinstance(item, pytest.Function) and hasattr(item, "callspec")
    ]
    wanted = {params["server"][0] for params in calls if isinstance(params.get("server"), tuple)}  # else it runs on none
    session.config.stash[WANTED] = [name for name in NAMES if name in wanted]
    if session.config.option.collectonly:
        return
    gc.freeze()  # what pytest knows of thousands of tests would be looked through again and again
    gc.set_threshold(5000, 10, 10**9)  # see pytest_runtest_setup
    servers = session.config.stash[SERVERS]
    starting = [servers.begin(name) for name in session.config.stash[WANTED] if not servers.missing(name)]
    for future in starting:
        future.exception()  # raised where a test asks for the server


def pytest_runtest_setup() -> None:
    """Run full garbage collections between tests: on a busy machine they stop all threads for longer than a short lease or timeout."""
    if gc.get_count()[2] >= 20:
        gc.collect()
        gc.freeze()  # what outlives a test is modules and caches, which would make each collection slower than the last


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Logs of odd texts have to be sent from the process that runs the test to the first one."""
    report = yield
    report.sections = [(name, text.encode(errors="backslashreplace").decode()) for name, text in report.sections]
    return report


def pytest_sessionfinish(session: pytest.Session) -> None:
    config = session.config
    config.stash[VERSIONS] |= {server.name: server.version for server in config.stash[SERVERS].running()}
    if hasattr(config, "workeroutput"):
        config.workeroutput["versions"] = config.stash[VERSIONS]


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """The first process writes the summary, and has not started all servers itself."""
    output = getattr(node, "workeroutput", {})  # a process that has crashed leaves none
    node.config.stash[VERSIONS] |= output.get("versions", {})


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    servers = config.stash[SERVERS]
    if versions := config.stash[VERSIONS]:
        terminalreporter.line("databases: " + ", ".join(f"{name} {versions[name]}" for name in NAMES if name in versions))
    for name in config.stash.get(WANTED, []):
        if reason := servers.missing(name):
            terminalreporter.line(f"{name} not run: {reason}", yellow=True)


@pytest.fixture(autouse=True)
def import_path() -> Iterator[None]:
    """What a test adds to the import path is forgotten: Alembic adds ".", which Python remembers as the first directory it meant."""
    before, sys.path = sys.path, sys.path.copy()
    yield
    sys.path = before
    sys.path_importer_cache.pop(".", None)


@pytest.fixture(autouse=True)
def job_log_level() -> Iterator[None]:
    """`sqlqueue work` sets it for its process, which here goes on to other tests."""
    logger = logging.getLogger("sqlqueue.jobs")
    before = logger.level
    yield
    logger.setLevel(before)


@pytest.fixture(autouse=True)
def own_rates() -> None:
    """Workers read more while a rate with functions exists, as one of an earlier test or of a collected module does."""
    if module := sys.modules.get("sqlqueue.middleware.rate_limit"):
        module.changing_rates.clear()


@pytest.fixture(autouse=True)
def closed_engines() -> Iterator[set[Engine]]:
    """Whatever engine a test has connected with is closed after it: psycopg warns of connections that are merely dropped."""
    engines: set[Engine] = set()

    def remember(connection: Connection) -> None:
        engines.add(connection.engine)

    event.listen(Engine, "engine_connect", remember)
    yield engines
    event.remove(Engine, "engine_connect", remember)
    for engine in engines:
        if not engine.dialect.is_async:
            engine.dispose()


@pytest.fixture(autouse=True)
def stopped_workers(closed_engines: set[Engine]) -> Iterator[None]:
    """A worker that outlives its test fails that test, and is stopped: it would take the jobs of later tests, and write into their logs."""
    from tests.support.internals import on_worker_start, request_stop
    from tests.support.workers import eventually

    workers: WeakSet[Worker] = WeakSet()
    with pytest.MonkeyPatch.context() as patch:
        on_worker_start(patch, workers.add)
        yield
    leaked = [worker for worker in workers if not worker.status.startswith(("stopped", "stopping"))]
    for worker in workers:
        request_stop(worker, "the test has ended", abort=True)
    eventually(lambda: all(worker.status.startswith("stopped") for worker in workers), "the workers of the test have stopped")
    assert not leaked, f"the test left {len(leaked)} worker(s) running"


@pytest.fixture
def restart_hang_timer(request: pytest.FixtureRequest) -> Callable[[], None]:
    """For a test with many rounds, which counts as hung only when one of them does not end."""
    seconds = float(request.config.getini("faulthandler_timeout"))
    return lambda: faulthandler.dump_traceback_later(seconds, exit=True, file=request.config.stash[STDERR])


@pytest.fixture(scope="session")
def reuse() -> Reuse:
    from tests.support.reuse import Reuse

    return Reuse()


@pytest.fixture(autouse=True)
def reused(request: pytest.FixtureRequest, reuse: Reuse) -> Iterator[None]:
    is_off = not TAKES_SHORTCUTS or request.node.get_closest_marker("no_reuse")
    with nullcontext() if is_off else reuse.in_test(patches="monkeypatch" in request.fixturenames):
        yield


@pytest.fixture(scope="session")
def server(request: pytest.FixtureRequest) -> Server:
    """The running server; its `instance`, where we started it ourselves, can be stopped, killed and started again."""
    servers, (name, own) = request.config.stash[SERVERS], request.param
    try:
        return servers.get_own(name) if own else servers.get(name)
    except RuntimeError as error:  # its text says it all, and every test of this database will say it
        pytest.fail(str(error), pytrace=False)


@pytest.fixture
def database(server: Server, tmp_path: Path) -> Database:
    """Where the test writes: a new file on SQLite, elsewhere the one schema that all tests share."""
    return server.database(tmp_path)


@pytest.fixture
def fresh_database(server: Server, tmp_path: Path) -> Iterator[Database]:
    """A database of this test's own, without any tables."""
    if server.url is None:
        (tmp_path / "fresh.db").touch()
        yield Database(server.name, f"sqlite:///{tmp_path}/fresh.db")
        return
    created = server.create_database()
    yield created
    server.drop_database(created)


@pytest.fixture
def engine(database: Database) -> Iterator[Engine]:
    """An engine with SQLAlchemy's defaults. The test must give back every connection."""
    engine = create_engine(database.url)
    yield engine
    left = engine.pool.checkedout() if isinstance(engine.pool, QueuePool) else 0
    engine.dispose()
    assert left == 0, f"the test left {left} connection(s) of its engine open"


@pytest.fixture
def observer(database: Database) -> Iterator[Engine]:
    """Looks from outside: in autocommit, so that each statement sees what others have committed, and only that."""
    engine = create_engine(database.url, isolation_level="AUTOCOMMIT")
    yield engine
    engine.dispose()


@pytest.fixture(scope="session")
def built(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Callable[[str], Release]:
    """Returns a release by its name. All processes share the builds."""
    from tests.support.releases import build_once

    own = tmp_path_factory.getbasetemp()
    common = own.parent if hasattr(request.config, "workerinput") else own
    return lambda name: build_once(name, common / f"release-{name}")


@pytest.fixture(scope="session")
def file_with_tables(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A SQLite file with the tables of a Queue. To copy it takes a tenth of the time that making them takes."""
    from sqlqueue import Queue

    file = tmp_path_factory.mktemp("tables") / "queue.db"
    engine = create_engine(f"sqlite:///{file}")
    metadata = Queue(engine).metadata
    metadata.create_all(engine)
    with engine.begin() as connection:
        connection.execute(metadata.tables["sqlqueue_controls"].delete())  # the version
    engine.dispose()
    return file


@pytest.fixture
def queue(engine: Engine, observer: Engine, server: Server, file_with_tables: Path) -> Iterator[Queue]:
    """A Queue without jobs on the engine; its tables are there, and empty."""
    from sqlqueue import Queue

    queue = Queue(engine)
    if server.url is None and not Path(str(engine.url.database)).exists():
        shutil.copyfile(file_with_tables, str(engine.url.database))
    elif server.url is None or not server.has_tables:
        queue.metadata.create_all(engine)
        server.has_tables = True
    if server.url is not None:
        with observer.connect() as connection:
            never_wait_long(connection)
            for name in queue.metadata.tables:
                connection.exec_driver_sql(f"DELETE FROM {name}")
    yield queue
    queue.close()
