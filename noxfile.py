"""
What a contributor types, and the same in CI:

    nox                                 the core and the four defining uses, on SQLite; arguments after -- go to pytest
    nox -s integration                  the other tests, on every server that is found
    nox -s tests-postgresql             both kinds on one database, required (tests-sqlite, tests-mysql, tests-mariadb)
    nox -s compatibility                the last release's programs and each release's data, on today's code
    nox -s lint types schemas docs      the rest of the gate, with `wheel`, `git-url` and `chaos`
    nox -s schemas -- --write           after a change of the tables
    nox -s docs                         the site, into site/; -- serve shows it at http://127.0.0.1:8000
    nox -s release                      the verdict on a commit; `nox -s cases` repeats one part, and `-- --lf` only its failed tests
    nox -s explore -- --minutes 60      the search for faults: new seeds, the newest dependencies and the long runs
    nox -s dist                         the files to upload, into dist/
    nox -s pin                          renew the pinned versions of the tests' dependencies
    nox -s coverage                     which lines and functions the tests reach, into htmlcov/
    nox -s bench | chaos                measure; kill things
"""

import os
import platform
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import nox

nox.options.default_venv_backend = "uv|venv"  # uv where it is installed: an environment in seconds
nox.options.reuse_existing_virtualenvs = True
nox.options.sessions = ["tests"]

DATABASES = ("sqlite", "postgresql", "mysql", "mariadb")
PYPROJECT = nox.project.load_toml("pyproject.toml")
IN_PARALLEL = ("-n", "auto", "--dist", "worksteal")
REGULAR = "not chaos and not release_only and not explore and not compatibility"
BEFORE_A_RELEASE = "not chaos and not explore"
HARNESS = ("python", "-m", "tests.chaos.harness")
MEMORY_TESTS = "tests/worker/process/test_memory.py"
GALERA_TESTS = "tests/chaos/test_galera.py"
CONSTRAINTS = "tests/constraints.txt"

PYTHON = Path(".python-version").read_text().strip()
VERSIONS = {"oldest": ("13", "8.0.21"), "middle": ("16", "8.4"), "newest": ("18", "9")}
"""The versions of PostgreSQL and MySQL."""
STORMS = {
    "sqlite": "--database sqlite --seed 218700395",
    "postgresql": "--database postgresql --seed 1217",
    "mysql": "--database mysql --seed 1217",
    "mariadb": "--database mariadb --seed 1217",
    "postgresql-failover": "--database postgresql-failover --seed 42",
    "group-replication": "--database group-replication --seed 42",
    "galera": "--database galera --seed 1218",
    "citus": "--database citus --seed 42",
    "shards": "--database postgresql --shards 3 --seed 42",
    "network-queue": "--database postgresql,mysql,mariadb --network --engines queue --seed 1075243103",
    "network-application": "--database postgresql,mysql,mariadb --network --engines application --seed 408775029",
}
"""The options of the chaos harness. Each seed but 42 has found a fault."""
OUTAGE_DATABASES = ["postgresql", "mysql", "mariadb"]

# A busy disk stalls databases for longer than the tests' short leases, so their files go to a RAM disk where there is a large one.
# Wine sees that disk too, but cannot remove the symbolic links that pytest has made there under Linux.
if os.name == "posix" and os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 6 * 10**9:
    os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", "/dev/shm")


def install_pinned(session: nox.Session, *requirements: str) -> None:
    """Install the pinned versions, so that a new release of a dependency fails no test, unless the newest ones are asked for."""
    choice = os.environ.get("SQLQUEUE_TEST_DEPENDENCIES", "pinned")
    if choice not in ("pinned", "newest"):
        session.error(f"SQLQUEUE_TEST_DEPENDENCIES: expected pinned or newest, not {choice!r}")
    # Upgrading only the named packages, as pip does, would leave the others at the pins of an earlier run.
    upgrade = ["--upgrade"] if session.venv_backend == "uv" else ["--upgrade", "--upgrade-strategy=eager"]
    versions = ["--constraint", CONSTRAINTS] if choice == "pinned" else upgrade
    # pip would spend most of its time compiling modules that no test imports.
    session.install("--no-compile", *versions, *requirements)


