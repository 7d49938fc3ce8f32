"""
Searching by argument, name, id or key.

LIKE finds candidates and Python confirms them: JSON functions would parse every row, and fail on a damaged one.
"""

import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import sqlalchemy as sa

from sqlqueue._database.expressions import contains_utf8
from sqlqueue._model.arguments.annotations import UnsupportedAnnotation
from sqlqueue._model.arguments.json_codecs import JSON
from sqlqueue._model.arguments.serialization import MESSAGE, Serializer, from_json
from sqlqueue._model.arguments.sizes import SizeGuard
from sqlqueue._model.arguments.task_payloads import plain_arguments, task_entry
from sqlqueue._model.arguments.untyped import split
from sqlqueue._model.jobs.options import JOB_NAME
from sqlqueue._model.jobs.stored_keys import stored_order
from sqlqueue._model.jobs.task_ids import job_id_in
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import ArgumentError, OptionError

__all__ = [
    "MAX_REPEATED",
    "MAX_TERMS",
    "Term",
    "argument_terms",
    "check_search_text",
    "has_text",
    "name_contains",
    "parse_search",
]

MAX_LENGTH = 500
MAX_TERMS = 10
MAX_REPEATED = 1024 * 1024
MAX_PATTERN = 1000  # SQLite refuses long LIKE patterns
TOKEN = re.compile(r"""(?:([\w.-]+)\s*=(?!=)\s*)?(?:"([^"]*)"|'([^']*)'(?!\S)|(\S+))""")
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
UUID_ENDING = 13
"""The last group of a UUID and its closing quote, which are the same with and without dashes."""
JOB_ID = re.compile(r"#?([0-9]{1,18})")
NAME_WITH_TASK_ID = re.compile(r"[^\s\[\]]*\[([^\s\[\]]+)\][:,.]?")


