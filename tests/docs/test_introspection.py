"""
Each file that inspects frames, closures or the collector has its reason on one page, and names of our modules in strings stay true.
"""

import ast
import re

import pytest

from tests.support.paths import ROOT
from tests.support.private_names import PACKAGE, modules

INSPECTING = re.compile(
    r"_getframe\w*|currentframe|_current_frames|get(outer|inner)frames|(walk|extract)_(stack|tb)|get_stack|clear_frames"
    r"|f_(back|code|locals|globals)|tb_(frame|next)|(cr|gi|ag|gr)_frame|cr_await|get(coroutine|generator)locals"
    r"|__closure__|cell_contents|getclosurevars|get_(referrers|referents|objects)|getrefcount"
    r"|inspect\.(stack|trace)|traceback\.format_stack"
)
STORED_NAMES = {
    (f"_model/text/{file}.py", f"sqlqueue.{name}") for file in ("failure", "public_names") for name in ("_jobs.outcomes", "_outcomes")
}
"""Failures spell one value of `STORED_MODULES` in a still older way."""


def names_in(node):
    match node:
        case ast.Attribute(value=ast.Name(id=owner), attr=name):
            return [name, f"{owner}.{name}"]
        case ast.Attribute(attr=name) | ast.alias(name=name) | ast.Constant(value=str(name)):
            return [name]
        case ast.ImportFrom(module=module, names=aliases):
            return [f"{module}.{alias.name}" for alias in aliases]
    return []


def inspects(tree):
    return any(INSPECTING.fullmatch(name) for node in ast.walk(tree) for name in names_in(node))


def named_modules(node):
    """Our modules that strings name. A pattern may have one group of alternatives."""
    match node:
        case ast.Assign(targets=[ast.Name(id="STORED_MODULES")], value=ast.Dict(keys=keys)):
            return {key.value for key in keys}  # the values are former names
        case ast.Call(func=ast.Name(id="_module"), args=[ast.Constant(value=name)]):
            return {f"sqlqueue.{name}"}
        case ast.Constant(value=str(text)) if re.match(r"\^?sqlqueue\\?\._", text):
            before, _, rest = text.replace("\\", "").partition("(")
            choices, _, after = rest.partition(")")
            return {f"{before}{choice}{after}".strip("^.") for choice in choices.split("|")}
    return {name for child in ast.iter_child_nodes(node) for name in named_modules(child)}


def exists(module):
    path = ROOT.joinpath(*module.split("."))
    return path.with_suffix(".py").exists() or (path / "__init__.py").exists()


@pytest.fixture(scope="module")
def trees():
    return {path.relative_to(PACKAGE).as_posix(): tree for path, tree in modules().items()}


@pytest.mark.integration
def test_the_page_has_a_reason_and_a_cost_for_each_file_that_inspects(trees):
    page = (ROOT / "docs/contributing/introspection.md").read_text()
    listed = re.findall(r"^\| `(\S+\.py)` \| [^|]+ \| [^|]+ \|$", page, re.MULTILINE)
    assert set(listed) == {file for file, tree in trees.items() if inspects(tree)}


@pytest.mark.integration
def test_each_module_that_a_string_names_exists(trees):
    named = {(file, name) for file, tree in trees.items() for name in named_modules(tree)}
    assert {file for file, _ in named} >= {"sentry.py", "_execution/steps/origins.py", "_execution/steps/task_states.py"}
    assert {(file, name) for file, name in named if not exists(name)} - STORED_NAMES == set()


@pytest.mark.parametrize(
    "code",
    ["sys._getframe()", "inspect.stack()", "from inspect import stack", "getattr(work, 'cr_frame')", "f.__closure__", "gc.get_objects()"],
)
def test_an_inspection_is_recognized(code):
    assert inspects(ast.parse(code))


def test_each_alternative_of_a_pattern_is_checked():
    named = named_modules(ast.parse(r'r"sqlqueue\._(admin|model\.gone)\."'))
    assert {name.rpartition(".")[2]: exists(name) for name in named} == {"_admin": True, "gone": False}
