"""
Dramatiq's messages move between the database and real brokers, and an application can use both at once.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import uuid
from contextlib import ExitStack, closing
from pathlib import Path
from types import ModuleType

import amqp
import dramatiq
import pytest
import sqlalchemy as sa
from dramatiq.brokers.rabbitmq import RabbitmqBroker
from dramatiq.brokers.redis import RedisBroker
from dramatiq.brokers.stub import StubBroker

from tests.support.cli import directory, run  # noqa: F401
from tests.support.cli_process import environment, program
from tests.support.workers import eventually, jobs

pytestmark = [
    pytest.mark.databases("sqlite"),
    pytest.mark.integration,
    pytest.mark.usefixtures("directory"),
    pytest.mark.filterwarnings("ignore:.*removed in Pika 2.0:DeprecationWarning"),  # Dramatiq uses the same class
]
on_redis = pytest.mark.parametrize("url", ["redis"], indirect=True)
on_rabbitmq = pytest.mark.parametrize("url", ["rabbitmq"], indirect=True)
DAY = 86_400_000


@pytest.fixture(params=["redis", "rabbitmq"])
def url(request):
    return request.getfixturevalue(request.param).url + ("/15" if request.param == "redis" else "")


@pytest.fixture
def old(url):
    if url.startswith("redis"):
        old = RedisBroker(url=url, maintenance_chance=0)
        old.client.flushdb()
        yield old
        old.client.connection_pool.disconnect()
    else:
        with closing(RabbitmqBroker(url=url, max_priority=9, confirm_delivery=True)) as old:
            yield old


@pytest.fixture
def name():
    return f"mail-{uuid.uuid4().hex}"


@pytest.fixture
def note(broker, name):
    return dramatiq.actor(lambda text: None, actor_name="note", queue_name=name)


@pytest.fixture
def move(url, old, note, monkeypatch):
    monkeypatch.setitem(sys.modules, "leaving", ModuleType("leaving"))

    def move(command, *arguments, code=0, query=""):
        result = run(command, url + query, *arguments, "--app", "leaving")
        assert result.exit_code == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    return move


@pytest.fixture
def stored(queue, observer):
    return lambda: [json.loads(row["payload"])["text"] for row in jobs(observer, queue)]


@pytest.fixture
def before_insert():
    actions = []

    def call(connection, cursor, statement, *rest):
        if statement.startswith("INSERT INTO sqlqueue_jobs"):
            for action in actions:
                action()

    sa.event.listen(sa.Engine, "before_cursor_execute", call)
    yield actions
    sa.event.remove(sa.Engine, "before_cursor_execute", call)


@pytest.fixture
def variables(url, name, database, tmp_path):
    shutil.copy(Path(__file__).with_name("two_brokers.py"), tmp_path / "actors.py")
    return environment() | {"BROKER_URL": url, "SHOP_URL": database.url, "SHOP_QUEUE": name}


@pytest.fixture
def start_worker(variables):
    with ExitStack() as stack:
        log = stack.enter_context(Path("log").open("a"))

        def start(*arguments):
            line = [sys.executable, "-m", "dramatiq", *arguments, "--processes", "1", "--threads", "1"]
            worker = stack.enter_context(subprocess.Popen(line, env=variables, stdout=log, stderr=log, start_new_session=True))
            stack.callback(os.killpg, worker.pid, signal.SIGKILL)

        yield start


def receive(consumer, count):
    return [eventually(lambda: next(consumer)) for _ in range(count)]


def read(old, name, count):
    with closing(old.consume(name, prefetch=100, timeout=10)) as consumer:
        return receive(consumer, count)


def test_messages_go_there_and_back(move, old, note, name, queue, observer, stored):
    urgent = old.enqueue(note.message_with_options(args=("urgent",), broker_priority=7))
    plain = old.enqueue(note.message("plain"))
    later = old.enqueue(note.message("later"), delay=DAY)
    assert "Would move 3 tasks" in move("take-over", "--dry-run")
    assert stored() == []
    assert "Moved 3 tasks" in move("take-over")
    assert "Moved no tasks" in move("take-over")
    assert [row["priority"] for row in jobs(observer, queue)] == [7, 0, 0]
    assert queue.pending() == 2
    meanwhile = old.enqueue(note.message("meanwhile"))
    assert "Moved 3 tasks" in move("hand-back")
    order = [meanwhile, urgent, plain] if isinstance(old, RedisBroker) else [urgent, meanwhile, plain]
    assert [(one.message_id, one.args) for one in read(old, name, 3)] == [(one.message_id, one.args) for one in order]
    [delayed] = read(old, f"{name}.DQ", 1)
    assert delayed.message_id == later.message_id
    assert 0 <= delayed.options["eta"] - later.options["eta"] < 60_000


def test_what_a_worker_holds_is_reported_and_moves_after_its_death(move, old, note, name, broker, stored, caplog):
    for number in range(20):
        old.enqueue(note.message(number), delay=DAY)
    words = "when it was killed (20)" if isinstance(old, RedisBroker) else "may hold messages (1)"
    with closing(old.consume(f"{name}.DQ", prefetch=100, timeout=10)) as consumer:
        receive(consumer, 20)
        assert broker.take_over(old, idle=0.1) == 0
        assert words in caplog.text
        assert words in move("take-over", code=1)
    assert "Would move 20" in move("take-over", "--held", "--dry-run")
    move("take-over", "--held")
    move("take-over")
    assert sorted(stored()) == list(range(20))


def test_an_undeclared_queue_is_not_skipped_in_silence(move, old, name, stored):
    old.enqueue(dramatiq.Message(f"{name}.x", "stranger", (), {"text": 1}, {}), delay=DAY)
    if isinstance(old, RedisBroker):
        assert f"Left in {name}.x: " in move("take-over", code=1)
    else:
        assert "rabbitmqctl list_queues" in move("take-over")
    move("take-over", name)
    assert "stranger is not declared" in move("take-over", f"{name}.x")
    assert stored() == [1]


def test_dead_letters_stay(move, old, note, name, stored):
    old.enqueue(note.message(1))
    with closing(old.consume(name, timeout=10)) as consumer:
        consumer.nack(*receive(consumer, 1))
    eventually(lambda: f"dead letters of {name} (1) stay" in move("take-over"))
    assert stored() == []


def test_bad_messages_stay_and_hide_no_others(move, old, note, name, stored):
    for _ in range(2):
        old.enqueue(note.message_with_options(args=("secret",), max_attempts=-1))
    if isinstance(old, RedisBroker):
        old.do_enqueue(name, "id", b"secret")
    else:
        old.channel.basic_publish("", name, b"secret")
    old.enqueue(note.message(1))
    for _ in range(2):
        output = move("take-over", code=1)
        assert "cannot be stored (2)" in output
        assert "cannot be decoded (1)" in output
        assert "secret" not in output
        assert (output.count("Left in"), stored()) == (2, [1])


def test_the_function_logs_what_is_left_on_any_broker(broker, note, name, caplog):
    old = StubBroker()
    old.declare_queue(name)
    old.enqueue(note.message_with_options(args=(1,), max_attempts=-1))
    old.enqueue(note.message(2))
    assert broker.take_over(old, idle=0.2) == 1
    assert "cannot be stored (1)" in caplog.text


def test_the_function_commits_inside_joining(old, note, broker, queue, engine, stored):
    old.enqueue(note.message(1))
    with sa.orm.Session(engine) as session, queue.joining(session):
        assert broker.take_over(old, idle=0.1) == 1
        session.rollback()
    assert stored() == [1]


def test_taking_over_ends_under_steady_sends(move, old, note, before_insert):
    old.enqueue(note.message(1))
    before_insert.append(lambda: old.enqueue(note.message(2)))
    assert "during the move (1)" in move("take-over", code=1)


def test_ctrl_c_doubles_nothing(move, old, note, before_insert, stored):
    for number in range(3):
        old.enqueue(note.message(number))
    before_insert.append(lambda: signal.raise_signal(signal.SIGINT))
    assert "Moved 1 task of" in move("take-over", code=1)
    before_insert.clear()
    move("take-over")
    assert stored() == [0, 1, 2]


@on_redis
def test_a_message_goes_to_a_live_worker_or_to_the_database(move, old, note, name, before_insert, stored):
    for number in range(2):
        old.enqueue(note.message(number))
    fetched = []
    before_insert.append(lambda: fetched.extend(old.do_fetch(name, 10)))
    move("take-over", code=1)
    assert (stored(), len(fetched)) == ([0], 1)


@on_redis
def test_another_namespace_has_to_be_named(move, old, note, stored):
    old.namespace = "shop"
    old.enqueue(note.message(1))
    assert "Dramatiq uses shop" in move("hand-back", code=2)
    move("take-over", query="?namespace=shop")
    assert stored() == [1]


QUORUM = {"x-queue-type": "quorum"}
SINGLE = {"x-single-active-consumer": True}


@pytest.fixture
def fill(rabbitmq):
    """Declares a queue with other arguments than Dramatiq's, and sends to it."""

    def fill(name, arguments, *bodies, **properties):
        with rabbitmq.channel() as channel:
            channel.queue_declare(name, durable=True, auto_delete=False, arguments=arguments)
            for body in bodies:
                channel.basic_publish_confirm(amqp.Message(body, **properties), "", name)

    return fill


