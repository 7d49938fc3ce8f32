"""
Functions as other task queues have them: without annotations, with *args and **kwargs, and behind decorators.
"""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal
from uuid import UUID

import pytest
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, Fixed, JobContext, Queue, RegistrationError, Sensitive, batch, chain, supplies
from tests.support.workers import change

pytestmark = pytest.mark.any_database

ID = UUID(int=7)
NOON = datetime(2031, 1, 1, 12, tzinfo=UTC)
Secret = Annotated[Any, Sensitive]
VALUES = [
    *(ID, Decimal("1.50"), NOON, NOON.replace(tzinfo=None), date(2031, 1, 1), time(12, 30), timedelta(days=1), timedelta.max, b"\xff"),
    *((), (1, "a"), set(), {1}, frozenset({(ID, 1)}), [ID, str(ID)], {"a": [(NOON, {ID})], "b": 1}, {1: ID, "1": 2, (None, ID): {2: 3}}),
    {"$sqlqueue": {"types": {"value": "uuid"}}, "value": str(ID)},
]


@dataclass
class Changed:
    id: UUID
    details: dict[str, Any]


def job_of(function: Any, annotation: Any = None) -> Any:
    if annotation is not None:
        function.__annotations__ = {"value": annotation}
    return Queue().job(name="job", unique=True)(function)


@pytest.mark.every_database
def test_values_arrive_as_they_were_pushed_by_every_way(queue: Queue) -> None:
    got: list[Any] = []
    job = queue.job(name="job", keep=60)(lambda value: got.append(value) or value)
    chunked = queue.chunked(name="chunked", size=100)(lambda items: got.extend(items))  # it needs a signature
    queue.subscribe(Changed, name="subscriber")(_subscriber(got))
    with queue.begin() as session:
        ids = [job.push(session, value).id for value in VALUES]
        queue.push_named(session, "job", {"value": VALUES})
        chain(job.bind(VALUES), batch([job.bind(VALUES)], on_success=job.bind(VALUES))).push(session)
        chunked.push(session, VALUES)
        queue.publish(session, Changed(ID, {"all": VALUES}))
    queue.drain()
    assert sorted(map(repr, got)) == sorted(map(repr, VALUES + [VALUES] * 6))
    assert repr([queue.result(id) for id in ids]) == repr(VALUES)


def _subscriber(got: list[Any]) -> Any:
    def subscriber(event: Changed, /) -> None:
        got.append(event.details["all"])

    return subscriber


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        *((annotation, [ID, (1,)]) for annotation in (Any, object, list, list[Any], list[Any] | None)),
        *((annotation, {1: ID}) for annotation in (dict, dict[Any, Any], dict[Any, UUID], dict[int, Any])),
        *((annotation, (ID, (1,))) for annotation in (tuple, tuple[Any, ...], Any | None)),
        (set, {ID}),
        (datetime, NOON.replace(tzinfo=None)),
    ],
)
def test_annotations_that_leave_types_open_keep_them(annotation: Any, value: Any) -> None:
    job = job_of(lambda value: None, annotation)
    assert repr(job.signature.decode(json.loads(job.bind(value).payload))) == repr({"value": value})


def test_plain_json_has_no_type_table_and_many_equal_types_share_one() -> None:
    job = job_of(lambda value: None)
    assert job.bind({"a": [1, None]}).payload == '{"value":{"a":[1,null]}}'
    assert json.loads(job.bind([ID] * 9).payload) == {"value": [str(ID)] * 9, "$sqlqueue": {"types": {"value": ["list", "uuid"]}}}


def test_a_parameter_can_gain_its_annotation_while_jobs_wait() -> None:
    payload = json.loads(job_of(lambda value: None).bind([ID]).payload)
    assert job_of(lambda value: None, list[UUID]).signature.decode(payload) == {"value": [ID]}
    with pytest.raises(ArgumentError, match=r"is of type uuid\.UUID, not str"):
        job_of(lambda value: None, list[str]).signature.decode(payload)


