"""
`Sensitive` counts wherever it stands in an annotation, or it is refused.
"""

from __future__ import annotations

import importlib
import sys
import textwrap
from types import ModuleType

import pytest

from sqlqueue import ArgumentError, Queue, RegistrationError
from tests.support.encryption import dump, key

pytestmark = pytest.mark.any_database

PRELUDE = """
from dataclasses import InitVar, dataclass, field
from typing import *
import attrs, pydantic
from typing_extensions import TypedDict
from sqlqueue import Sensitive, supplies
Secret = Annotated[str, Sensitive]
S = "hunter2"
def stored(kind):
    read = pydantic.PlainValidator(lambda v: v if isinstance(v, kind) else kind(v))
    return Annotated[kind, read, pydantic.PlainSerializer(lambda v: v.a)]
"""

# Each defines the annotation `T`, and a value if the secret itself does not fit.
PLACES = {
    "extra items": "class T(TypedDict, extra_items=Secret): pass\nvalue = {'a': S}",
    "quoted extra items": "class T(TypedDict, extra_items='Secret'): pass\nvalue = {'a': S}",
    "inherited extra items": "class B(TypedDict, extra_items=ReadOnly[Secret]): pass\nclass T(B): pass\nvalue = {'a': S}",
    "qualifiers": "class T(TypedDict):\n a: ReadOnly[NotRequired[Secret]]\nvalue = {'a': S}",
    "alias": "type T = Secret | None",
    "generic alias": "type A[X] = Annotated[X, Sensitive]\nT = A[str]",
    "default of an alias": "type A[X = Secret] = list[X]\nT = A\nvalue = [S]",
    "bound": "T = TypeVar('T', bound=Secret)",
    "quoted bound": "T = TypeVar('T', bound='Secret')",
    "constraint": "T = TypeVar('T', int, Secret)",
    "default": "T = TypeVar('T', default=Secret)",
    "new type": "T = NewType('T', Secret)",
    "key": "T = dict[Secret, int]\nvalue = {S: 1}",
    "subclass of the mark": "class Mark(Sensitive): pass\nT = Annotated[str, Mark()]",
    "generic base": "@dataclass\nclass B[X]:\n a: X\nclass T(B[Secret]): pass\nvalue = T(S)",
    "inherited field": "@dataclass\nclass B:\n a: Secret\nclass T(B): pass\nvalue = T(S)",
    "metadata of a field": "@dataclass\nclass T:\n a: str = field(metadata={'mark': Sensitive})\nvalue = T(S)",
    "init var": "@dataclass\nclass K:\n b: InitVar[Secret]\n a: str = S\nT = stored(K)\nvalue = K(S)",
    "extra of a model": "class T(pydantic.BaseModel, extra='allow'):\n __pydantic_extra__: dict[str, Secret]\nvalue = T(a=S)",
    "root model": "T = pydantic.RootModel[Secret]\nvalue = T(S)",
    "computed field": "class T(pydantic.BaseModel):\n a: str\n @pydantic.computed_field\n def b(self) -> Secret: ...\nvalue = T(a=S)",
    "attrs": "@attrs.define\nclass K:\n a: Secret\nT = stored(K)\nvalue = K(S)",
    "plain class": "class K:\n def __init__(self, a: Secret, b: 'Missing' = None): self.a = a\n"
    " __eq__ = lambda *_: True\nT = stored(K)\nvalue = K(S)",
}
LOGIN = "class Login(NamedTuple):\n token: Secret\n"


@pytest.fixture(params=["", "from __future__ import annotations"], ids=["objects", "strings"])
def define(request, monkeypatch):
    module = ModuleType("marked_shop")
    monkeypatch.setitem(sys.modules, module.__name__, module)

    def define(source):
        exec(compile(f"{request.param}\n{textwrap.dedent(source)}", "marked_shop", "exec", dont_inherit=True), vars(module))
        return module

    define(PRELUDE + "value = S")
    return define


@pytest.fixture
def shop(queue, engine):
    with Queue(engine, encryption_keys=[key(1)]) as shop:
        yield shop


