"""
What a contributor types, and the same in CI:

    nox                                 the core and the four defining uses, on SQLite; arguments after -- go to pytest
    nox -s integration                  the other tests, on every server that is found
    nox -s tests-postgresql             both kinds on one database, required (tests-sqlite, tests-mysql, tests-mariadb)
    nox -s compatibility                programs and databases of the released commits, on today's code
    nox -s lint types schemas lowest    the rest of the gate, with `wheel`, `docs` and `chaos`
    nox -s schemas -- --write           after a change of the tables
    nox -s docs                         the site, into site/; -- serve shows it at http://127.0.0.1:8000
    nox -s release                      everything, in parts; `nox -s "cases(3)"` repeats one, and `-- --lf` only its failed tests
    nox -s bench | chaos                measure; kill things
"""

from __future__ import annotations

import os
import platform
import re
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import nox

nox.needs_version = ">=2024.10.9"
nox.options.default_venv_backend = "uv|venv"  # uv where it is installed: an environment in seconds
nox.options.reuse_existing_virtualenvs = True
nox.options.sessions = ["tests"]

DATABASES = ("sqlite", "postgresql", "mysql", "mariadb")
PYPROJECT = nox.project.load_toml("pyproject.toml")
SMOKE = [
    "tests/producer/test_push.py",
    "tests/producer/test_push_async.py",
    "tests/consumer/test_claim.py",
    "tests/worker/test_worker.py",
    "tests/migrations",
    "tests/model/arguments/test_encryption.py",
    "tests/tasks",
    "tests/telemetry/test_sentry.py::test_a_trace_has_no_parameters_of_a_push",
    "tests/processes/test_celery_pool.py",
    "tests/processes/test_celery_command.py",
]
RELAY_SMOKE = (
    "tests/relay",
    "-k",
    "arrive_unchanged or around_a_refused or tls_checks or user_without or two_streams or close_the_channel or queue_url or line_break",
)
IN_PARALLEL = ("-n", "auto", "--dist", "worksteal")
REGULAR = "not chaos and not release_only and not compatibility"
HARNESS = ("python", "-m", "tests.chaos.harness")
MEMORY_TESTS = "tests/worker/process/test_memory.py"
GALERA_TESTS = "tests/chaos/test_galera.py"

# A release runs in parts of at most 30 minutes on two slow cores.
CASE_PARTS = 30
MATRIX_PARTS = 2
MATRIX = {"oldest": ("3.11", "13", "8.0.21"), "middle": ("3.12", "16", "8.4"), "newest": ("3.15", "18", "9")}
"""The versions of Python, PostgreSQL and MySQL."""
MATRIX_RUNS = {f"{name}-{part}": (*versions, part) for name, versions in MATRIX.items() for part in range(1, MATRIX_PARTS + 1)}
LONG_CHAOS = {
    **{database: f"--database {database}" for database in (*DATABASES, "postgresql-failover", "group-replication")},
    "shards": "--database postgresql --shards 3",
    "network-queue": "--database postgresql,mysql,mariadb --network --engines queue",
    "network-application": "--database postgresql,mysql,mariadb --network --engines application",
}
OUTAGE_DATABASES = ["postgresql", "mysql", "mariadb"]

# A busy disk stalls databases for longer than the tests' short leases, so their files go to a RAM disk where there is a large one.
if os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 6 * 10**9:
    os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", "/dev/shm")


def install(session: nox.Session, *groups: str) -> None:
    # pip would spend most of its time compiling modules that no test imports.
    session.install("--no-compile", "-e", ".[all]", *nox.project.dependency_groups(PYPROJECT, *groups))


def run_pytest(session: nox.Session, *arguments: str, **environment: str | None) -> None:
    # Each session has its own list of failed tests, for `-- --lf`.
    cache = re.sub(r"\W+", "-", session.name)
    session.run("pytest", "-o", f"cache_dir=.pytest_cache/{cache}", *arguments, *session.posargs, env=environment)


def has_paths(session: nox.Session) -> bool:
    return any(Path(argument).parts[:1] == ("tests",) for argument in session.posargs)


def only_on(*databases: str) -> dict[str, str]:
    """The environment in which tests run on these databases, and fail if one is missing."""
    return dict.fromkeys(("SQLQUEUE_TEST_DATABASES", "SQLQUEUE_TEST_REQUIRE"), ",".join(databases))