@dataclass(frozen=True, slots=True)
class Term:
    """
    One term of a search.

    It matches if one of `values` occurs in a job's arguments at any depth, under `key` if there is one, or if `word` is
    a part of the job's name, or if `text` identifies the job: as its id, its task's id or one of its keys.
    """

    key: str | None
    values: tuple[JSON, ...]
    word: str | None = None
    text: str | None = None
    """The whole term as it was typed, without quotes."""
    receivers: frozenset[int] = frozenset()
    """The jobs that wait for a signal or mailbox whose key is `text`. A search looks them up first."""
    defaults: Mapping[str, Collection[str]] = field(default_factory=dict)
    """The names of the jobs whose default for a parameter matches, by that parameter. Likewise looked up first."""
    tasks: frozenset[int] = frozenset()
    """The jobs that an index has under `task_id`. If there are any, the term is only an id, and needs no scan."""

    @property
    def id(self) -> int | None:
        found = JOB_ID.fullmatch(self.text or "")
        return int(found[1]) if found else None

    @property
    def task_id(self) -> str | None:
        """
        The search word as a task id. The id is extracted from Celery's log format: `shop.send[…]`.
        """
        found = NAME_WITH_TASK_ID.fullmatch(self.word or "")
        return found[1] if found else self.word

    @property
    def looks_like_task_id(self) -> bool:
        return self.task_id != self.word or UUID.fullmatch(self.word or "") is not None

    @property
    def job_ids(self) -> frozenset[int]:
        """
        The ids that this term names: directly, in a task id, or by a signal's or mailbox's key.
        """
        return self.receivers.union(self.tasks, filter(None, (self.id, job_id_in(self.task_id or ""))))

    def condition(self, table: sa.Table) -> sa.ColumnElement[bool]:
        """
        SQL that is true for all rows that match this term, and few others.
        """
        if self.tasks:
            return table.c.id.in_(sorted(self.job_ids))
        options = [self._in_payload(table.c.payload)]
        if self.word is not None:
            options.append(name_contains(table, self.word))
        if self.task_id != self.word:  # otherwise the first option covers it
            options.append(has_text(table.c.payload, json.dumps(self.task_id)))
        if self.text is not None:
            options.append(table.c.ordered_by == stored_order(self.text))
        if self.job_ids:
            options.append(table.c.id.in_(sorted(self.job_ids)))
        for parameter, names in self.defaults.items():
            options.append(table.c.name.in_(names) & _may_lack(table.c.payload, parameter))
        return sa.or_(*options)

    def _in_payload(self, payload: sa.ColumnElement[str]) -> sa.ColumnElement[bool]:
        has = partial(has_text, payload)
        key = [] if self.key is None else [sa.or_(has(json.dumps(self.key)), *_unescaped(payload, [self.key]))]
        if any(isinstance(value, dict | list) for value in self.values):  # the order of keys is unknown
            return sa.and_(sa.true(), *key)
        texts = [json.dumps(value).removesuffix(".0") for value in self.values]
        # `quick` rules out most rows. `whole` keeps a search for 1 from matching 21 and 100.
        whole = [has(text) for text in texts if text.startswith('"')]
        whole += [
            sa.or_(*(has(start + text) for start in ":[, ")) & sa.or_(*(has(text + end) for end in ",}]. \n"))
            for text in texts
            if not text.startswith('"')
        ]
        shortest = min((text[-UUID_ENDING:] if UUID.fullmatch(text[1:-1]) else text for text in texts), key=len)
        quick = [has(shortest)] if all(shortest in text for text in texts) else []
        if unescaped := _unescaped(payload, self.values):
            return sa.and_(*key, sa.or_(*whole, *unescaped))
        return sa.and_(*quick, *key, sa.or_(*whole))

    def identifies(self, row: sa.RowMapping, task_ids: Collection[str | None]) -> list[str]:
        """
        Which of a job's identifiers this term matches, such as "id" or "name".
        """
        found = {
            "id": self.id == row["id"],
            "task id": self.task_id is not None and self.task_id in task_ids,
            "later task": self._is_later_link(row) and self.task_id not in task_ids,
            "name": self.word is not None and self.word.lower() in str(row["name"]).lower(),
            "key": row["id"] in self.receivers,
            "ordered_by": self.text is not None and stored_order(self.text) == row["ordered_by"],
        }
        return [what for what, is_match in found.items() if is_match]

    def is_only_id_of(self, payload: str) -> bool:
        """
        Whether this term is a task's id, and none of its arguments. Other jobs may share an id such as an order's.
        """
        try:
            stored = from_json(payload)
        except ArgumentError:
            return False
        return (task_entry(stored) or {}).get("id") == self.task_id and not self.occurs_in(plain_arguments(stored))

    def _is_later_link(self, row: sa.RowMapping) -> bool:
        """
        Whether this term is the id of a later task in the row's chain. A chain's sender gets the last link's id.
        """
        if not UUID.fullmatch(self.task_id or ""):
            return False
        _, _, message = str(row["payload"]).partition(f'"{MESSAGE}":')
        return any(f'"{key}":"{self.task_id}"' in message for key in ("task_id", "message_id"))

    def occurs_in(self, arguments: dict[str, JSON] | None) -> bool:
        return any(
            value == wanted and isinstance(value, bool) == isinstance(wanted, bool)
            for key, value in _entries(arguments or {})
            if self.key in (None, key)
            for wanted in self.values
        )


def _may_lack(payload: sa.ColumnElement[str], parameter: str) -> sa.ColumnElement[bool]:
    has_inner_object = payload.like("%{%{%")  # which may have a field of that name
    return sa.not_(contains_utf8(payload, f"{json.dumps(parameter)}:")) | has_inner_object


def _unescaped(payload: sa.ColumnElement[str], values: Iterable[JSON]) -> list[sa.ColumnElement[bool]]:
    """
    Conditions that find non-ASCII strings unescaped. A push escapes them, but a trigger or another language does not.
    """
    strings = [value for value in values if isinstance(value, str) and not value.isascii()]
    return [contains_utf8(payload, json.dumps(string, ensure_ascii=False)) for string in strings]