@pytest.fixture
def assert_hidden(shop, observer):
    def check(pushed):
        assert set(shop.arguments(pushed.id).values()) == {"(sensitive)"}
        with observer.connect() as connection:
            assert "hunter2" not in dump(connection, shop)
        assert [run.status for run in shop.drain()] == ["done"]

    return check


@pytest.mark.parametrize("place", PLACES)
def test_an_argument_is_encrypted_and_hidden_wherever_its_mark_is(shop, define, assert_hidden, place):
    module = define(PLACES[place] + "\ndef use(it: T): assert it == value")
    assert_hidden(shop.job(module.use, name="use").enqueue_now(module.value))


@pytest.mark.parametrize("parameter", ["**it: Unpack[T]", "**it: Secret"])
def test_keyword_arguments_are_covered(shop, define, assert_hidden, parameter):
    module = define(f"{PLACES['extra items']}\ndef use({parameter}): assert it == value")
    assert_hidden(shop.job(module.use, name="use").enqueue_now(**module.value))


@pytest.mark.parametrize("early", ["class T(TypedDict, extra_items='Later'): pass", "class T(pydantic.BaseModel):\n a: 'Later'"])
def test_a_name_may_be_defined_after_the_job(shop, define, assert_hidden, early):
    job = shop.job(define(f"{early}\ndef use(it: T): pass").use, name="use")
    module = define("Later = Secret\nif hasattr(T, 'model_rebuild'): T.model_rebuild()")
    assert_hidden(job.enqueue_now(module.T(a="hunter2")))


def test_what_was_stored_in_plain_text_still_opens(queue, shop, define):
    id = queue.job(lambda it: None, name="use").enqueue_now({"a": "hunter2"}).id
    shop.job(define(PLACES["extra items"] + "\ndef use(it: T): assert it == value").use, name="use")
    assert shop.arguments(id) == {"it": "(sensitive)"}
    assert [run.status for run in shop.drain()] == ["done"]


@pytest.mark.parametrize("kind", ["class T(TypedDict, extra_items='Missing'): pass", "T = TypeVar('T', bound='Missing')"])
def test_an_undefined_name_that_may_hide_the_mark_is_refused(shop, define, kind):
    with pytest.raises(RegistrationError, match="Missing"):
        shop.job(define(f"{kind}\ndef use(it: T): pass").use, name="use").bind({})


@pytest.mark.parametrize("parameter", ["it: str = Sensitive()", "it=Sensitive", "it: Sensitive", "it: Sensitive[str]"])
def test_a_misplaced_mark_is_refused(shop, define, parameter):
    with pytest.raises((RegistrationError, TypeError)):
        shop.job(define(f"def use({parameter}): pass").use, name="use")


@pytest.mark.parametrize(
    "source",
    [LOGIN + "T = Any\nvalue = [Login(S)]", "@dataclass\nclass T:\n a: str\n@dataclass\nclass Sub(T):\n a: Secret\nvalue = Sub(S)"],
)
def test_a_value_with_a_mark_needs_a_sensitive_parameter(shop, define, assert_hidden, source):
    module = define(source + "\ndef use(it: T): pass")
    with pytest.raises(ArgumentError, match="Sensitive field would be stored as plain text"):
        shop.job(module.use, name="use").bind(module.value)
    assert_hidden(shop.job(module.use, name="marked", sensitive=("it",)).enqueue_now(module.value))


def test_a_signal_with_a_mark_is_refused(shop, define):
    with shop.begin() as session, pytest.raises(ArgumentError, match="Sensitive field"):
        shop.signal(session, "paid", [define(LOGIN).Login("hunter2")])


@pytest.mark.parametrize(
    "source",
    [
        LOGIN + "def use(): return Login(S)",
        PLACES["extra items"] + "\ndef use() -> T: return value",
        "def use(it: 'Secret | Missing' = S): raise ValueError(it)",
    ],
)
def test_a_step_stores_no_marked_value(shop, define, observer, source):
    module = define(source + "\nfrom sqlqueue import JobContext\ndef flow(context: JobContext): context.step('use', use)")
    shop.job(module.flow, name="flow", max_attempts=1).enqueue_now()
    assert [run.status for run in shop.drain()] == ["failed"]
    with observer.connect() as connection:
        assert "hunter2" not in dump(connection, shop)