@nox.session
def tests(session: nox.Session) -> None:
    """The core and the four defining uses, on SQLite. With `-- tests/features/steps`, the fast tests of that folder."""
    install(session, "test")
    marks = f"not integration and {REGULAR}" if has_paths(session) else "core"
    # The plugin of Hypothesis would parse all our modules in each process, though its tests are deselected.
    run_pytest(session, "-m", marks, "-p", "no:hypothesispytest", *IN_PARALLEL, **only_on("sqlite"))


@nox.session
def integration(session: nox.Session) -> None:
    """What `tests` leaves out: the other features, database servers, the browser, brokers, processes and slow tests."""
    install(session, "test")
    run_pytest(session, "-m", f"not core and {REGULAR}", *IN_PARALLEL)


@nox.session
def compatibility(session: nox.Session) -> None:
    """Whether programs and databases of the releases in tests/support/releases.py still work."""
    install(session, "test")
    run_pytest(session, "tests/compatibility", "-m", "compatibility and not release_only", *IN_PARALLEL)


@nox.session(reuse_venv=False)
def wheel(session: nox.Session) -> None:
    """The four defining uses from a wheel that is built from the source distribution, with no extras but the drivers."""
    session.install("build", "hatchling", "pytest", "pytest-asyncio")
    with tempfile.TemporaryDirectory() as folder:
        session.run("python", "-m", "build", "--no-isolation", "--outdir", folder)
        [built] = Path(folder).glob("*.whl")
        session.install(f"{built}[postgresql,mysql]")
    run_pytest(session, "tests/acceptance/test_defining_uses.py", SQLQUEUE_TEST_ROTATION=None, SQLQUEUE_TEST_REUSE="0")


def tests_on(database: str) -> None:
    @nox.session(name=f"tests-{database}")
    def tests_on_one(session: nox.Session) -> None:
        """The tests of `tests` and `integration` on one database, which is required."""
        install(session, "test")
        run_pytest(session, *IN_PARALLEL, **only_on(database))


for name in DATABASES:
    tests_on(name)


@nox.session
def lint(session: nox.Session) -> None:
    """Style, format and the layers of the package."""
    session.install(*nox.project.dependency_groups(PYPROJECT, "lint"))
    session.run("ruff", "check")
    session.run("ruff", "format", "--check")
    session.run("lint-imports", "--no-cache")


@nox.session
def types(session: nox.Session) -> None:
    """mypy, strict; pyright and ty on the typed examples, and whether every public name says its type."""
    install(session, "types")
    session.run("mypy", *session.posargs)
    session.run("pytest", "tests/producer/test_push_typing.py", env={"SQLQUEUE_TEST_DATABASES": "sqlite"})
    session.run("pyright", "--verifytypes", "sqlqueue", "--ignoreexternal", env={"PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"})


@nox.session
def schemas(session: nox.Session) -> None:
    """Whether schemas/*.sql follow from the migrations; with --write, write them."""
    session.install("-e", ".[all]")
    session.run("python", "schemas/write.py", *session.posargs)


@nox.session
def docs(session: nox.Session) -> None:
    """The site of the documentation. A link that leads nowhere is an error."""
    session.install(*nox.project.dependency_groups(PYPROJECT, "docs"))
    session.run("mkdocs", *(session.posargs or ["build"]), env={"NO_MKDOCS_2_WARNING": "1"})


def lowest_versions() -> list[str]:
    """Every direct dependency of pyproject.toml, pinned to its minimum version."""
    extras = PYPROJECT["project"]["optional-dependencies"]
    names = ("postgresql", "mysql", "rabbitmq", "kafka", "redis", "sqs", "encryption", "celery", "dramatiq", "sentry")
    clients = [client for name in names for client in extras[name]]
    wanted = [one for one in PYPROJECT["project"]["dependencies"] if "win32" not in one] + clients
    return [re.sub(r"^([\w.-]+(?:\[[\w,-]+\])?)>=([\w.]+)(?:,<[\w.]+)?$", r"\1==\2", requirement) for requirement in wanted]


