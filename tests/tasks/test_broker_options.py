"""
Each option of Kombu's and Dramatiq's brokers, of a queue and of a send is kept, refused, or without meaning here.

A release that adds one fails here until somebody has decided which.
"""

import inspect
import re
import time
import uuid
from datetime import timedelta
from fnmatch import fnmatch
from pathlib import Path

import amqp
import dramatiq
import kombu
import pytest
import sqlalchemy as sa
from celery import Celery, Task
from celery.app.amqp import AMQP
from dramatiq.brokers.rabbitmq import RabbitmqBroker
from dramatiq.brokers.redis import RedisBroker
from kombu.transport import redis as kombu_redis
from kombu.transport.base import RABBITMQ_QUEUE_ARGUMENTS

from sqlqueue import NotConfigured, OptionError, Queue
from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
from sqlqueue.testing import Clock
from tests.support.workers import eventually, jobs

pytestmark = pytest.mark.any_database


def parameters(*functions):
    found = [parameter for function in functions for parameter in inspect.signature(function).parameters.values()]
    return {one.name for one in found if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)} - {"self"}


def in_source(library, files, pattern):
    return {name for file in Path(library.__file__).parent.glob(files) for name in re.findall(pattern, file.read_text())}


def transport_options():
    read = r"""transport_opt\w+(?:\.get\(|\[)\s*['"]([\w-]+)"""
    files = ("connection.py", "transport/redis.py", "transport/pyamqp.py", "transport/SQS/*.py", "transport/virtual/*.py")
    named = {name for file in files for name in in_source(kombu, file, read)}
    return named | {*kombu_redis.SentinelChannel.from_transport_options} | parameters(amqp.Connection.__init__)


def send_options():
    functions = (Task.apply_async, Celery.send_task, AMQP.as_task_v2, kombu.Producer.publish, Celery().amqp.send_task_message)
    on_sqs = in_source(kombu, "transport/SQS/__init__.py", r"""['"](\w+)['"] in message\[['"]properties""")
    delays = in_source(kombu, "transport/SQS/__init__.py", r"""['"](delay_seconds|DelaySeconds)['"]""")
    return parameters(*functions) | {name for name, _ in amqp.Message.PROPERTIES} | on_sqs | delays


def dramatiq_options():
    signatures = parameters(RedisBroker.__init__, RabbitmqBroker.__init__, dramatiq.actor, dramatiq.Actor.send_with_options)
    read = in_source(dramatiq, "**/*.py", r"""options(?:\.get\(|\[)"(\w+)""")
    return signatures | read | in_source(dramatiq, "**/*.py", r"""getenv\w*\("(\w+)""")


