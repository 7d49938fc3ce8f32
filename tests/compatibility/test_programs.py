"""
A program that follows the manual of the last release keeps working, unless the changelog has its upgrade step.
"""

import re
import shutil
from functools import cache

import griffe
import pytest

from tests.support.releases import LAST_RELEASE, ROOT, TODAY, Release

pytestmark = pytest.mark.compatibility

PRIVATE = {
    r"\S+\(_": "private parameters",
    r"(Job|BoundJob|Death|InlineRuns)\.__init__": "only the library makes them, from its private parts",
    r"Delivery\.__init__": "only a claim makes one",
    r"(FailedJobs|Batches|Schedules|Headers)\.__init__": "only a Queue makes them, from its private parts",
}
DEPRECATED = """
    AlreadyInstalled Operations Headers.read Revision.__fspath__ Revision.__getattr__ Revision.__slots__ Revision.__str__
    Queue.__dir__ Queue.arguments_key Queue.backoff Queue.check_session Queue.configured Queue.consumer Queue.listeners
    Queue.middleware Queue.new_connection Queue.new_session Queue.push_bound Queue.push_bound_async Queue.queue_middleware
    Queue.registry Queue.session_factory Queue.source Queue.store Queue.tables
    sqlqueue.install.create_tables sqlqueue.install.render_ddl sqlqueue.install.render_operations sqlqueue.install.tables_exist
"""
INSTALL_FLAGS = ["apply", "sql", *(f"dialect {name}" for name in ("VALUE", "mariadb", "mysql", "postgresql", "sqlite"))]
DELIVERY_FIELDS = "blocked_by ended learn note_start place progress result result_error started wait_reason"
BREAKS = {
    "DefiningMethods.schedule(catch_up) changed default": "Pass `catch_up=False`",
    "Schedules.set(catch_up) changed default": "Pass `catch_up=False`",
    "Schedules.set_async(catch_up) changed default": "Pass `catch_up=False`",
    "Exponential.__init__(cap) changed default": "Give `cap=`",
    "PushingMethods.publish(required) changed default": "pass `required=False`",
    "PushingMethods.publish_async(required) changed default": "pass `required=False`",
    "sqlqueue.install.exclude_from_autogenerate removed": "`exclude_from_autogenerate()` is gone",
    **{f"{name} removed": "The names that 1.0 calls deprecated are gone." for name in DEPRECATED.split()},
    **{f"sqlqueue install --{flag}": "Use `sqlqueue migrate` for `install --apply`" for flag in INSTALL_FLAGS},
    **{f"Delivery.{name} removed": "`Delivery` has lost fields and methods" for name in DELIVERY_FIELDS.split()},
    **{f"{name} changed kind": "are `type` statements" for name in ("AnyKey", "CallNext", "Middleware")},
}
"""Each difference from the last release, as the tests below print it, with words from its upgrade step in the changelog."""
# Users reach these through attributes and results, where griffe does not look.
REACHED = """
import sqlqueue
queue = sqlqueue.Queue()
for name in dir(queue):
    if name in ("failed", "batches", "schedules", "headers"):
        kind = type(getattr(queue, name))
        print(f"{name}={kind.__module__}.{kind.__name__}")
"""


@cache  # a package takes seconds to read
def api_of(release):
    """The package as griffe sees it, and the classes of a queue's attributes."""
    package = griffe.load("sqlqueue", search_paths=[release.packages], try_relative_path=False)
    return package, dict(pair.split("=") for pair in release.python("-c", REACHED).split())


def api_breaks(old, new):
    before, old_parts = api_of(old)
    after, new_parts = api_of(new)
    pairs = [(before, after)]
    for name in old_parts:
        pairs.append((before[old_parts[name].removeprefix("sqlqueue.")], after[new_parts[name].removeprefix("sqlqueue.")]))
    found = {describe(one) for pair in pairs for one in griffe.find_breaking_changes(*pair) if matters(one, before)}
    return sorted(text for text in found if not any(re.match(pattern, text) for pattern in PRIVATE))


