"""
Steps with checksums, our exceptions by name, and models with unset fields, for 0.6 and later.

0.6 stores no checksum of a step's function or a join's children, and writes all fields of a model.
"""

import logging
import os
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from logging.handlers import BufferingHandler
from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field

from sqlqueue import Fail, JobContext, Queue, Reason, Sensitive, Worker
from sqlqueue.testing import Clock

queue = Queue(os.environ["SQLQUEUE_URL"])
log = BufferingHandler(1000)
logging.getLogger().addHandler(log)
inputs = {"amount": 7, "customers": [1, 2]}
seen = []


def echo(value):
    return value


def refuse():
    error = KeyError("no")
    error.reason = Reason.TIMED_OUT
    raise error from Fail()


def log_in(token: Annotated[str, Sensitive]):
    return "session"


@queue.job(name="bill", queue="children")
def bill(customer: int, tags: set[str]):
    return customer


@queue.job(name="flow", keep=3600)
def flow(context: JobContext):
    values = [context.step(f"stage {n}", echo, value) for n, value in enumerate([None, inputs["amount"], {"checksum": Decimal(1)}])]
    try:
        context.step("refuse", refuse)
    except KeyError as error:
        values += [error.args, error.reason is Reason.TIMED_OUT, isinstance(error.__cause__, Fail)]
    values += context.join("none", [])
    values += context.join("all", [bill.bind(customer, set("abcdef")) for customer in inputs["customers"]])
    context.sleep("nap", 60)
    seen.append(repr(values))


@queue.job(name="secret", keep=3600)
def secret(context: JobContext):
    context.step("log in", log_in, "token")


class Change(BaseModel):
    model_config = ConfigDict(serialize_by_alias=True)
    email: str | None = Field(None, alias="eMail")
    fee: Decimal = Decimal("1.50")
    name: str | None = None
    tags: set[str] = set()


@dataclass
class Box:
    changes: dict[Any, list[Change]]


@queue.job(name="apply", queue="models", unique=True)
def apply(change: Change = Change(), box: Box = None, ids: Sequence[int] = (), **others: Change):  # noqa: B008
    seen.append([change.email, change.name, str(change.fee), sorted(change.model_fields_set)])


def drain(*queues, **changed_inputs):
    inputs.update(changed_inputs)
    queue.drain(queues=list(queues))
    return {"seen": seen, "warnings": [record.getMessage() for record in log.buffer]}


def begin():
    """Leave a flow in its join."""
    flow.enqueue_now(), secret.enqueue_now()
    return drain("default")


def join(changed_inputs=()):
    return drain("default", "children", **dict(changed_inputs))


def end(changed_inputs=()):
    Clock(queue).advance(seconds=61)
    return drain("default", **dict(changed_inputs))


def finish():
    join()
    return end()


def show_steps():
    records = [queue.lookup(id) for id in range(1, 9)]
    return [[step.name, step.state, repr(step.result), step.error] for record in records if record for step in record.steps]


def push_models():
    """Returns the key and id of each."""
    anna = Change(eMail="anna@example.com", tags={"a", "b", "c"})
    jobs = [apply.bind(anna), apply.bind(Change()), apply.bind(box=Box({1: [anna]})), apply.bind(ids=[]), apply.bind(other=anna)]
    with queue.begin() as session:
        pushed = [[job.key, job.push(session).id] for job in jobs]
        return [*pushed, queue.push_named(session, "apply", {"change": {"fee": "2.50"}}, unique=True).id]


def push_bob():
    apply.enqueue_now(Change(name="Bob"))


def run_models():
    return drain("models")["seen"]


def fail_with_each_class():
    """Returns the stored name of each of our exceptions."""
    assert Worker  # its modules define some of them
    kinds, names = [BaseException], []
    for kind in kinds:
        kinds += kind.__subclasses__()
        if kind.__module__.startswith("sqlqueue.") and not kind.__name__.startswith("_"):
            with queue.begin() as session:
                id = queue.push_named(session, "job", {}, queue="classes").id
            queue.fail(queue.claim("classes")[0], kind.__new__(kind))
            names.append(queue.failed.get(id).error_class)
            queue.failed.forget(id=id)
    return sorted(set(names))


def fill():
    """Leave one flow after its join and one in it, and the models."""
    begin(), join(), begin()
    return {"steps": show_steps(), "models": push_models(), "classes": fail_with_each_class()}