@on_rabbitmq
@pytest.mark.parametrize("ending", ["", ".DQ"])
@pytest.mark.parametrize("arguments", [QUORUM, QUORUM | SINGLE], ids=["quorum", "single"])
def test_repeated_moves_do_not_use_up_the_delivery_limit(move, fill, note, name, stored, rabbitmq, arguments, ending):
    properties = {"delivery_mode": 2, "priority": 3, "message_id": "7", "content_type": "text/plain", "timestamp": 1_700_000_000}
    headers = {"tenant": "é", "tries": [1, {"large": 2**40}]}
    bodies = [b"first", note.message(1).encode(), b"second", note.message(2).encode()]
    fill(name + ending, arguments | {"x-delivery-limit": 0}, *bodies, application_headers=headers, **properties)
    for _ in range(3):
        output = move("take-over", code=1)
        assert ("cannot be decoded (2)" in output, output.count("Left in"), stored()) == (True, 1, [1, 2])
    left = rabbitmq.consume(name + ending)
    assert [one.body for one in left] == bodies[::2]
    for one in left:
        assert not one.headers.pop("x-delivery-count", 0)
        assert one.properties == properties | {"application_headers": headers}


@on_rabbitmq
def test_a_copy_of_what_stays_reaches_no_other_queue(move, fill, name, rabbitmq):
    other = rabbitmq.new_topic()
    fill(name, QUORUM, b"bad", application_headers={"CC": [other]})
    move("take-over", code=1)
    assert (rabbitmq.count(name), rabbitmq.count(other)) == (1, 1)