def requirements_of(*groups: str) -> tuple[str, ...]:
    return nox.project.dependency_groups(PYPROJECT, *groups)


def install(session: nox.Session, *groups: str) -> None:
    install_pinned(session, "-e", ".[all]", *requirements_of(*groups))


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
    run_pytest(session, "tests/compatibility", "-m", "compatibility and not release_only and not explore", *IN_PARALLEL)


@nox.session(reuse_venv=False)
def wheel(session: nox.Session) -> None:
    """The four defining uses from a wheel that is built from the source distribution, with no extras but the drivers."""
    install_pinned(session, *requirements_of("build"))
    with tempfile.TemporaryDirectory() as folder:
        session.run("python", "-m", "build", "--no-isolation", "--outdir", folder)
        [built] = Path(folder).glob("*.whl")
        run_defining_uses(session, f"{built}[postgresql,mysql]")


@nox.session(name="git-url", reuse_venv=False, venv_backend="venv")
def git_url(session: nox.Session) -> None:
    """The four defining uses from the last commit, which pip installs by its git URL, as the manual shows it."""
    run_defining_uses(session, f"sqlqueue-outbox[postgresql,mysql] @ git+file://localhost{Path.cwd().as_posix()}")


def run_defining_uses(session: nox.Session, requirement: str) -> None:
    install_pinned(session, requirement, "pytest", "pytest-asyncio")
    run_pytest(session, "tests/acceptance/test_defining_uses.py", SQLQUEUE_TEST_ROTATION=None, SQLQUEUE_TEST_REUSE="0")


@nox.session
def dist(session: nox.Session) -> None:
    """Build the last commit's source distribution and wheel into an empty dist/, and check that the package index can show them."""
    install_pinned(session, *requirements_of("build", "upload"))
    shutil.rmtree("dist", ignore_errors=True)
    # A build of the working tree would publish untracked files, such as an .env with secrets.
    with tempfile.TemporaryDirectory() as clone:
        session.run("git", "clone", "--quiet", "--shared", ".", clone, external=True)
        session.run("python", "-m", "build", "--no-isolation", "--outdir", "dist", clone)
    session.run("twine", "check", "--strict", *Path("dist").iterdir())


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
    install_pinned(session, *requirements_of("lint"))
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
    install(session)
    session.run("python", "schemas/write.py", *session.posargs)


@nox.session
def docs(session: nox.Session) -> None:
    """The site of the documentation. A link that leads nowhere is an error."""
    install_pinned(session, *requirements_of("docs"))
    session.run("mkdocs", *(session.posargs or ["build"]), env={"NO_MKDOCS_2_WARNING": "1"})


@nox.session
def pin(session: nox.Session) -> None:
    """Pin the newest dependencies of the tests, for all systems. With `-- --no-upgrade`, only the missing ones."""
    session.install("uv")
    upgrade = session.posargs or ["--upgrade"]
    command = ["uv", "pip", "compile", "pyproject.toml", "--all-extras", "--universal", f"--python-version={PYTHON}", *upgrade]
    command += ["--quiet", "--no-annotate", "--custom-compile-command=nox -s pin"]
    session.run(*command, *(f"--group={group}" for group in PYPROJECT["dependency-groups"]), f"--output-file={CONSTRAINTS}")


@nox.session
def coverage(session: nox.Session) -> None:
    """The lines and functions that the tests of `tests` and `integration` reach."""
    install(session, "test", "coverage")
    session.run("coverage", "erase")
    # The report is written even after a failure, as measuring slows down the tests that have a time limit.
    try:
        # Coverage misses the children of the tests' fork server, which is one of their shortcuts.
        session.run("coverage", "run", "-m", "pytest", *IN_PARALLEL, *session.posargs, env={"SQLQUEUE_TEST_REUSE": "0"})
    finally:
        session.run("coverage", "combine", "--quiet")
        session.run("coverage", "report", "--skip-covered")
        session.run("coverage", "html")


