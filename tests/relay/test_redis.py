import time
from contextlib import ExitStack, closing, contextmanager

import pytest

from sqlqueue.relay import Receipts, RedisStreams
from tests.support.brokers import PASSWORD, Redis, RedisNode, RedisWithTls
from tests.support.relay import closed_port, first_arrivals, message, send
from tests.support.workers import eventually

pytestmark = pytest.mark.integration


def test_an_entry_has_an_id_and_a_body_with_key_and_headers_beside_them(redis):
    topic = redis.new_topic()
    plain, full = message(topic), message(topic, b'{"id":7}', "a", {"body": "x"})
    send(redis.destination(), plain, full)
    assert [fields for _, fields in redis.command("XRANGE", topic, "-", "+")] == [
        {b"id": plain.id.encode(), b"body": b"1"},
        {b"id": full.id.encode(), b"body": b'{"id":7}', b"key": b"a", b"headers": b'{"body": "x"}'},
    ]


@pytest.mark.parametrize(
    ("begin", "end", "reason"),
    [
        ("REPLICAOF 127.0.0.1 {port}", "REPLICAOF NO ONE", "read only"),
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "maxmemory"),
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0", "replicas"),
    ],
)
def test_a_server_that_takes_no_writes_is_an_outage(redis, begin, end, reason):
    with closed_port() as port:
        redis.command(*begin.format(port=port).split())
        try:
            with pytest.raises(ConnectionError, match=reason) as outage:
                send(redis.destination(), message("t", b"private"))
        finally:
            redis.command(*end.split())
    assert "private" not in str(outage.value)


def user(redis, *rules, **options):
    redis.command("ACL", "SETUSER", "narrow", "reset", "on", ">dummy", "+@all", *rules)
    return RedisStreams(f"redis://narrow:dummy@127.0.0.1:{redis.port}", **options)


@pytest.mark.parametrize("command", ["multi", "exec", "xadd"])
def test_a_user_without_a_command_writes_nothing_and_the_log_names_it(redis, command):
    topic, receipts = redis.new_topic(), Receipts()
    with closing(user(redis, "~*", f"-{command}").connect()) as publisher:
        try:
            publisher.send([message(topic, b"private") for _ in range(3)], receipts)
            [reason] = set(receipts.postponed.values())
        except ConnectionError as outage:
            reason = str(outage)
    assert f"'{command}'" in reason
    assert "private" not in reason
    assert (redis.count(topic), receipts.refused, receipts.fail_after) == (0, {}, {})


def test_a_forbidden_stream_holds_up_only_its_keys_for_the_stated_time(redis):
    topic = redis.new_topic()
    before, forbidden, behind, other = messages = [message(topic, key="a"), message("x", key="a"), message(topic, key="a"), message(topic)]
    destination = user(redis, f"~{topic}", topic_wait=7)
    receipts = send(destination, *messages)
    assert (receipts.confirmed, list(receipts.postponed), receipts.refused) == ({before, other}, [forbidden], {})
    assert send(destination, forbidden, behind).fail_after == {forbidden: 7}
    assert redis.count(topic) == 2


def test_a_permission_that_is_taken_away_fails_nothing(redis):
    topic, destination = redis.new_topic(), user(redis, "~*")
    assert send(destination, message(topic)).confirmed
    user(redis, "~*", "-xadd")
    receipts = send(destination, message(topic))
    assert (len(receipts.postponed), receipts.fail_after) == (1, {})


def test_a_connection_that_the_server_has_closed_is_no_outage(redis):
    topic, receipts = redis.new_topic(), Receipts()
    with closing(user(redis, "~*").connect()) as publisher:
        for _ in range(2):
            publisher.send([message(topic)], receipts)
            assert redis.command("CLIENT", "KILL", "USER", "narrow") == 1
    assert len(receipts.confirmed) == redis.count(topic) == 2