def matters(breakage, before):
    if breakage.kind.name == "ATTRIBUTE_CHANGED_VALUE":  # the source text of an assignment
        return False
    if breakage.kind.name == "CLASS_REMOVED_BASE" and not lost_bases(breakage, before):
        return False
    # The commands' modules hold click callbacks, whose flags `surface.py` checks. Only `main` is called from Python.
    if breakage.obj.path.startswith("sqlqueue.cli."):
        return breakage.obj.name == "main"
    # Of the modules inside these packages only what the package exports is public.
    inner = re.match(r"sqlqueue\.(middleware|web|testing)\.(?!plugin)(.+)", breakage.obj.path)
    return inner is None or not set(before[inner[1]].exports).isdisjoint(inner[2].split("."))


def lost_bases(breakage, before):
    """The classes that users could name in `isinstance` or `except`. Griffe compares paths, which change when a class is moved."""
    modules = [before, *(module for name, module in before.modules.items() if not name.startswith("_"))]
    public = {str(name) for module in modules for name in module.exports or ()}
    kept = {base.canonical_name for one in (breakage.obj, *breakage.obj.mro()) for base in one.bases}
    named = {one.canonical_name for one in breakage.old_value if one.canonical_name in public or "sqlqueue." not in one.canonical_path}
    return named - kept - {"Generic"}  # which type parameters imply


def describe(breakage):
    """As in "Queue.claim(queues) changed default"."""
    path, what = breakage.obj.path, breakage.kind.name.partition("_")[2].replace("_", " ").lower()
    name = re.sub(r"^[a-z_.]+\.(?=[A-Z])", "", path)
    parameter = f"({(breakage.old_value or breakage.new_value).name})" if breakage.kind.name.startswith("PARAMETER") else ""
    return f"{name}{parameter} {what}"


@cache
def surface_of(release):
    return set(release.python("surface.py").splitlines())


def missing_surface(old, new):
    return sorted(surface_of(old) - surface_of(new))


def without_upgrade_step(differences, breaks, changelog):
    newest = changelog.split("\n## ")[1]
    steps = " ".join(newest.partition("### Upgrading")[2].partition("\n### ")[0].split())
    return [difference for difference in differences if difference not in breaks or breaks[difference] not in steps]


def unexplained(differences):
    return without_upgrade_step(differences, BREAKS, (ROOT / "CHANGELOG.md").read_text())


@pytest.fixture
def release(built):
    return built(LAST_RELEASE)


def test_public_names_and_signatures_are_kept(release):
    assert unexplained(api_breaks(release, TODAY)) == []


def test_commands_flags_routes_and_metrics_are_kept(release):
    assert unexplained(missing_surface(release, TODAY)) == []


def test_the_examples_of_the_release_pass_their_tests(release):
    with TODAY.start("-m", "pytest", "-q", "-rfE", "-p", "no:cacheprovider", cwd=release.source / "examples") as process:
        output = "".join(process.communicate())
    assert " passed" in output, output
    assert unexplained(re.findall(r"^(?:FAILED|ERROR) (\S+)", output, re.MULTILINE)) == [], output


def test_a_difference_is_accepted_only_with_an_upgrade_step_in_the_newest_release():
    changelog = "# Changelog\n\n## 3\n\n### Upgrading\n\n- Call\n  `a`.\n\n### New\n\n- Call `b`.\n\n## 2\n\n### Upgrading\n\n- Call `c`.\n"
    breaks = {name: f"Call `{name}`." for name in "abc"}
    assert without_upgrade_step("abcd", breaks, changelog) == ["b", "c", "d"]


def test_a_removal_is_noticed(release, tmp_path):
    shutil.copytree(ROOT / "sqlqueue", tmp_path / "sqlqueue", ignore=shutil.ignore_patterns("__pycache__"))
    for path in (tmp_path / "sqlqueue").rglob("*.py"):
        code = path.read_text()
        for name in ('"--exit-on-stuck', '"/workers', '"sqlqueue_database_up', "def restart_workers", "def forget"):
            code = re.sub(rf'{name}(?="|\(\s*self)', f"{name}2", code)
        path.write_text(code.replace("OptionError(SqlQueueError, ", "OptionError(").replace(", LookupError):", "):"))
    broken = Release("broken", tmp_path, tmp_path)
    assert {"sqlqueue work --exit-on-stuck", "route GET /workers", "metric sqlqueue_database_up []"} <= set(
        missing_surface(release, broken)
    )
    removed = {"Queue.restart_workers removed", "FailedJobs.forget removed", "UnknownJob removed base", "OptionError removed base"}
    assert removed <= set(api_breaks(release, broken))
