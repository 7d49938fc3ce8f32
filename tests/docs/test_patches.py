"""
Only sqlqueue/_database/patches/ may patch SQLAlchemy. The source has no runtime types, so patches are recognized by the names they set.
"""

import ast
import inspect
import re
from importlib import import_module

import pytest
import sqlalchemy as sa
from sqlalchemy.engine.default import DefaultDialect
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session

from tests.support.paths import ROOT
from tests.support.private_names import PACKAGE, modules

CLASSES = (sa.Engine, sa.Connection, sa.AsyncAdaptedQueuePool, DefaultDialect, Session, AsyncSession, AsyncConnection)
METHODS = {name for kind in CLASSES for name, _ in inspect.getmembers_static(kind, inspect.isfunction)}
CALLBACKS = {"listeners", "parent_listeners", "scopefunc", "shard_chooser", "identity_chooser", "execute_chooser", "_creator"}
NAMES = METHODS | CALLBACKS | {"_flushing", "_has_events"}
NOT_PATCHES = {
    "context.is_disconnect",
    "delivery.timeout",
    "own.connection",
    "span.status",
    "usage.size",
    "wait.connection",
    "work.size",
    "vars(main).update",
}
"""These set data or objects that only share a name with a method of SQLAlchemy."""


def patches_in(tree):
    """The expressions in a module that replace a part of SQLAlchemy."""
    nodes = list(ast.walk(tree))
    uses_sqlalchemy = any(isinstance(node, ast.Import | ast.ImportFrom) and "sqlalchemy" in ast.unparse(node) for node in nodes)
    aliases = {ast.unparse(node.targets[0]) for node in nodes if isinstance(node, ast.Assign) and is_namespace(node.value)}
    return {ast.unparse(node) for node in nodes if is_patch(node, uses_sqlalchemy, aliases)} - NOT_PATCHES


def is_patch(node, uses_sqlalchemy, aliases):
    match node:
        case ast.Attribute(ctx=ast.Store(), value=owner, attr=name):
            is_in_library = ast.unparse(owner).partition(".")[0] in ("sa", "sqlalchemy")
            return ast.unparse(owner) != "self" and (is_in_library or name in NAMES or (name == "__class__" and uses_sqlalchemy))
        case ast.Call(func=ast.Name(id="setattr"), args=[_, key, _] | [key]):
            return may_name_a_method(key, uses_sqlalchemy)
        case ast.Subscript(ctx=ast.Store(), value=owner, slice=key) if is_namespace(owner, aliases):
            return may_name_a_method(key, uses_sqlalchemy)
        case ast.Attribute(value=owner, attr="update"):
            return uses_sqlalchemy and is_namespace(owner, aliases)
    return False


def is_namespace(node, aliases=()):
    code = ast.unparse(node)
    return code in aliases or re.fullmatch(r"vars\([\w.]+\)|.*\.__dict__", code)


def may_name_a_method(key, uses_sqlalchemy):
    if isinstance(key, ast.Constant):
        return key.value in NAMES
    return uses_sqlalchemy and not ast.unparse(key).isupper()  # a constant names one of the package's own marks


def private_overrides(kind):
    bases = [base for base in kind.__mro__ if base.__module__.startswith("sqlalchemy.")]
    # SQLAlchemy adds methods of its own to some subclasses.
    own = [name for name, value in vars(kind).items() if inspect.isfunction(value) and value.__module__ == kind.__module__]
    private = [name for name in own if name.startswith("_") and not name.endswith("__")]
    return [name for name in private if any(name in vars(base) for base in bases)]


@pytest.fixture(scope="module")
def outside():
    return {path: tree for path, tree in modules().items() if path.parent != PACKAGE / "_database/patches"}


@pytest.mark.integration
def test_no_other_package_replaces_an_attribute(outside):
    assert [(path.name, patch) for path, tree in outside.items() for patch in patches_in(tree)] == []


@pytest.mark.integration
def test_no_other_package_overrides_a_private_method(outside):
    found = []
    for path, tree in outside.items():
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
        for node in tree.body:
            if isinstance(node, ast.ClassDef) and node.bases:
                found += [(module, node.name, name) for name in private_overrides(getattr(import_module(module), node.name))]
    assert found == []


@pytest.mark.parametrize(
    "code",
    [
        "Session.close = wrapper",
        "self.engine.raw_connection = wrapper",
        "sa.create_engine = wrapper",
        "pool.__class__ = Other",
        "events.parent_listeners = ()",
        "setattr(dialect, name, wrapper)",
        "vars(session)['commit'] = wrapper",
        "session.__dict__[name] = wrapper",
        "own = vars(session); own[name] = wrapper",
        "setattr(*change)",
        "vars(dialect).update(do_commit=wrapper)",
    ],
)
def test_a_patch_is_recognized(code):
    assert patches_in(ast.parse(f"import sqlalchemy as sa\n{code}"))


def test_a_private_override_is_recognized():
    class Pool(sa.QueuePool):
        def connect(self): ...
        def _do_get(self): ...
        def _helper(self): ...

    assert private_overrides(Pool) == ["_do_get"]


def test_the_architecture_page_lists_each_module_of_patches():
    page = (ROOT / "docs/contributing/patches.md").read_text().split("## Patches to SQLAlchemy")[1]
    assert [path.name for path in PACKAGE.glob("_database/patches/[!_]*.py") if f"| `{path.name}` |" not in page] == []