@on_rabbitmq
@pytest.mark.parametrize("arguments", [QUORUM, QUORUM | SINGLE], ids=["quorum", "single"])
def test_a_message_stays_if_its_copy_is_refused(move, fill, name, rabbitmq, arguments):
    fill(name, arguments, b"bad", b"worse")
    rabbitmq.control("set_permissions", "shop", ".*", "^$", ".*")
    try:
        output = move("take-over", code=1)
    finally:
        rabbitmq.control("set_permissions", "shop", ".*", ".*", ".*")
    assert ("refuses copies" in output, "could not be read (1)" in output) == (True, arguments != QUORUM)
    eventually(lambda: rabbitmq.count(name) == 2)


@on_rabbitmq
@pytest.mark.parametrize("arguments", [SINGLE, QUORUM | SINGLE], ids=["classic", "quorum"])
def test_a_queue_with_a_single_active_consumer_moves(move, fill, note, name, stored, rabbitmq, arguments):
    fill(name, arguments, note.message(1).encode(), note.message(2).encode())
    fill(f"{name}.DQ", arguments, note.message(3).encode())
    assert "Would move 3" in move("take-over", "--dry-run")
    assert (stored(), rabbitmq.count(name)) == ([], 2)
    for _ in range(2):
        move("take-over")
        assert (stored(), rabbitmq.count(name)) == ([1, 2, 3], 0)


@on_rabbitmq
@pytest.mark.parametrize("arguments", [SINGLE, QUORUM | SINGLE], ids=["classic", "quorum"])
def test_the_single_active_consumer_counts_as_left(move, fill, note, name, stored, rabbitmq, arguments):
    fill(name, arguments, *(note.message(number).encode() for number in range(3)))
    with rabbitmq.channel() as worker:
        worker.basic_qos(0, 1, a_global=False)
        worker.basic_consume(name, callback=print)
        eventually(lambda: rabbitmq.count(name) == 2)
        output = move("take-over", code=1)
    assert "may hold messages (1)" in output
    assert ("could not be read (2)" in output, "arrived" in output) == (arguments != SINGLE, False)
    eventually(lambda: rabbitmq.count(name) + len(stored()) == 3)


@on_rabbitmq
def test_a_message_that_arrives_in_a_single_consumers_queue_is_reported(move, fill, note, name, before_insert):
    fill(name, QUORUM | SINGLE, note.message(1).encode())
    before_insert.append(lambda: fill(name, QUORUM | SINGLE, note.message(2).encode()))
    assert "during the move (1)" in move("take-over", code=1)