@nox.session
def lowest(session: nox.Session) -> None:
    """Does it work at all with the lowest versions that pyproject.toml admits? A part of the suite, on SQLite."""
    pins = lowest_versions()
    if loose := [pin for pin in pins if "==" not in pin]:
        session.error(f"a dependency needs one floor, NAME>=VERSION: {', '.join(loose)}")
    # The lowest click needs an old Flask, which fails with Werkzeug 3 but does not declare that.
    session.install("-e", ".[all]", *pins, "werkzeug<3", *nox.project.dependency_groups(PYPROJECT, "test"))
    # Old releases may use what a newer Python deprecates; that is not ours to fix.
    lenient = ("-W", "ignore::DeprecationWarning")
    if has_paths(session):
        run_pytest(session, *lenient, SQLQUEUE_TEST_DATABASES="sqlite")
    else:
        run_pytest(session, *lenient, "-m", f"not slow and {REGULAR}", *SMOKE, SQLQUEUE_TEST_DATABASES="sqlite")
        run_pytest(session, *lenient, *RELAY_SMOKE, SQLQUEUE_TEST_DATABASES="sqlite")


@nox.session
def bench(session: nox.Session) -> None:
    """Benchmarks against hand-written loops and other queues: -- --only sqlite --runs 1 --no-peers. Ten minutes."""
    session.install("-e", ".[all]")
    session.run("python", "-m", "benchmarks", *session.posargs)


@nox.session
def chaos(session: nox.Session) -> None:
    """Kill things under load: -- --database mysql,galera --minutes 10 --seed 42. Without arguments also the tests marked chaos."""
    install(session, "test")
    if not session.posargs:
        run_pytest(session, "-m", "chaos")
    session.run(*HARNESS, *session.posargs)


@nox.session(venv_backend="none")
def release(session: nox.Session) -> None:
    """Everything. The summary lists each part under the name that repeats it, and says why it was skipped."""
    parts = ["lint", "types", "schemas", "docs", "lowest", "wheel"]
    parts += [f"cases({part})" for part in range(1, CASE_PARTS + 1)]
    parts += [f"matrix({name})" for name in MATRIX_RUNS]
    parts += ["newer-mariadb", "sqs"]
    parts += [f"{name}({database})" for name in ("chaos-cases", "memory") for database in DATABASES]
    parts += [f"long-chaos({name})" for name in LONG_CHAOS]
    parts += [f"outages({database})" for database in OUTAGE_DATABASES]
    parts += ["galera", "citus", "windows"]
    for part in parts:
        session.notify(part, posargs=[])


@nox.session
@nox.parametrize("part", [nox.param(part, id=str(part)) for part in range(1, CASE_PARTS + 1)])
def cases(session: nox.Session, part: int) -> None:
    """A part of all cases, on all four databases, and without the shortcuts that make tests cheaper."""
    install(session, "test")
    environment = only_on(*DATABASES) | {"SQLQUEUE_TEST_PART": f"{part}/{CASE_PARTS}", "SQLQUEUE_TEST_REUSE": "0"}
    run_pytest(session, "-m", "not chaos", "-rfEs", *IN_PARALLEL, **environment)


@contextmanager
def server_folder() -> Iterator[str]:
    """Outside the checkout, and readable: under root, PostgreSQL runs as another user."""
    with tempfile.TemporaryDirectory(prefix="sqlqueue-servers-") as folder:
        Path(folder).chmod(0o755)
        yield folder


def run_on_other_versions(session: nox.Session, databases: list[str], prefixes: list[str], part: str | None = None) -> None:
    """Run all but the slow tests, with the servers that are installed under these prefixes."""
    path = os.pathsep.join([*(f"{prefix}/bin" for prefix in prefixes), os.environ["PATH"]])
    environment: dict[str, str | None] = {f"SQLQUEUE_TEST_{database.upper()}_URL": None for database in databases}
    environment |= {"PATH": path, "SQLQUEUE_TEST_DATABASES": ",".join(databases), "SQLQUEUE_TEST_PART": part}
    run_pytest(session, "-m", f"not slow and {REGULAR}", *IN_PARALLEL, **environment)