SUBJECTS = {
    transport_options: {
        "kept": "priority_steps queue_order_strategy",
        "kept or refused by their entries, see REFUSED_ON_SQS": "predefined_queues sqs-creation-attributes",
        "they say how to connect": """
            authentication callback channel_max client-config client_* confirm_publish connect_* errback frame_* health_check_interval
            heartbeat interval_* is_secure locale login_* max_connections max_retries min_other_sentinels on_* password read_timeout
            reauth_check_interval retry_on_timeout sentinel_* socket_* ssl sts_* userid write_timeout""",
        "they are part of the broker's address, which the database and its tables replace": """
            global_keyprefix host master_name port predefined_exchanges queue_name_prefix region regioninfo virtual_host""",
        "they say how messages are encoded or fetched": """
            body_encoding fanout_* fetch_message_attributes polling_interval queue_tags sep sqs_base64_encoding supports_fanout
            wait_time_seconds""",
        "a lease brings back the tasks of a dead worker": "ack_emulation unacked_* visibility_timeout",
        "a send that reaches no queue raises": "deadletter_queue",
    },
    lambda: {name for name, _ in kombu.Queue.attrs} | {argument for argument, _ in RABBITMQ_QUEUE_ARGUMENTS.values()}: {
        "kept": "alias binding_arguments bindings exchange max_priority message_ttl name routing_key x-max-priority x-message-ttl",
        "kept or refused by their entries, see REFUSED": "consumer_arguments queue_arguments",
        "refused": "auto_delete exclusive expires max_length max_length_bytes no_ack x-expires x-max-length x-max-length-bytes",
        "nothing is declared, and all is durable": "durable no_declare",
    },
    send_options: {
        "kept": """
            DelaySeconds MessageDeduplicationId MessageGroupId connection content_* countdown declare delay_seconds eta exchange
            exchange_type expiration expires priority producer publisher queue retry retry_policy routing_key serializer
            soft_time_limit time_limit""",
        "kept by Celery, in the message": """
            add_to_parent args argsrepr body callbacks chain chord errbacks group_* headers ignore_result kwargs kwargsrepr link
            link_error message name now origin parent_id replaced_task_nesting result_cls retries root_id route_name router shadow
            stamped_headers task_id task_type timezone""",
        "kept in `request.properties`": """
            app_id application_headers cluster_id correlation_id message_attributes message_id reply_to timestamp type user_id""",
        "they say how a message travels, and all is durable": """
            compression confirm_timeout create_sent_event delivery_mode event_dispatcher timeout""",
        "a send that reaches no queue raises, and RabbitMQ itself refuses `immediate`": "immediate mandatory",
    },
    dramatiq_options: {
        "kept": "broker_priority delay eta max_age middleware priority queue_name",
        "kept by Dramatiq and its middleware": """
            actor_class actor_name args broker fn kwargs dramatiq_group_* dramatiq_prom_* group_completion_* *_backoff max_retries
            notify_shutdown on_* pipe_* requeue_timestamp result_ttl retries retry_when store_results throws time_limit traceback""",
        "refused": """
            client confirm_delivery dead_message_ttl dramatiq_dead_message_ttl heartbeat_timeout maintenance_chance max_priority
            namespace parameters url""",
        "they tune consumers, which the worker replaces": """
            dramatiq_*prefetch dramatiq_lua_max_stack dramatiq_restart_delay dramatiq_worker_timeout redis_message_id""",
    },
}


@pytest.mark.parametrize("names", SUBJECTS, ids=["transport", "queue", "send", "dramatiq"])
def test_each_option_is_in_exactly_one_class(names):
    patterns = " ".join(SUBJECTS[names].values()).split()
    assert len(names()) > 20
    assert sorted(name for name in names() if sum(fnmatch(name, pattern) for pattern in patterns) != 1) == []


REFUSED = [
    ({"expires": 60}, "x-expires.*message_ttl"),
    ({"max_length": 9}, "x-max-length.*queue.size"),
    ({"max_length_bytes": 9}, "x-max-length-bytes"),
    ({"auto_delete": True}, "auto_delete.*message_ttl"),
    ({"exclusive": True}, "message_ttl"),
    ({"no_ack": True}, "no_ack.*acks_late"),
    ({"consumer_arguments": {"x-priority": 5}}, "x-priority.*its own queue"),
    ({"queue_arguments": {"x-dead-letter-exchange": "dead"}}, "x-dead-letter-exchange.*on_failure"),
    ({"queue_arguments": {"x-single-active-consumer": True}}, "x-single-active-consumer.*ordered_by"),
    ({"queue_arguments": {"x-delivery-limit": 3}}, "x-delivery-limit.*max_attempts"),
    ({"queue_arguments": {"x-of-a-plugin": 1}}, "x-of-a-plugin.*queue.route"),
]
REFUSED_ON_SQS = [
    ({"predefined_queues": {"mail": {"backoff_policy": {1: 10}}}}, "backoff_policy.*retry_backoff"),
    ({"sqs-creation-attributes": {"RedrivePolicy": "{}"}}, "RedrivePolicy.*failed table"),
]


