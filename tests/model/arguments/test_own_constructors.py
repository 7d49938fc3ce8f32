"""
Dataclasses with their own constructor and unions with a discriminator, as in Pydantic AI's messages.
"""

import asyncio
from dataclasses import dataclass
from typing import Annotated, Literal

import pytest
from pydantic import AfterValidator, Discriminator, Field

from sqlqueue import ArgumentError, JobContext

pytestmark = pytest.mark.any_database


@dataclass(init=False)
class Usage:
    tokens: int = 0

    def __init__(self, **counts):
        vars(self).update(counts)


@dataclass(init=False, slots=True)
class Size:
    width: int

    def __init__(self, text):
        self.width = int(text)


class Sloped(Size):
    __slots__ = ("slope",)


@dataclass
class Cat:
    kind: Literal["cat"] = "cat"


@dataclass
class Lion(Cat): ...


@dataclass
class Dog:
    kind: Literal["dog"] = "dog"
    name: str = ""


@dataclass
class Zoo:
    cats: list[Annotated[Cat, AfterValidator(lambda cat: Lion())]]


def define(queue, annotation):
    """A job that passes its argument through a step, and keeps it as its result."""

    def echo(value):
        return value

    def job(context, value):
        return context.step("echo", echo, value)

    echo.__annotations__ = {"value": annotation, "return": annotation}
    job.__annotations__ = {"context": JobContext, **echo.__annotations__}
    return queue.job(name="job", keep=60)(job)


def comes_back(queue, annotation, value):
    id = define(queue, annotation).enqueue_now(value).id
    queue.drain(stopping=True)
    return queue.result(id)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [(Usage, Usage(tokens=3)), (Size, Size("4")), (list[Usage | str], [Usage(), "none"]), (Dog | Usage, Usage(tokens=3))],
)
def test_a_dataclass_with_its_own_constructor_comes_back(queue, annotation, value):
    assert comes_back(queue, annotation, value) == value


def sloped():
    size = Sloped("4")
    size.slope = 2
    return size


@pytest.mark.parametrize(
    ("annotation", "value", "lost"),
    [(Usage, Usage(cost=3), "Usage.cost"), (Size | list[Usage] | Dog, [Usage(cost=3)], "Usage.cost"), (Sloped, sloped(), "Sloped.slope")],
)
def test_one_that_would_lose_an_attribute_is_refused(queue, annotation, value, lost):
    with pytest.raises(ArgumentError, match=f"without the attribute {lost}"):
        define(queue, annotation).bind(value)


@pytest.mark.parametrize("mark", [Discriminator("kind"), Field(discriminator="kind"), Discriminator("no such field")])
def test_a_stored_member_of_a_union_may_lack_its_discriminator(queue, mark):
    define(queue, Annotated[Cat | Dog, mark])
    with queue.begin() as session:
        id = queue.push_named(session, "job", {"value": {"name": "Rex"}}).id
    queue.drain()
    assert queue.result(id) == Dog(name="Rex")


def test_a_validator_may_choose_a_subclass_but_a_union_may_not(queue):
    assert comes_back(queue, Zoo | Dog, Zoo([Cat()])) == Zoo([Lion()])
    with pytest.raises(ArgumentError, match="changed"):
        define(queue, Lion | Cat).bind(Cat())


@pytest.mark.integration
@pytest.mark.parametrize("part", ["request", "response", "history"])
def test_the_messages_of_pydantic_ai_come_back(queue, part):
    ai = pytest.importorskip("pydantic_ai")

    def weather(city: str) -> dict[str, int]:
        return {city: 20}

    photo = ai.BinaryContent(b"\x89PNG\xff", media_type="image/png")
    agent = ai.Agent("test", tools=[weather])
    history = asyncio.run(agent.run(["Where is this?", photo])).all_messages()
    annotation = {"request": ai.ModelRequest, "response": ai.ModelResponse, "history": list[ai.ModelMessage]}[part]
    restored = ai.ModelMessagesTypeAdapter.validate_json(ai.ModelMessagesTypeAdapter.dump_json(history))
    index = {"request": 0, "response": 1, "history": slice(None)}[part]
    assert comes_back(queue, annotation, history[index]) == restored[index]