@nox.session(venv_backend="micromamba|none")
@nox.parametrize(("python", "postgresql", "mysql", "part"), list(MATRIX_RUNS.values()), ids=list(MATRIX_RUNS))
def matrix(session: nox.Session, postgresql: str, mysql: str, part: int) -> None:
    """All but the slow tests with Python, SQLite, PostgreSQL and MySQL from conda-forge."""
    if session.venv_backend != "micromamba":
        session.skip("needs micromamba")
    install(session, "test")
    with server_folder() as folder:
        # One environment each, because old servers need old libraries.
        packages = {f"{folder}/postgresql": f"postgresql={postgresql}", f"{folder}/mysql": f"mysql-server={mysql}"}
        for prefix, package in packages.items():
            options = ("--quiet", "--yes", "--override-channels", "--channel=conda-forge", f"--prefix={prefix}")
            session.run("micromamba", "create", *options, package, external=True)
        run_on_other_versions(session, ["sqlite", "postgresql", "mysql"], list(packages), f"{part}/{MATRIX_PARTS}")


def skip_without_apt(session: nox.Session) -> None:
    if shutil.which("apt-get") is None or os.geteuid() != 0:
        session.skip("needs Debian and root")


@nox.session(name="newer-mariadb")
def newer_mariadb(session: nox.Session) -> None:
    """All but the slow tests on MariaDB 11.8."""
    skip_without_apt(session)
    install(session, "test")
    with server_folder() as folder:
        session.run(".ci/mariadb", folder, external=True)
        run_on_other_versions(session, ["mariadb"], [folder])


@nox.session
def sqs(session: nox.Session) -> None:
    """The relay across a restart of an SQS emulator. That emulator pins botocore, so the other tests do without it."""
    install(session, "test", "sqs-emulator")
    run_pytest(session, "-m", "release_only", "tests/relay/test_sqs_restart.py", **only_on("sqlite"))


@nox.session(name="chaos-cases")
@nox.parametrize("database", DATABASES, ids=DATABASES)
def chaos_cases(session: nox.Session, database: str) -> None:
    """The tests marked chaos on one database, except those of `memory` and `galera`. One runs at a time, as some have bounds in seconds."""
    install(session, "test")
    run_pytest(session, "-m", "chaos", f"--ignore={MEMORY_TESTS}", f"--ignore={GALERA_TESTS}", **only_on(database))


@nox.session
@nox.parametrize("database", DATABASES, ids=DATABASES)
def memory(session: nox.Session, database: str) -> None:
    """Whether a worker's memory stays flat over a million jobs."""
    install(session, "test")
    run_pytest(session, "-m", "chaos", "-rP", MEMORY_TESTS, **only_on(database))


@nox.session(name="long-chaos")
@nox.parametrize("options", list(LONG_CHAOS.values()), ids=list(LONG_CHAOS))
def long_chaos(session: nox.Session, options: str) -> None:
    """Ten minutes of chaos. `-- --seed 42` repeats a seed."""
    install(session, "test")
    session.run(*HARNESS, *options.split(), "--minutes", "10", *session.posargs)


@nox.session
@nox.parametrize("database", OUTAGE_DATABASES, ids=OUTAGE_DATABASES)
def outages(session: nox.Session, database: str) -> None:
    """Every kind of outage that all workers share, with a short lease and with the default one."""
    install(session, "test")
    for lease in ("10", "60"):
        session.run(*HARNESS, "--outage", "--database", database, "--ways", "closed,dropped,stalled,replaced", "--lease", lease)


@nox.session
def galera(session: nox.Session) -> None:
    """Ten minutes of chaos and the forced races on a Galera cluster."""
    skip_without_apt(session)
    install(session, "test")
    session.run(*HARNESS, "--database", "galera", "--minutes", "10")  # first, as it installs Galera
    run_pytest(session, "-m", "chaos", GALERA_TESTS)


@nox.session
def citus(session: nox.Session) -> None:
    """The tests of Citus and ten minutes of chaos, if the PostgreSQL that the tests find has that extension."""
    install(session, "test")
    program = session.run("python", "-c", "from tests.support.citus import find_citus; print(find_citus() or '')", silent=True)
    if not str(program).strip():
        session.skip("Citus is not installed")
    run_pytest(session, "-m", "", "tests/database/test_citus.py")
    session.run(*HARNESS, "--database", "citus", "--minutes", "10")


@nox.session
def windows(session: nox.Session) -> None:
    """Under Wine: the README's commands, the four defining uses on SQLite and PostgreSQL, and what differs on Windows."""
    skip_without_apt(session)
    if platform.machine() != "x86_64" or shutil.which("micromamba") is None:
        session.skip("needs x86-64 and micromamba")
    session.install("-e", ".[postgresql]")
    session.run("python", "-m", "tests.support.with_postgresql", ".ci/windows", *session.posargs)
