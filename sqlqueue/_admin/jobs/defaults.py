"""
The defaults of arguments. A push does not store them, so a search takes them from the job's code.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property

import sqlalchemy as sa

from sqlqueue._model.arguments.json_codecs import JSON
from sqlqueue._model.arguments.serialization import REST, Serializer, from_json, to_json
from sqlqueue._model.arguments.signature import Signature
from sqlqueue._model.arguments.sizes import SizeGuard
from sqlqueue._model.arguments.task_payloads import task_entry
from sqlqueue._model.jobs.registry import Registry
from sqlqueue.errors import ArgumentError, RegistrationError

from .search_terms import MAX_REPEATED, Term

__all__ = ["Defaults"]


class Defaults:
    """
    The defaults of the registered jobs, except sensitive ones. They are read once, at the first use.
    """

    def __init__(self, registry: Registry) -> None:
        self._registry = registry

    @cached_property
    def by_name(self) -> Mapping[str, dict[str, JSON]]:
        """
        As JSON, by the present and former names of all jobs whose parameters can be read.
        """
        found = {}
        for name in self._registry.known_names():
            with suppress(RegistrationError):
                found[name] = _encoded(self._registry.find(name).signature)
        return found

    def matching(self, term: Term) -> dict[str, list[str]]:
        """
        For each parameter whose default matches a term, the names of the jobs that have it.
        """
        found: dict[str, list[str]] = {}
        if term.id is None:  # or `limit=100` in a signature would bury job 100 under all jobs of that name
            for name, defaults in self.by_name.items():
                for parameter, value in defaults.items():
                    if term.occurs_in({parameter: value}):
                        found.setdefault(parameter, []).append(name)
        return found

    def used_by(self, row: sa.RowMapping, arguments: Mapping[str, JSON] | None) -> dict[str, JSON]:
        """
        The defaults of the parameters for which a job has no argument.
        """
        if arguments is None or not (defaults := self.by_name.get(row["name"])):
            return {}
        given = set(arguments)
        if REST in arguments:  # a sender without a task's code has not named its positional arguments
            unnamed = [name for name in self._registry.find(row["name"]).signature.positional if name not in given]
            rest = arguments[REST]
            given.update(unnamed[: len(rest)] if isinstance(rest, list) else unnamed)
        if not arguments and "hidden" in (task_entry(from_json(row["payload"])) or {}):
            return {}
        return {name: value for name, value in defaults.items() if name not in given}


def _encoded(signature: Signature) -> dict[str, JSON]:
    found = {}
    for name, default in signature.defaults.items():
        if signature.may_show(name):
            # A default need not fit its annotation. One that is no JSON at all, such as a sentinel, matches nothing.
            for serializer in (signature.serializer_for(name).in_full(), Serializer(name, object)):
                with suppress(ArgumentError):
                    found[name] = from_json(to_json({name: serializer.encode(default, SizeGuard(MAX_REPEATED))}))[name]
                    break
    return found