@nox.session
def bench(session: nox.Session) -> None:
    """Benchmarks against hand-written loops and other queues: -- --only sqlite --runs 1 --no-peers. Ten minutes."""
    install(session)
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
    """Whether this commit may be released. The summary lists each part under the name that repeats it, with its time."""
    parts = ["lint", "types", "schemas", "docs", "workflows", "wheel", "git-url", "dist", "cases", "simulations", "bad-days"]
    parts += ["readme", "versions(oldest)", "versions(newest)", "newer-mariadb", "older-sqlite"]
    parts += [f"storm({name})" for name in STORMS]
    parts += [f"outages({database})" for database in OUTAGE_DATABASES]
    parts += ["galera", "memory(sqlite)", "memory(postgresql)", "windows"]
    for part in parts:
        session.notify(part, posargs=[])


@nox.session(venv_backend="none")
def explore(session: nox.Session) -> None:
    """Search for faults with new seeds, the newest dependencies and the long runs: -- --minutes 60 --only simulations,chaos,cases."""
    session.run(sys.executable, "-m", "tests.exploring.search", *session.posargs)


def run_on_all_databases(session: nox.Session, *paths: str) -> None:
    install(session, "test")
    run_pytest(session, "-m", BEFORE_A_RELEASE, "-rfEs", *IN_PARALLEL, *([] if has_paths(session) else paths), **only_on(*DATABASES))


@nox.session
def cases(session: nox.Session) -> None:
    """All fixed cases on all four databases, except those of `simulations` and `bad-days`."""
    run_on_all_databases(session, "--ignore=tests/simulation", "--ignore=tests/bad_days")


@nox.session
def simulations(session: nox.Session) -> None:
    """The simulations and model tests, with all their fixed seeds and planted faults."""
    run_on_all_databases(session, "tests/simulation")


@nox.session(name="bad-days")
def bad_days(session: nox.Session) -> None:
    """Each of the manual's handlers on each bad day."""
    run_on_all_databases(session, "tests/bad_days")


def skip_without_micromamba(session: nox.Session) -> None:
    if shutil.which("micromamba") is None:
        session.skip("needs micromamba")


def create_from_conda_forge(session: nox.Session, prefix: str, *packages: str) -> None:
    options = ("--quiet", "--yes", "--override-channels", "--channel=conda-forge", f"--prefix={prefix}")
    session.run("micromamba", "create", *options, *packages, external=True)


@nox.session(venv_backend="none")
def workflows(session: nox.Session) -> None:
    """Check the workflows for GitHub Actions with actionlint."""
    skip_without_micromamba(session)
    with tempfile.TemporaryDirectory() as folder:
        create_from_conda_forge(session, f"{folder}/tools", "actionlint", "shellcheck")
        session.run(f"{folder}/tools/bin/actionlint", f"-shellcheck={folder}/tools/bin/shellcheck")


@nox.session(venv_backend="none")
def readme(session: nox.Session) -> None:
    """The README's two commands, which test the core, as an ordinary user."""
    session.run(".ci/readme", *session.posargs)


@contextmanager
def server_folder() -> Iterator[str]:
    """Outside the checkout, and readable: under root, PostgreSQL runs as another user."""
    with tempfile.TemporaryDirectory(prefix="sqlqueue-servers-") as folder:
        Path(folder).chmod(0o755)
        yield folder


def run_on_other_versions(session: nox.Session, databases: list[str], prefixes: list[str]) -> None:
    """Run the core and the races, with the servers that are installed under these prefixes."""
    path = os.pathsep.join([*(f"{prefix}/bin" for prefix in prefixes), os.environ["PATH"]])
    environment: dict[str, str | None] = {f"SQLQUEUE_TEST_{database.upper()}_URL": None for database in databases}
    environment |= {"PATH": path, **only_on(*databases)}
    run_pytest(session, "-m", f"every_version and {REGULAR}", *IN_PARALLEL, **environment)


@nox.session
@nox.parametrize(("postgresql", "mysql"), list(VERSIONS.values()), ids=list(VERSIONS))
def versions(session: nox.Session, postgresql: str, mysql: str) -> None:
    """The core and the races with PostgreSQL and MySQL from conda-forge."""
    skip_without_micromamba(session)
    install(session, "test")
    with server_folder() as folder:
        # One environment each, because old servers need old libraries.
        packages = {f"{folder}/postgresql": f"postgresql={postgresql}", f"{folder}/mysql": f"mysql-server={mysql}"}
        for prefix, package in packages.items():
            create_from_conda_forge(session, prefix, package)
        run_on_other_versions(session, ["postgresql", "mysql"], list(packages))


