"""
Finds the private names of dependencies that the package uses.
"""

from __future__ import annotations

import ast
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "sqlqueue"
DOCUMENTED = {"_asdict", "_current_frames", "_exit", "_fields", "_replace", "_value_", "_xoptions"}  # by Python, in spite of the underscore


def modules() -> dict[Path, ast.Module]:
    return {path: ast.parse(path.read_text()) for path in sorted(PACKAGE.rglob("*.py"))}


def private_names_of_others(trees: dict[Path, ast.Module]) -> set[str]:
    """Attributes with a leading underscore that the code uses and does not define itself."""
    used: set[str] = set()
    ours: set[str] = set()
    for tree in trees.values():
        for node in ast.walk(tree):
            match node:
                case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                    ours.add(name)
                case ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]):
                    ours.add(name)
                case ast.Attribute(value=ast.Name(id="self" | "cls"), attr=name, ctx=ast.Store()):
                    ours.add(name)
                case ast.Attribute(attr=name):
                    used.add(name)
                case ast.Call(func=ast.Name(id="getattr" | "hasattr"), args=[_, ast.Constant(value=str(name)), *_]):
                    used.add(name)
                case ast.ImportFrom(level=0, module=str(module), names=names) if not module.startswith("sqlqueue"):
                    used.update(name.name for name in names)
    return {name for name in used - ours - DOCUMENTED if name.startswith("_") and not name.endswith("__")}
