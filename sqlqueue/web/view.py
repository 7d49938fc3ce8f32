"""
What a page is given: the request's parameters, and queries with a time limit and a short cache.
"""

from collections.abc import Callable, Collection, Mapping, Sized
from dataclasses import replace
from functools import partial
from typing import Any

import sqlalchemy as sa

from sqlqueue._admin.jobs.headers import parse_headers
from sqlqueue._admin.jobs.job_filter import MAX_ID, JobFilter
from sqlqueue._admin.jobs.search import Search
from sqlqueue._admin.jobs.search_terms import check_search_text, parse_search
from sqlqueue._admin.report_cache import Cache, unless_out_of_time
from sqlqueue._database.connections.reporting import reporting
from sqlqueue._database.schema import Tables
from sqlqueue._model.jobs.options import Key
from sqlqueue._model.text.parsing import parse_timestamp
from sqlqueue._queue import Queue, QueueParts, parts_of
from sqlqueue.errors import OptionError

from .problems import PastLastPage

__all__ = ["FILTER_FIELDS", "PAGE_SIZE", "POSITION_FIELDS", "Page", "Rendering", "View", "parse_integer", "typed_text"]

type Rendering = tuple[str, dict[str, Any]]
"""A template and its values."""
type Page = Callable[[View], Rendering]

PAGE_SIZE = 50
TIME_LIMIT = 5.0
PATIENT_TIME_LIMIT = 120.0
POSITION_FIELDS = ("before_id", "before_time", "offset")
FILTER_FIELDS = (
    "state",
    "q",
    "queue",
    "name",
    "name_part",
    "key",
    "fair_by",
    "header",
    "batch",
    "since",
    "before",
    "reason",
    "error",
    "error_class",
    "message",
    "exact",
)


class View:
    """
    The parameters of one request, and its access to the database.
    """

    def __init__(self, queue: Queue, cache: Cache, path: Mapping[str, Any], parameters: Mapping[str, str]) -> None:
        self.queue = queue
        self.parts: QueueParts = parts_of(queue)
        self.path = path
        self.parameters: dict[str, str] = {name: value.strip() for name, value in parameters.items() if value.strip()}
        self.typed = parameters
        """The parameters with their outer spaces, which belong to a value or to the name of a step."""
        self.time_limit: float = PATIENT_TIME_LIMIT if "patient" in self.parameters else TIME_LIMIT
        self.left_out: list[str] = []
        """The parts of the page that timed out."""
        self.cache_age: float = 0.0
        self.is_refresh = False
        """Whether a page that is already shown has sent the request."""
        self._cache = cache

    def of_shard(self, name: str) -> View:
        return View(self.parts.shards[name], self._cache, self.path, self.parameters)

    def search(self) -> Search:
        """
        A search whose time limit starts now.
        """
        return self.parts.admin.reports.search(self.time_limit, visible_only=True)

    def read[T](self, operation: Callable[[sa.Connection, Tables], T]) -> T:
        """
        Run a query within the time limit.

        Raises:
            OutOfTime: it took too long.
        """
        database = self.parts.database
        return reporting(database.read, self.time_limit)(lambda connection: operation(connection, database.tables))

    def attempt[T](self, what: str, compute: Callable[[], T], *, cached: bool = False) -> T | None:
        """
        Call `compute`. If it times out, return None, and the page says that `what` is left out.
        """
        filters = [self.parameters.get(name) for name in (*FILTER_FIELDS, "range", "patient")]
        key = (what, self.parts.database.shard, *filters)
        value, age = self._cache.get(key, compute) if cached else (unless_out_of_time(compute), 0.0)
        self.cache_age = max(self.cache_age, age)
        if value is None:
            self.left_out.append(what)
        return value

    def read_cached[T](self, what: str, operation: Callable[[sa.Connection, Tables], T]) -> T | None:
        """
        Run a query through the cache. None if it times out.
        """
        return self.attempt(what, partial(self.read, operation), cached=True)

    def require_rows(self, rows: Sized) -> None:
        """
        Send the user to a list's first page if a later one is empty, as after its rows were deleted.
        """
        if not rows and not self.left_out and self.parameters.keys() & POSITION_FIELDS:
            raise PastLastPage

    def integer(self, name: str) -> int | None:
        return parse_integer(self.parameters[name], name) if name in self.parameters else None

    def choice(self, name: str, allowed: Collection[str], default: str) -> str:
        value = self.parameters.get(name, default).lower()
        if value not in allowed:
            raise OptionError(f"{name} must be one of {', '.join(allowed)}")
        return value

    def filter(self, **fixed: Any) -> JobFilter:
        """
        The job filter that the request's parameters describe.
        """
        given = self.parameters
        same = ("state", "queue", "name", "name_part", "error", "error_class", "message", "fair_by")
        values: dict[str, Any] = {name: given[name] for name in same if name in given}
        for name in ("since", "before"):
            if name in given:
                values[name] = parse_timestamp(given[name], name, now=self.parts.database.now())
        values |= {
            "terms": parse_search(given.get("q", "")),
            "batch": self.integer("batch"),
            "reason": given.get("reason", "").lower() or None,
        }
        if "exact" in given:  # a group of failed jobs, which may have no error class
            values.setdefault("error_class", "")
        if "header" in given:
            values["headers"] = parse_headers([given["header"]])
        if "key" in given:
            key = check_search_text(given["key"], "key")
            values["key"] = key if "name" in given else Key(key)
        wanted = JobFilter(**values | fixed)
        return replace(wanted, skip_cancelled=wanted.state == "failed" and wanted.reason is None)  # they have a tab


def typed_text(text: str) -> str:
    """
    A field's value without what the browser and the Enter key add: carriage returns, and outer line breaks.
    """
    return text.replace("\r\n", "\n").strip("\n")


def parse_integer(text: str, name: str) -> int:
    """
    Parse an id or a count. A value too large for the database is clamped to the largest id, which no row has.
    """
    if not text.isdecimal():
        raise OptionError(f"{name} must be a whole number")
    return min(int(text.lstrip("0")[:20] or 0), MAX_ID)