@on_rabbitmq
def test_a_worker_that_connects_during_the_move_is_reported(move, fill, note, name, before_insert, rabbitmq):
    fill(name, QUORUM, note.message(1).encode())
    with rabbitmq.channel() as worker:
        before_insert.append(lambda: worker.basic_consume(name, callback=print))
        assert "may hold messages (1)" in move("take-over", code=1)


@on_rabbitmq
def test_what_rabbitmq_does_not_take_stays(move, old, note, name, stored, rabbitmq):
    large = "x" * rabbitmq.max_message_size
    for text in (large, "fits", "overflows"):
        note.send(text)
    assert "does not have (3)" in move("hand-back", "--dry-run", code=1)
    old.channel.queue_declare(name, durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    assert "a full queue (2)" in move("hand-back", code=1)
    assert stored() == [large, "overflows"]


@on_rabbitmq
def test_a_queue_that_vanishes_swallows_no_task(move, old, note, name, stored, monkeypatch):
    old.declare_queue(name, ensure=True)
    note.send(1)
    publish = type(old.channel).basic_publish

    def delete_first(*arguments, **options):
        old.channel.queue_delete(name)
        publish(*arguments, **options)

    monkeypatch.setattr(type(old.channel), "basic_publish", delete_first)
    assert "does not have (1)" in move("hand-back", code=1)
    assert stored() == [1]


@pytest.mark.slow
def test_a_kill_during_a_move_loses_nothing(move, old, note, name, url, variables, stored):
    def kill(command, statement):
        line = [*program(), command, url, "--app", "actors"]
        assert subprocess.run(line, env=variables | {"SHOP_DIES_AT": statement}, check=False).returncode == -signal.SIGKILL

    for number in range(3):
        old.enqueue(note.message(number))
    kill("take-over", "INSERT")
    eventually(lambda: "Would move 3" in move("take-over", "--dry-run"))
    move("take-over")
    kill("hand-back", "DELETE")
    assert stored() == [0, 1, 2]
    move("hand-back")
    assert {one.args[0] for one in read(old, name, 4)} == {0, 1, 2}


@pytest.mark.slow
def test_one_queue_at_a_time(move, old, note, name, url, start_worker, queue, broker):
    report = dramatiq.actor(lambda text: None, actor_name="report", queue_name=f"{name}-reports", broker=old)
    notes, log = Path("notes"), Path("log")
    notes.touch()
    expected = []

    def expect(words):
        expected.extend(words.split())
        eventually(lambda: sorted(notes.read_text().split()) == sorted(expected), words)

    start_worker("actors:old", "--queues", report.queue_name)
    start_worker("actors:new")
    note.send("a", forward=True)
    report.send("b", forward=True)
    dramatiq.pipeline([note.message("c"), note.message()], broker=broker).run()
    expect("new:a old:a old:b new:b new:c new:c")

    # A callback on the other side is lost.
    note.send_with_options(args=("d",), on_success=report)
    report.send_with_options(args=("e",), on_success=note)
    expect("new:d old:e")
    eventually(lambda: "ActorNotFound: report" in log.read_text() and "ActorNotFound: note" in log.read_text())

    # A link waits on the wrong side, and so does a group or a pipeline that starts on the global broker.
    dramatiq.set_broker(old)
    dramatiq.pipeline([note.message("f"), report.message()], broker=broker).run()
    (report.message("g") | note.message()).run()
    dramatiq.group([note.message("h")]).run()
    dramatiq.pipeline([note.message("i")]).run()
    dramatiq.set_broker(broker)
    expect("new:f old:g")
    eventually(
        lambda: queue.size(report.queue_name) and "Would move 3" in run("take-over", url, name, "--app", "leaving", "--dry-run").stdout
    )
    broker.enqueue(report.message("delayed"), delay=500)
    move("take-over", name)
    move("hand-back", report.queue_name)
    expect("old:f new:g new:h new:i old:delayed")


@on_rabbitmq
@pytest.mark.slow
def test_without_its_queues_named_an_old_worker_rejects_the_moved_queue_after_a_link(old, note, name, start_worker):
    old.enqueue(note.message("waiting"))
    old.enqueue(dramatiq.Message(f"{name}-reports", "report", ("a",), {}, {"pipe_target": note.message().asdict()}))
    start_worker("actors:old")
    eventually(lambda: old.get_queue_message_counts(name) == (0, 0, 2))