def has_text(column: sa.ColumnElement[str], text: str) -> sa.ColumnElement[bool]:
    """
    SQL that is true if a column contains an ASCII text. It may ignore the letter case, and the end of a long text.
    """
    return column.like("%" + re.sub(r"[%_/]", r"/\g<0>", text[:MAX_PATTERN]) + "%", escape="/")


def name_contains(table: sa.Table, part: str) -> sa.ColumnElement[bool]:
    """
    A case-insensitive match on the job name.

    Invalid characters match nothing: MySQL refuses to compare them with the ASCII column.
    """
    return table.c.name.icontains(part, autoescape=True) if JOB_NAME.fullmatch(part) else sa.false()


def parse_search(text: str) -> tuple[Term, ...]:
    """
    Parse a search such as `receipt order_id=4711 city="New York"`.
    """
    terms = []
    for key, double_quoted, single_quoted, bare in TOKEN.findall(check_search_text(text, "search")):
        word = bare or double_quoted or single_quoted
        values: tuple[JSON, ...] = (word,)
        with suppress(ArgumentError):  # 4711 finds both the number and the string
            values += (from_json(f'{{"value":{bare}}}')["value"],)
        if UUID.fullmatch(word):  # a UUID is stored in lower case, and by Kombu without dashes
            values = tuple(dict.fromkeys((word, word.lower(), word.lower().replace("-", ""))))
        whole = f"{key}={word}" if key else word
        terms.append(Term(key or None, values, None if key else word or None, whole or None))
    if len(terms) > MAX_TERMS:
        raise OptionError(f"search must have at most {MAX_TERMS} words")
    return tuple(terms)


def argument_terms(arguments: object) -> tuple[Term, ...]:
    """
    Search terms for a dict of argument values, encoded as by a push.
    """
    if (
        not isinstance(arguments, Mapping)
        or len(arguments) > MAX_TERMS
        or not all(isinstance(name, str) for name in arguments)
    ):
        raise OptionError(f'arguments must be a dict of at most {MAX_TERMS} values by name, as in {{"order_id": 7}}')
    return tuple(Term(name, _encodings(name, value)) for name, value in arguments.items())


def check_search_text(text: object, name: str) -> str:
    """
    Validate a text to search for, and return it.

    Raises:
        OptionError: not a string that every database can compare.
    """
    if not isinstance(text, str) or len(text) > MAX_LENGTH or re.search("[\0\ud800-\udfff]", text):
        raise OptionError(f"{name} must be a string of at most {MAX_LENGTH} valid characters, without NUL")
    return text


def _encodings(name: str, value: object) -> tuple[JSON, ...]:
    """
    The JSON forms in which a push may store a value, with or without an annotation.

    They differ in the order of a set, for example. A model may be stored with or without its unset fields.
    """
    found = []
    refusal = ArgumentError(f"arguments: {name} is a {type_name(value)}, which cannot be serialized to JSON")
    for annotation, omits_unset in ((object, False), (type(value), False), (type(value), True)):
        try:
            serializer = Serializer(f"arguments: {name}", annotation, omits_unset=omits_unset)
            found.append(split(serializer.encode(value, SizeGuard(MAX_REPEATED)))[0])
        except ArgumentError as error:
            refusal = refusal if annotation is object else error
        except UnsupportedAnnotation:
            pass
    if not found:
        raise refusal
    return tuple(form for index, form in enumerate(found) if form not in found[:index])


def _entries(arguments: dict[str, JSON]) -> Iterator[tuple[str, JSON]]:
    stack = list(arguments.items())
    while stack:
        key, value = stack.pop()
        yield key, value
        if isinstance(value, dict):
            stack += value.items()
        elif isinstance(value, list):
            stack += ((key, item) for item in value)