class TestRefusals:
    @pytest.mark.parametrize(("options", "words"), REFUSED)
    def test_a_queue_without_an_equivalent_stops_the_send_and_the_worker(self, app, queue, options, words):
        app.conf.task_queues = [kombu.Queue("mail", **options)]
        for use in (lambda: app.send_task("any", queue="mail"), app.WorkController):
            with pytest.raises(NotConfigured, match=f"the queue mail has .*{words}"):
                use()
        assert len(queue.find()) == 0

    @pytest.mark.parametrize(("options", "words"), REFUSED_ON_SQS)
    def test_so_does_a_policy_of_sqs(self, app, options, words):
        app.conf.broker_transport_options = options
        with pytest.raises(NotConfigured, match=words):
            app.send_task("any", queue="mail")

    def test_only_the_queues_in_the_database_are_checked_also_one_that_the_send_declares(self, make_app, queue):
        quorum = kombu.Queue("mail", durable=False, queue_arguments={"x-queue-type": "quorum", "x-quorum-initial-group-size": 3})
        app = make_app(broker_url="memory://", task_queues=[quorum, kombu.Queue("staying", max_length=9)])
        attach(app, queue, queues=["mail", "own"])
        for name in ("mail", "staying"):
            app.send_task("any", queue=name)
        with pytest.raises(NotConfigured, match="x-expires"):
            app.send_task("any", queue=kombu.Queue("own", expires=5))
        assert len(queue.find()) == 1

    def test_routes_that_only_rabbitmq_follows(self, app):
        app.conf.task_queues = [kombu.Queue("mail", kombu.Exchange("later", "x-delayed-message"), "mail")]
        with pytest.raises(NotConfigured, match=r"x-delayed-message.*countdown="):
            app.send_task("any", queue="mail", headers={"x-delay": 5000})
        with pytest.raises(NotConfigured, match="send the task to each queue"):
            app.send_task("any", queue="other", headers={"BCC": ["mail"]})
        app.send_task("any", queue="other", headers={"CC": "ann@example.com"})

    def test_an_order_strategy_of_the_application(self, app):
        app.conf.broker_transport_options = {"queue_order_strategy": "shop:Cycle"}
        with pytest.raises(NotConfigured, match="round_robin, priority, sorted"):
            app.WorkController()

    @pytest.mark.parametrize("value", ["soon", -1, float("nan")])
    def test_a_delay_that_is_no_duration(self, app, value):
        with pytest.raises(OptionError, match="DelaySeconds must be a number of seconds"):
            app.send_task("any", DelaySeconds=value)

    @pytest.mark.parametrize(("option", "words"), [("dead_message_ttl", "keep_failed"), ("namespace", "prefix"), ("url", "Queue connects")])
    def test_the_options_of_dramatiqs_brokers(self, option, words):
        with pytest.raises(OptionError, match=f"no option {option}.*{words}"):
            SqlQueueBroker(Queue(), **{option: 1})

    def test_dramatiqs_variable_for_dead_messages(self, monkeypatch):
        monkeypatch.setenv("dramatiq_dead_message_ttl", "1000")
        with pytest.raises(OptionError, match="keep_failed"):
            SqlQueueBroker(Queue())
        SqlQueueBroker(Queue(keep_failed=1))


@pytest.fixture
def note(app):
    def note(self, value, retries=0, **options):
        if self.request.retries < retries:
            raise self.retry(**options)
        task.ran.append(value)

    task = app.task(name="note", bind=True)(note)
    task.ran = []
    return task


