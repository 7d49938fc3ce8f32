"""
A program that was written against a release keeps working.
"""

import re
import shutil
from functools import cache

import griffe
import pytest

from tests.support.releases import ROOT, TODAY, Release

pytestmark = pytest.mark.compatibility

EXEMPT = {
    r"\S+\(_": "private parameters",
    r"(Job|BoundJob|Death|InlineRuns)\.__init__": "only the library makes them, from its private parts",
    r"(FailedJobs|Batches|Schedules|Headers)\.__init__": "only a Queue makes them, from its private parts",
    r"Delivery\.__init__\(until_started\) moved": "the releases differ in the 13th position, and the later one stands",
    r"sqlqueue\.cli\.work\.work\(": "click replaces the function with a command, whose flags are compared below",
    r"Queue removed base": "private mixins",
    r"(Queue\.(wakes|interception|subscribers|routing|effective)|BoundJob\.producer) removed": "they took or returned private types",
    r"(Death\.strikes|Drained\.add|Pushes\.push|InlineRuns\.(push|once|commits|first_times|takes_any_session))\b": "hooks for the library",
    r"(ClaimingMethods\.claim|Worker\.__init__)\(queues\) changed default": "all queues: see docs/operations/upgrading-older.md",
    r"(Queue|JobContext)\.__init__\((queue_middleware|headers)\) changed default": "None means the same as the empty mapping",
    r"DefiningMethods\.schedule\(timezone\) changed default": "None is the time zone of the queue, which is UTC unless it is given",
    r"FailedJobs\.count\((self|queue)\) changed kind": "as a keyword it is one of the filters",
    r"Headers\.(are_read|reading) removed": "hooks for the library",
}
# Users reach these through attributes and results, where griffe does not look.
REACHED = """
import sqlqueue
queue = sqlqueue.Queue()
for name in dir(queue):
    if name in ("failed", "batches", "schedules", "headers"):
        kind = type(getattr(queue, name))
        print(f"{name}={kind.__module__}.{kind.__name__}")
"""


@cache  # each release is compared with today's code, which takes seconds to read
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
    return sorted(text for text in found if not any(re.match(pattern, text) for pattern in EXEMPT))


def matters(breakage, before):
    if breakage.kind.name == "ATTRIBUTE_CHANGED_VALUE":  # the source text of an assignment
        return False
    if breakage.kind.name == "CLASS_REMOVED_BASE" and not lost_bases(breakage, before):
        return False
    # Of the modules inside these packages only what the package exports is public.
    inner = re.match(r"sqlqueue\.(cli|middleware|web|testing)\.(?!plugin)(.+)", breakage.obj.path)
    return inner is None or not set(before[inner[1]].exports).isdisjoint(inner[2].split("."))


def lost_bases(breakage, before):
    """The classes that users could name in `isinstance` or `except`. Griffe compares paths, which change when a class is moved."""
    modules = [before, *(module for name, module in before.modules.items() if not name.startswith("_"))]
    public = {str(name) for module in modules for name in module.exports or ()}
    kept = {base.canonical_name for one in (breakage.obj, *breakage.obj.mro()) for base in one.bases}
    named = {one.canonical_name for one in breakage.old_value if one.canonical_name in public or "sqlqueue." not in one.canonical_path}
    return named - kept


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


def test_public_names_and_signatures_are_kept(release):
    assert api_breaks(release, TODAY) == []


def test_commands_flags_routes_and_metrics_are_kept(release):
    assert missing_surface(release, TODAY) == []


def test_the_examples_of_a_release_pass_their_tests(release):
    if release.name == "0.1":  # one of them expects the error message of a sensitive job: see docs/operations/upgrading-older.md
        path = release.source / "examples/fastapi_orders/test_orders.py"
        path.write_text(
            path.read_text().replace("the card was declined", "the message is not recorded, as the job has a Sensitive argument")
        )
    assert " passed" in TODAY.python("-m", "pytest", "-q", "-p", "no:cacheprovider", cwd=release.source / "examples")


def test_a_removal_is_noticed(built, tmp_path):
    shutil.copytree(ROOT / "sqlqueue", tmp_path / "sqlqueue", ignore=shutil.ignore_patterns("__pycache__"))
    for path in (tmp_path / "sqlqueue").rglob("*.py"):
        code = path.read_text()
        for name in ('"--exit-on-stuck', '"/workers', '"sqlqueue_database_up', "def restart_workers", "def forget"):
            code = re.sub(rf'{name}(?="|\(\s*self)', f"{name}2", code)
        path.write_text(code.replace("OptionError(SqlQueueError, ", "OptionError(").replace(", LookupError):", "):"))
    broken = Release("broken", tmp_path, tmp_path)
    assert {"sqlqueue work --exit-on-stuck", "route GET /workers", "metric sqlqueue_database_up []"} <= set(
        missing_surface(built("0.2"), broken)
    )
    removed = {"Queue.restart_workers removed", "FailedJobs.forget removed", "UnknownJob removed base", "OptionError removed base"}
    assert removed <= set(api_breaks(built("0.2"), broken))
