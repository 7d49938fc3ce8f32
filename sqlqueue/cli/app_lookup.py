"""
Resolves `--app` to the application's Queue.
"""

import os
import re
import sys
from contextlib import suppress
from dataclasses import dataclass
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from types import LazyImportType, ModuleType
from typing import Any

from sqlqueue._model.text.wording import type_name
from sqlqueue._queue import Queue, parts_of

from .errors import WrongUsage

__all__ = ["APP", "App", "app_of", "find_queues", "import_app", "import_hint", "import_value", "queues_in"]

DOTTED = r"[^\W\d]\w*(\.[^\W\d]\w*)*"
APP = re.compile(rf"(?!\w+\()(?P<module>{DOTTED})(:(?P<path>{DOTTED}))?(?P<call>\(\))?")


@dataclass(frozen=True, slots=True)
class App:
    """
    The text of `--app`, the object that it names, and that object's queue.
    """

    spec: str
    value: object
    queue: Queue


def import_app(app: re.Match[str], setting: str) -> App:
    """
    Import the application from a parsed `--app` value.

    Args:
        setting: what errors begin with, as in "--app shop:queue".
    """
    return app_of(import_value(app, setting), app, setting)


def import_value(app: re.Match[str], setting: str) -> object:
    if app["path"]:
        value: Any = import_module(app["module"])
        attributes = app["path"].split(".")
    else:
        value, attributes = _import_longest(app["module"], is_called=bool(app["call"]))
    for name in attributes:
        if not hasattr(value, name):
            raise WrongUsage(f"{setting}: {_missing(name, value, may_be_module=not app['path'])}")
        value = getattr(value, name)
    return value() if app["call"] else value


def app_of(value: object, app: re.Match[str], setting: str) -> App:
    if not app["path"] and isinstance(value, ModuleType):
        return App(app.string, value, _only_queue(value, setting))
    queue = value if isinstance(value, Queue) else getattr(value, "queue", None)
    if isinstance(queue, Queue):
        return App(app.string, value, queue)
    hint = "; if it is a function that returns one, write it with ()" if callable(value) and not app["call"] else ""
    raise WrongUsage(f"{setting}: this is a {type_name(value)}, neither a Queue nor an object with a .queue{hint}")


def _import_longest(dotted: str, *, is_called: bool) -> tuple[ModuleType, list[str]]:
    """
    Import as much of a dotted name as is a module. Returns that module, and the remaining names.
    """
    first, *rest = dotted.split(".")
    module = import_module(first)
    # A package's Queue comes before a submodule of the same name, whose import would replace it.
    while len(rest) > is_called and not _is_queue(vars(module).get(rest[0])):
        name = f"{module.__name__}.{rest[0]}"
        if name not in sys.modules and not (hasattr(module, "__path__") and find_spec(name)):
            break
        module = import_module(name)
        del rest[0]
    return module, rest


def _only_queue(module: ModuleType, setting: str) -> Queue:
    queues = find_queues(module)
    name = module.__name__
    if not queues:
        advice = f"name an object with a .queue or a function, as in {name}:create()"
        raise WrongUsage(f"{setting}: the module {name} has no Queue; {advice}; {_origin(module)}")
    # Neither a second name for a queue nor one of its shards is another queue.
    distinct = set(queues.values())
    whole = [queue for queue in distinct if parts_of(queue).root not in distinct - {queue}]
    if len(whole) > 1:
        choices = ", ".join(f"{name}:{variable}" for variable in queues)
        raise WrongUsage(f"{setting}: the module {name} has several queues; name one: {choices}")
    return whole[0]


def find_queues(module: ModuleType) -> dict[str, Queue]:
    """
    The queues in a module's variables. If it has none, its lazy imports are resolved.

    Raises:
        ImportError: there is no queue, and a lazy import that may be one has failed.
    """
    if queues := queues_in(module):
        return queues
    failure = None
    for name, value in vars(module).copy().items():
        if type(value) is LazyImportType:
            try:
                getattr(module, name)
            except ImportError as error:  # it may be of an optional package
                failure = failure or error
    if not (queues := queues_in(module)) and failure:
        raise failure
    return queues


def queues_in(module: ModuleType) -> dict[str, Queue]:
    return {name: value for name, value in vars(module).copy().items() if _is_queue(value)}


def _is_queue(value: object) -> bool:
    return issubclass(type(value), Queue)  # isinstance would evaluate lazy proxies, such as Django's settings


def _missing(name: str, value: object, *, may_be_module: bool) -> str:
    if not isinstance(value, ModuleType):
        return f"an object of the class {type_name(value)} has no attribute {name}"
    message = f"the module {value.__name__} has no attribute {name}"
    if may_be_module and hasattr(value, "__path__"):
        message = f"there is no module {value.__name__}.{name}, and {message}"
    if queues := queues_in(value):
        return f"{message}; its queues are: {', '.join(queues)}"
    return f"{message}; {_origin(value)}"


def _origin(module: ModuleType) -> str:
    """
    Say where a module was loaded from, since it may shadow the intended one.
    """
    folders = ", ".join(getattr(module, "__path__", ()))  # a namespace package has no file
    return f"it was loaded from {getattr(module, '__file__', None) or folders or 'Python itself'}"


def import_hint(error: BaseException) -> str:
    """
    Advice to append to an import error, if the missing module lies near the current directory. Otherwise empty.
    """
    name = error.name if isinstance(error, ModuleNotFoundError) else None
    if not name or "." in name:
        return ""
    with suppress(OSError):
        for folder in ("src", *sorted(os.listdir())):
            if _is_source_root(folder, name):
                advice = f"install your project (pip install -e .) or set PYTHONPATH={folder}"
                return f"; {name} is in {folder}/, so {advice}"
        if Path.cwd().name == name and os.path.isfile("__init__.py"):
            return "; the current directory is that package, so run this in its parent"
    return ""


def _is_source_root(folder: str, module: str) -> bool:
    if folder == "src" and os.path.isdir(f"src/{module}"):  # it may be a namespace package
        return True
    if folder != "src" and (folder.startswith(".") or os.path.isfile(f"{folder}/__init__.py")):
        return False
    return os.path.isfile(f"{folder}/{module}.py") or os.path.isfile(f"{folder}/{module}/__init__.py")