class TestSQS:
    @pytest.mark.parametrize(
        ("options", "attributes"),
        [
            ({"DelaySeconds": 600}, {}),
            ({"delay_seconds": "600", "countdown": 5}, {}),
            ({"DelaySeconds": 5, "countdown": 600}, {}),
            ({}, {"DelaySeconds": "600"}),
        ],
    )
    def test_a_delay_is_the_jobs(self, app, queue, note, options, attributes):
        app.conf.broker_transport_options = {"sqs-creation-attributes": attributes}
        note.apply_async((1,), **options)
        Clock(queue).advance(590)
        assert not queue.drain()
        Clock(queue).advance(20)
        queue.drain().assert_all_done()
        assert note.ran == [1]

    @pytest.mark.every_database
    def test_a_group_runs_in_order_and_once(self, queue, note):
        def send(value, group, retries=0, name="mail.fifo"):
            options = {"MessageGroupId": group, "MessageDeduplicationId": f"id {value}", "DelaySeconds": 900}
            return note.apply_async((value, retries), {"countdown": 60}, queue=name, **options)

        results = [
            send(0, "ann", retries=1),
            send(1, "ann"),
            send(2, "ann"),
            send(2, "ann"),
            send(3, "bob"),
            send(0, "ann", name="pdf.fifo"),
        ]
        queue.drain()
        assert sorted(note.ran) == [0, 3]
        Clock(queue).advance(301)
        queue.drain()
        assert (note.ran[2:], [result.state for result in results[2:4]]) == ([0, 1, 2], ["SUCCESS", "REVOKED"])

    @pytest.mark.every_database
    @pytest.mark.parametrize("has_run", [False, True])
    def test_an_id_counts_for_five_minutes_whether_or_not_its_task_has_run(self, queue, note, has_run):
        for value, seconds in enumerate((290, 20, 0, 0)):
            note.apply_async((value,), queue="mail.fifo", MessageDeduplicationId="same")
            if has_run:
                queue.drain()
            Clock(queue).advance(seconds)
        queue.drain()
        assert note.ran == [0, 2]

    def test_a_fifo_queue_has_a_default_group_and_other_queues_have_tenants(self, queue, note, observer):
        note.apply_async((1,), queue="mail.fifo")
        note.apply_async((2,), queue="mail.fifo", MessageGroupId="ann", ordered_by="own")
        for _ in range(2):
            note.apply_async((3,), queue="mail", MessageGroupId="ann", MessageDeduplicationId="unused")
        found = [(row["ordered_by"], row["fair_key"]) for row in jobs(observer, queue)]
        assert found == [("mail.fifo/default", None), ("own", None), *[(None, "mail/0/ann")] * 2]