@contextmanager
def cluster(redis, folder, size):
    with ExitStack() as running:
        nodes = [running.enter_context(RedisNode(redis.program, folder / str(number))) for number in range(size)]
        for number, node in enumerate(nodes):
            node.command("CLUSTER", "ADDSLOTSRANGE", number * 16384 // size, (number + 1) * 16384 // size - 1)
            node.command("CLUSTER", "MEET", "127.0.0.1", nodes[0].port, nodes[0].bus_port)
        eventually(lambda: all(b"cluster_state:ok" in node.command("CLUSTER", "INFO") for node in nodes))
        yield nodes


@pytest.mark.parametrize("size", [1, 2])
def test_in_cluster_mode_the_messages_of_two_streams_all_arrive_at_once(redis, tmp_path, size):
    messages = [message("ab"[step % 3 == 0], b"%d" % step, f"key {step % 2}") for step in range(200)]
    with cluster(redis, tmp_path, size) as nodes:
        assert send(nodes[0].destination(), *messages).confirmed == set(messages)
        for topic, node in (("a", nodes[-1]), ("b", nodes[0])):  # slots 15495 and 3300
            steps = {
                key: [message.json() for message in messages if (message.topic, message.key) == (topic, key)] for key in ("key 0", "key 1")
            }
            assert first_arrivals(node.read(topic)) == steps
            assert node.count(topic) == sum(map(len, steps.values()))


def test_a_stream_whose_slot_is_being_moved_waits_and_the_others_go_on(redis, tmp_path):
    moving, other = message("b"), message("a")
    with cluster(redis, tmp_path, 2) as (first, second):
        first.command("CLUSTER", "SETSLOT", 3300, "MIGRATING", second.command("CLUSTER", "MYID"))
        receipts = send(first.destination(), moving, other)
    assert (receipts.confirmed, list(receipts.postponed), receipts.fail_after) == ({other}, [moving], {})
    assert "ASK" in receipts.postponed[moving]


def test_tls_checks_the_certificate_and_the_host_name(redis, tmp_path):
    with RedisWithTls(redis.program, tmp_path) as server:
        url, trusting = f"rediss://:{PASSWORD}@127.0.0.1:{server.tls_port}", f"?ssl_ca_certs={tmp_path}/ca.pem"
        other_host = url.replace("127.0.0.1", "localhost")
        for refused in (url, other_host + trusting):
            with pytest.raises(Exception, match="CERTIFICATE_VERIFY_FAILED"):
                send(RedisStreams(refused), message("t"))
        for accepted in (url + trusting, f"{other_host}{trusting}&ssl_check_hostname=false", f"{other_host}?ssl_cert_reqs=none"):
            assert send(RedisStreams(accepted), message("t")).confirmed


def test_a_server_that_quotes_the_password_does_not_get_it_into_the_log(redis, tmp_path):
    server = Redis(redis.program, tmp_path)
    server.options = ("--rename-command", "AUTH", "", "--rename-command", "HELLO", "")
    with server, pytest.raises(ConnectionError, match="unknown command") as outage:
        send(server.destination(), message("t"))
    assert PASSWORD not in str(outage.value)


def test_maxlen_trims_the_stream(redis):
    topic = redis.new_topic()
    send(redis.destination(maxlen=10), *(message(topic) for _ in range(500)))
    assert 10 <= redis.count(topic) < 200


def test_a_new_connection_starts_the_wait_for_a_stream_anew(redis, monkeypatch):
    """The worker reconnects after an outage, in which nobody has asked for the stream."""
    allowed, forbidden, now = message(redis.new_topic()), message("forbidden"), [1000.0]
    destination = user(redis, f"~{allowed.topic}", topic_wait=60)
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    send(destination, allowed)
    with closing(destination.connect()) as publisher:
        for now[0] in (1000.0, 1030.0):
            publisher.send([forbidden], Receipts())
    now[0] = 1070.0
    assert send(destination, forbidden).fail_after == {forbidden: 60}