def test_equal_values_have_one_key_and_others_their_own() -> None:
    job = job_of(lambda value=(): None)
    groups: list[list[Any]] = [
        [ID],
        [str(ID)],
        [["uuid", str(ID)]],
        [[1, 2]],
        [(1, 2), (1.0, 2)],
        [{0, 8}, {8, 0}, frozenset({0, 8})],
        [[Decimal("1.0")], [Decimal("1.00")]],
        [NOON, NOON.astimezone(timezone(timedelta(hours=2)))],
        [NOON.replace(tzinfo=None)],
        [{1: 2, 3: 4}, {3: 4, 1: 2}],
        [{"1": 2, "3": 4}],
    ]
    keys = [{job.bind(value).key for value in group} for group in groups]
    assert [len(distinct) for distinct in keys] == [1] * len(groups)
    assert len(set().union(*keys)) == len(groups)
    assert job.bind(()).key == job.bind().key


@pytest.mark.integration
def test_a_set_does_not_depend_on_the_hash_seed() -> None:
    code = (
        "from sqlqueue import Queue; job = Queue().job(name='a', unique=True)(lambda x: 0).bind(set('abcdef')); print(job.key, job.payload)"
    )
    assert len({subprocess.check_output([sys.executable, "-c", code], env=os.environ | {"PYTHONHASHSEED": seed}) for seed in "12"}) == 1


@pytest.mark.parametrize(
    "reserved",
    [
        *(None, [], {"types": []}, {"types": {"other": "uuid"}}, {"sealed": {}}),
        *({"types": {"value": table}} for table in ("os.system", "uuid", 1, [], [[], None], ["set", None], ["dict", None], {"a": None})),
        {"types": {"value": ["list", None, None, None]}},
        {"types": {"value": ["list", ["list", "uuid"]]}},
    ],
)
def test_a_damaged_or_newer_table_is_refused_without_quoting_values(reserved: Any) -> None:
    with pytest.raises(ArgumentError) as refusal:
        job_of(lambda value: None).signature.decode({"value": [["hunter2"]], "$sqlqueue": reserved})
    assert "hunter2" not in str(refusal.value)


def test_a_table_cannot_be_nested_without_limit() -> None:
    value: Any = []
    table: Any = None
    for _ in range(2000):
        value, table = [value], ["tuple", table]
    with pytest.raises(ArgumentError, match="stored types"):
        job_of(lambda value: None).signature.decode({"value": value, "$sqlqueue": {"types": {"value": table}}})


def test_a_job_with_an_entry_of_a_newer_version_is_retried(queue: Queue, observer: Any) -> None:
    job = queue.job(name="job", max_attempts=2, backoff=Fixed(0))(lambda **kwargs: pytest.fail("it ran"))
    with queue.begin() as session:
        id = job.push(session).id
    change(observer, queue, {"payload": '{"$sqlqueue":{"sealed":{}}}'})
    queue.drain()
    [failed] = queue.failed.list()
    assert (failed.id, failed.attempts) == (id, 2)
    assert "newer version" in str(failed.error_message)


def test_variadic_and_positional_only_parameters_follow_the_context_and_session(queue: Queue) -> None:
    got = []

    @queue.job(name="job")
    def job(
        context: JobContext, session: Session, first: int = 1, /, second: int = 2, *rest: UUID, flag: bool = False, **more: Any
    ) -> None:
        assert isinstance(session, Session)
        assert context.arguments == {"first": first, "second": second, "rest": rest, "flag": flag, "more": more}
        got.append((first, second, rest, flag, more))

    with queue.begin() as session:
        job.push(session)
        job.push(session, 3, 4, ID, ID, flag=True, rest=(NOON,), more=1)
        queue.push_named(session, "job", {"*args": [str(ID)], "other": 5})
        for name in ("$sqlqueue", "*args"):
            with pytest.raises(ArgumentError, match="has no parameter"):
                job.bind(**{name: []})  # type: ignore[arg-type]
        with pytest.raises(ArgumentError, match="other than"):
            queue.push_named(session, "job", {"$sqlqueue": {}})
    queue.drain()
    assert got == [(1, 2, (), False, {}), (3, 4, (ID, ID), True, {"rest": (NOON,), "more": 1}), (1, 2, (ID,), False, {"other": 5})]


def test_a_keyword_cannot_take_the_place_of_the_session() -> None:
    def job(session: Session, **kwargs: Any) -> None: ...

    with pytest.raises(ArgumentError, match="has no parameter 'session'"):
        job_of(job).bind(session=1)