def test_a_mark_on_a_supplied_argument_hides_the_errors(shop, define):
    module = define("@supplies('it')\ndef use(it: Secret = S): raise ValueError(it)")
    id = shop.job(module.use, name="use", max_attempts=1).enqueue_now().id
    shop.drain()
    assert "not recorded" in shop.failed.get(id).error_message


def test_a_task_finds_a_mark_in_a_class_that_is_defined_later(shop, define, observer):
    dramatiq = pytest.importorskip("dramatiq")
    from sqlqueue.dramatiq import SqlQueueBroker

    actor = dramatiq.actor(define("def use(it: 'Later'): pass").use, broker=SqlQueueBroker(shop))
    define("class Later(TypedDict):\n a: Secret\n b: 'Missing'")
    actor.send({"a": "hunter2"})
    with observer.connect() as connection:
        assert "hunter2" not in dump(connection, shop)


def test_a_route_marks_an_argument_of_a_task_that_is_already_in_use(shop, define, observer):
    dramatiq = pytest.importorskip("dramatiq")
    from sqlqueue.dramatiq import SqlQueueBroker

    actor = dramatiq.actor(define("def use(it: 'Missing'): pass").use, broker=SqlQueueBroker(shop))
    actor.send("harmless")
    shop.route("use", sensitive=("it",))
    actor.send("hunter2")
    with observer.connect() as connection:
        assert "hunter2" not in dump(connection, shop)


@pytest.mark.parametrize("returned", ["Secret", "list[Login]"])
@pytest.mark.parametrize("library", ["celery", "dramatiq"])
def test_a_task_cannot_return_a_marked_value(shop, define, library, returned):
    module = pytest.importorskip(library)
    adapter = importlib.import_module(f"sqlqueue.{library}")
    use = define(f"{LOGIN}def use() -> {returned}: pass").use

    def send():
        if library == "dramatiq":
            return module.actor(use, broker=adapter.SqlQueueBroker(shop)).send()
        with module.Celery(fixups=[], set_as_current=False) as app:
            adapter.attach(app, shop)
            return app.task(use, shared=False).delay()

    with pytest.raises(RegistrationError, match="return annotation has Sensitive"):
        send()
    assert shop.find() == []


@pytest.mark.parametrize("call", ["partial(use, S)", "Client, S", "partial(Client.send, None), S"])
def test_a_step_is_sensitive_also_as_a_partial_or_a_class(shop, define, observer, call):
    module = define(f"""
        from functools import partial
        from sqlqueue import JobContext
        def use(token: Secret): raise ValueError(token)
        class Client:
            def __init__(self, token: Secret): use(token)
            def send(self, token: Secret): use(token)
        def flow(context: JobContext): context.step('use', {call})
    """)
    id = shop.job(module.flow, name="flow", max_attempts=1).enqueue_now().id
    shop.drain()
    assert shop.failed.get(id).error_class == "ValueError"
    with observer.connect() as connection:
        assert "hunter2" not in dump(connection, shop)


@pytest.mark.parametrize(("last", "is_sensitive"), [("str", False), ("Secret", True)])
def test_an_annotation_may_lead_to_any_number_of_classes(shop, define, last, is_sensitive):
    classes = "".join(f"class C{number}:\n next: 'C{number + 1}'\n" for number in range(1500))
    module = define(f"{classes}C1500 = {last}\n@dataclass\nclass T:\n @property\n def first(self) -> C0: ...\ndef use(it: T): pass")
    id = shop.job(module.use, name="use").enqueue_now(module.T()).id
    assert (shop.arguments(id) == {"it": "(sensitive)"}) == is_sensitive


@pytest.mark.parametrize("module", ["typing", "typing_extensions"])
def test_the_string_of_a_literal_is_not_a_name(shop, define, module):
    use = define(f"from {module} import Literal\ndef use(it: Literal['Sensitive']): pass").use
    assert shop.arguments(shop.job(use, name="use").enqueue_now("Sensitive").id) == {"it": "Sensitive"}
