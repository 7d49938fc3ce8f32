"""
What a contributor types, and the same in CI:

    nox                                 the fast tests, on SQLite; arguments after -- go to pytest
    nox -s integration                  the other tests, on every server that is found
    nox -s tests-postgresql             both kinds on one database, required (tests-sqlite, tests-mysql, tests-mariadb)
    nox -s matrix                       the oldest and the newest supported Python, PostgreSQL and MySQL; needs micromamba
    nox -s compatibility                programs and databases of the released commits, on today's code
    nox -s lint types schemas lowest    the rest of the gate
    nox -s schemas -- --write           after a change of the tables
    nox -s docs                         the site, into site/; -- serve shows it at http://127.0.0.1:8000
    nox -s nightly                      all tests on every database, also those that take minutes, and chaos runs
    nox -s bench | chaos                measure; kill things
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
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
    "tests/jobs/test_encryption.py",
    "tests/tasks",
    "tests/processes/test_celery_pool.py",
    "tests/processes/test_celery_command.py",
]
RELAY_SMOKE = (
    "tests/relay",
    "-k",
    "arrive_unchanged or around_a_refused or tls_checks or user_without or two_streams or close_the_channel or queue_url or line_break",
)
IN_PARALLEL = ("-n", "auto", "--dist", "worksteal")
REGULAR = "not chaos and not nightly and not compatibility"

# A busy disk stalls databases for longer than the tests' short leases, so their files go to a RAM disk where there is a large one.
if os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 6 * 10**9:
    os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", "/dev/shm")


def install(session: nox.Session, *groups: str) -> None:
    # pip would spend most of its time compiling modules that no test imports.
    session.install("--no-compile", "-e", ".[all]", *nox.project.dependency_groups(PYPROJECT, *groups))


@nox.session
def tests(session: nox.Session) -> None:
    """The fast tests, which need only Python and SQLite. About two minutes on two cores."""
    install(session, "test")
    only = {"SQLQUEUE_TEST_DATABASES": "sqlite", "SQLQUEUE_TEST_REQUIRE": None}
    # The plugin of Hypothesis would parse all our modules in each process, though its tests are deselected.
    session.run("pytest", "-m", f"not integration and {REGULAR}", "-p", "no:hypothesispytest", *IN_PARALLEL, *session.posargs, env=only)


@nox.session
def integration(session: nox.Session) -> None:
    """What `tests` leaves out: database servers, the browser, brokers, processes and slow tests."""
    install(session, "test")
    session.run("pytest", "-m", f"integration and {REGULAR}", *IN_PARALLEL, *session.posargs)


@nox.session
def compatibility(session: nox.Session) -> None:
    """Whether programs and databases of the releases in tests/support/releases.py still work."""
    install(session, "test")
    session.run("pytest", "tests/compatibility", "-m", "compatibility and not nightly", *IN_PARALLEL, *session.posargs)


@nox.session(venv_backend="micromamba")
@nox.parametrize(("python", "postgresql", "mysql"), [("3.11", "13", "8.0.21"), ("3.15", "18", "9")], ids=["oldest", "newest"])
def matrix(session: nox.Session, postgresql: str, mysql: str) -> None:
    """The contract tests with Python, PostgreSQL and MySQL from conda-forge."""
    install(session, "test")
    # Outside the checkout, and readable: under root, PostgreSQL runs as another user.
    with tempfile.TemporaryDirectory(prefix="sqlqueue-matrix-") as folder:
        Path(folder).chmod(0o755)
        path = os.environ["PATH"]
        # One environment each, because old servers need old libraries.
        for package, version in (("postgresql", postgresql), ("mysql-server", mysql)):
            options = ("--quiet", "--yes", "--override-channels", "--channel=conda-forge", f"--prefix={folder}/{package}")
            session.run("micromamba", "create", *options, f"{package}={version}", external=True)
            path = f"{folder}/{package}/bin{os.pathsep}{path}"
        environment = {
            "PATH": path,
            "SQLQUEUE_TEST_DATABASES": "sqlite,postgresql,mysql",
            "SQLQUEUE_TEST_POSTGRESQL_URL": None,
            "SQLQUEUE_TEST_MYSQL_URL": None,
        }
        session.run("pytest", "-m", f"not slow and {REGULAR}", *IN_PARALLEL, *session.posargs, env=environment)


def tests_on(database: str) -> None:
    @nox.session(name=f"tests-{database}")
    def tests_on_one(session: nox.Session) -> None:
        install(session, "test")
        only = {"SQLQUEUE_TEST_DATABASES": database, "SQLQUEUE_TEST_REQUIRE": database}
        session.run("pytest", *IN_PARALLEL, *session.posargs, env=only)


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
    session.install("-e", ".[all]", *nox.project.dependency_groups(PYPROJECT, "docs"))
    session.run("mkdocs", *(session.posargs or ["build"]), env={"NO_MKDOCS_2_WARNING": "1"})


def lowest_versions() -> list[str]:
    """Every direct dependency of pyproject.toml, pinned to its minimum version."""
    extras = PYPROJECT["project"]["optional-dependencies"]
    names = ("postgresql", "mysql", "rabbitmq", "kafka", "redis", "sqs", "encryption", "celery", "dramatiq")
    clients = [client for name in names for client in extras[name]]
    wanted = PYPROJECT["project"]["dependencies"] + clients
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
    pytest = ("pytest", "-W", "ignore::DeprecationWarning")
    only = {"SQLQUEUE_TEST_DATABASES": "sqlite"}
    if session.posargs:
        session.run(*pytest, *session.posargs, env=only)
    else:
        session.run(*pytest, "-m", f"not slow and {REGULAR}", *SMOKE, env=only)
        session.run(*pytest, *RELAY_SMOKE, env=only)


@nox.session
def nightly(session: nox.Session) -> None:
    """Every test there is, and a chaos run of ten minutes on each database."""
    install(session, "test")
    session.run("pytest", "-m", "", *IN_PARALLEL, *session.posargs, env={"SQLQUEUE_TEST_REUSE": "0"})
    session.run("python", "-m", "tests.chaos.harness", "--database", ",".join(DATABASES), "--minutes", "10")
    network = ("python", "-m", "tests.chaos.harness", "--network", "--database", "postgresql,mysql,mariadb", "--minutes", "10")
    for engines in ("queue", "application"):  # in turn, as its bounds are in seconds
        session.run(*network, "--engines", engines)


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
        session.run("pytest", "-m", "chaos")
    session.run("python", "-m", "tests.chaos.harness", *session.posargs)