def test_people_see_neither_the_table_nor_sensitive_variadic_arguments(queue: Queue, observer: Any) -> None:
    @queue.job(name="job", keep=60)
    def job(order: Any, *args: Secret, **kwargs: Secret) -> None: ...

    with queue.begin() as session:
        id = job.push(session, ID, "hunter2", token={"hunter2": ID}).id
    for _ in ("waiting", "done"):
        assert queue.arguments(id) == {"order": str(ID), "*args": "(sensitive)", "token": "(sensitive)"}
        assert "hunter2" not in repr(queue.drain())
    assert [record.id for record in queue.finished.list(arguments={"order": ID})] == [id]
    with observer.connect() as connection:
        assert "hunter2" not in connection.exec_driver_sql("SELECT payload FROM sqlqueue_finished_jobs").scalar()


def test_a_decorator_supplies_an_argument(queue: Queue) -> None:
    got = []

    def with_request(function: Any) -> Any:
        return functools.wraps(function)(lambda *args, **kwargs: function("request", *args, **kwargs))

    @queue.job(name="job")
    @supplies("request")
    @with_request
    def job(request: Queue, user: UUID, **kwargs: Any) -> None:
        got.append((request, user))

    with queue.begin() as session:
        job.push(session, ID)
    queue.drain()
    job(ID)
    assert got == [("request", ID)] * 2
    with pytest.raises(ArgumentError, match="no parameter 'request'"):
        job.bind(ID, request=1)
    with pytest.raises(RegistrationError, match="'reqest', which is not one"):
        job_of(supplies("reqest")(lambda request: None))
    with pytest.raises(RegistrationError, match="below"):
        supplies("request")(job)


def test_a_cursor_keeps_its_types(queue: Queue) -> None:
    got = []

    @queue.job(name="job")
    def job(context: JobContext) -> None:
        got.append(context.cursor)
        if len(got) <= len(VALUES):
            context.checkpoint(VALUES[len(got) - 1])

    with queue.begin() as session:
        job.push(session)
    queue.drain(stopping=True)
    assert repr(got) == repr([None, *VALUES])


@pytest.mark.parametrize(
    ("source", "target", "fits"),
    [
        *((old, new, True) for old, new in [(int, Any), (int, float), (UUID, UUID | None), (Literal["a"], str), (list[int], list)]),
        *((old, new, True) for old, new in [(Secret, Secret), (str, Secret), (dict[str, int], dict), (int | str, str | int | None)]),
        *((old, new, False) for old, new in [(Any, int), (UUID, Any), (UUID, str), (str, UUID), (int | None, int), (Secret, Any)]),
        *((old, new, False) for old, new in [(list[UUID], list), (dict, dict[str, Any]), (Changed, dict), (float, int)]),
    ],
)
def test_a_job_takes_the_arguments_of_another_if_they_come_back_the_same(source: Any, target: Any, fits: bool) -> None:
    ours, theirs = (job_of(lambda value: None, annotation).signature for annotation in (target, source))
    if fits:
        ours.check_takes_arguments_of(theirs)
    else:
        with pytest.raises(RegistrationError, match="'value'"):
            ours.check_takes_arguments_of(theirs)


@pytest.mark.parametrize(
    ("source", "target", "name"),
    [
        (lambda a, b=1: 0, lambda a, b=1, c=3: 0, None),
        (lambda a, b=1: 0, lambda a, b=2: 0, "b"),
        (lambda a, *args, **kwargs: 0, lambda *rest, **more: 0, None),
        (lambda a, b: 0, lambda a: 0, "b"),
        (lambda a=1: 0, lambda a: 0, "a"),
        (lambda *args: 0, lambda **kwargs: 0, r"\*args"),
        (lambda **kwargs: 0, lambda *args: 0, r"\*\*kwargs"),
    ],
)
def test_a_job_takes_the_arguments_of_another_if_it_has_their_names(source: Any, target: Any, name: str | None) -> None:
    ours, theirs = job_of(target).signature, job_of(source).signature
    if name is None:
        ours.check_takes_arguments_of(theirs)
    else:
        with pytest.raises(RegistrationError, match=f"'{name}'"):
            ours.check_takes_arguments_of(theirs)


@pytest.mark.parametrize("number", [3, 10**22])
def test_a_whole_float_has_the_unique_key_of_its_integer(queue, number):
    job = queue.job(name="count", unique=True)(lambda values: None)
    assert [job.enqueue_now([value]).created for value in (number, float(number))] == [True, False]