class TestTimeToLive:
    @pytest.fixture(autouse=True)
    def queues(self, app):
        app.conf.task_queues = [kombu.Queue("celery", message_ttl=60), kombu.Queue("raw", queue_arguments={"x-message-ttl": 60_000})]

    @pytest.mark.parametrize("options", [{}, {"queue": "raw"}, {"queue": "other", "expiration": 60}, {"expires": 1000}])
    @pytest.mark.parametrize(("waited", "state"), [(50, "SUCCESS"), (70, "REVOKED")])
    def test_it_counts_from_the_due_time(self, queue, note, options, waited, state):
        result = note.apply_async((1,), countdown=100, **options)
        Clock(queue).advance(100 + waited)
        queue.drain()
        assert result.state == state

    @pytest.mark.parametrize(
        ("sent", "retried", "waited", "state"),
        [({}, {}, 50, "SUCCESS"), ({}, {}, 70, "REVOKED"), ({}, {"queue": "other"}, 500, "SUCCESS"), ({"expires": 320}, {}, 50, "REVOKED")],
    )
    def test_it_begins_anew_at_a_retry_and_an_expiry_does_not(self, queue, note, sent, retried, waited, state):
        result = note.apply_async((1, 1), {"countdown": 300, **retried}, **sent)
        assert queue.drain().counts == {"retrying": 1}
        Clock(queue).advance(300 + waited)
        queue.drain()
        assert result.state == state

    def test_a_retry_from_the_failed_table_starts(self, queue, note):
        note.apply_async((1, 1), {"countdown": 300})
        Clock(queue).advance(timedelta(days=1))
        queue.drain()
        queue.failed.retry(all=True)
        queue.drain()
        Clock(queue).advance(301)
        queue.drain()
        assert note.ran == [1]

    @pytest.mark.integration
    @pytest.mark.databases("sqlite")
    def test_rabbitmq_too_drops_a_stale_task(self, make_app, rabbitmq):
        declared = kombu.Queue(uuid.uuid4().hex, message_ttl=0.2)
        app = make_app(broker_url=rabbitmq.url, broker_transport_options={"confirm_publish": True}, task_queues=[declared])
        with app.connection_for_write() as connection:
            app.send_task("any", queue=declared.name, connection=connection)
            eventually(lambda: not connection.default_channel.queue_declare(declared.name, passive=True).message_count)
            assert declared(connection.default_channel).get() is None


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"broker_url": "redis://unused"}, [0, 0, -3, -9]),
        ({"broker_url": "redis://unused", "broker_transport_options": {"priority_steps": list(range(10))}}, [0, -2, -5, -9]),
        ({}, [0, 2, 5, 20]),
        ({"task_queue_max_priority": 3}, [0, 2, 3, 3]),
    ],
)
def test_priorities_are_as_coarse_as_on_the_broker(make_app, queue, observer, settings, expected):
    attach(app := make_app(**settings), queue)
    for priority in (0, 2, 5, 20):
        app.send_task("any", priority=priority)
    assert [row["priority"] for row in jobs(observer, queue)] == expected


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("is_control", [False, True])
def test_dramatiqs_priorities_count_across_queues(queue, request, is_control):
    broker = RedisBroker(url=request.getfixturevalue("redis").url, namespace=uuid.uuid4().hex) if is_control else SqlQueueBroker(queue)
    ran = []

    def note(name):
        time.sleep(0.02)
        ran.append(name)

    for name, priority in (("bulk", 10), ("urgent", 0)):
        actor = dramatiq.actor(note, actor_name=name, queue_name=name, priority=priority, broker=broker)
        for _ in range(2 if is_control else 10):  # Dramatiq orders only what it has prefetched
            actor.send(name)
    worker = dramatiq.Worker(broker, worker_threads=1, worker_timeout=20)
    worker.start()
    if is_control:
        worker.pause()
        eventually(lambda: worker.work_queue.qsize() + len(ran) == 4)
        started = len(ran)
        worker.resume()
    eventually(lambda: len(ran) == (4 if is_control else 20))
    worker.stop()
    rest = ran[started:] if is_control else ran
    assert rest == sorted(rest, reverse=True)


class TestADatabaseBackend:
    @pytest.fixture
    def backed(self, make_app, queue, tmp_path):
        def make(**settings):
            attach(app := make_app(), queue)
            app.backend_cls = f"db+sqlite:///{tmp_path}/results.db"
            app.conf.update(result_backend_base_sleep_between_retries_ms=1, result_backend_max_sleep_between_retries_ms=1, **settings)
            return app

        return make

    def test_it_outlasts_an_outage(self, backed, queue, monkeypatch):
        app = backed()
        result = app.task(name="one")(lambda: 1).delay()
        failures = iter(range(30))
        connect = type(app.backend).ResultSession

        def flaky(*arguments, **options):
            if next(failures, None) is not None:
                raise sa.exc.OperationalError("", (), ConnectionError())
            return connect(*arguments, **options)

        monkeypatch.setattr(type(app.backend), "ResultSession", flaky)
        queue.drain().assert_all_done()
        assert result.get(timeout=1) == 1

    def test_a_setting_of_the_application_stays(self, backed):
        assert backed(result_backend_max_retries=2).backend.max_retries == 2
        assert not backed(result_backend_always_retry=False).backend.always_retry

    def test_a_backend_from_before_the_attachment_retries_too(self, make_app, queue, tmp_path):
        app = make_app()
        app.backend_cls = f"db+sqlite:///{tmp_path}/results.db"
        backend = app.backend
        attach(app, queue)
        assert backend.max_retries == 100