def skip_without_apt(session: nox.Session) -> None:
    if shutil.which("apt-get") is None or os.geteuid() != 0:
        session.skip("needs Debian and root")


@nox.session(name="newer-mariadb")
def newer_mariadb(session: nox.Session) -> None:
    """The core and the races on MariaDB 11.8."""
    skip_without_apt(session)
    install(session, "test")
    with server_folder() as folder:
        session.run(".ci/mariadb", folder, external=True)
        run_on_other_versions(session, ["mariadb"], [folder])


@nox.session(name="older-sqlite", python=PYTHON, venv_backend="micromamba|none")
def older_sqlite(session: nox.Session) -> None:
    """The core and the races on Debian's SQLite, in place of the newer one that conda-forge's Python brings."""
    skip_without_apt(session)
    skip_without_micromamba(session)
    install(session, "test")
    [library] = Path("/usr/lib").glob("*/libsqlite3.so.0")
    session.env["LD_PRELOAD"] = str(library)
    run_on_other_versions(session, ["sqlite"], [])


@nox.session(name="chaos-cases")
@nox.parametrize("database", DATABASES, ids=DATABASES)
def chaos_cases(session: nox.Session, database: str) -> None:
    """The tests marked chaos on one database, except those of `memory` and `galera`. One runs at a time, as some have bounds in seconds."""
    install(session, "test")
    run_pytest(session, "-m", "chaos", f"--ignore={MEMORY_TESTS}", f"--ignore={GALERA_TESTS}", **only_on(database))


@nox.session
@nox.parametrize("database", DATABASES, ids=DATABASES)
def memory(session: nox.Session, database: str) -> None:
    """Whether a worker's memory stays flat over 100,000 jobs, or as many as SQLQUEUE_CHAOS_JOBS says."""
    install(session, "test")
    run_pytest(session, "-m", "chaos", "-rP", MEMORY_TESTS, **only_on(database))


@nox.session
@nox.parametrize("name", list(STORMS), ids=list(STORMS))
def storm(session: nox.Session, name: str) -> None:
    """A minute of chaos with a fixed seed. `-- --minutes 10 --seed 7` changes both."""
    if name == "galera":
        skip_without_apt(session)
    install(session, "test")
    if name == "citus":
        skip_without_citus(session)
    session.run(*HARNESS, *STORMS[name].split(), "--minutes", "1", *session.posargs)


def skip_without_citus(session: nox.Session) -> None:
    program = session.run("python", "-c", "from tests.support.citus import find_citus; print(find_citus() or '')", silent=True)
    if not str(program).strip():
        session.skip("Citus is not installed")


@nox.session
@nox.parametrize("database", OUTAGE_DATABASES, ids=OUTAGE_DATABASES)
def outages(session: nox.Session, database: str) -> None:
    """Every kind of outage that all workers share, with a lease of ten seconds. `-- --lease 60` takes the default one."""
    install(session, "test")
    session.run(*HARNESS, "--outage", "--database", database, "--ways", "closed,dropped,stalled,replaced", "--seed", "42", *session.posargs)


@nox.session
def galera(session: nox.Session) -> None:
    """The forced races on a Galera cluster."""
    skip_without_apt(session)
    install(session, "test")
    session.run(".ci/galera", "install", external=True)
    run_pytest(session, "-m", "chaos", GALERA_TESTS)


@nox.session
def windows(session: nox.Session) -> None:
    """Under Wine: the README's commands, the four defining uses on SQLite and PostgreSQL, and what differs on Windows."""
    skip_without_apt(session)
    skip_without_micromamba(session)
    if platform.machine() != "x86_64":
        session.skip("needs x86-64")
    search = ("micromamba", "search", "--override-channels", "--channel=conda-forge", "--platform=win-64", f"python={PYTHON}")
    if "No entries matching" in str(session.run(*search, external=True, silent=True, success_codes=(0, 1))):
        session.skip(f"conda-forge has no Python {PYTHON} for Windows")
    install_pinned(session, "-e", ".[postgresql]")
    session.run("python", "-m", "tests.support.with_postgresql", ".ci/windows", *session.posargs)
