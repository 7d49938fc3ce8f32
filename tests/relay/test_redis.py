import pytest

from sqlqueue.relay import RedisStreams
from tests.relay.support import closed_port, first_arrivals, message, send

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
        ("ACL SETUSER default -xadd", "ACL SETUSER default +xadd", "permissions"),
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


def test_a_forbidden_stream_fails_only_its_messages(redis):
    topic = redis.new_topic()
    redis.command("ACL", "SETUSER", "narrow", "on", ">dummy", f"~{topic}", "+@all")
    messages = [message("forbidden" if step == 2 else topic, b"%d" % step, "a") for step in range(5)]
    assert list(send(RedisStreams(f"redis://narrow:dummy@127.0.0.1:{redis.port}"), *messages).refused) == [messages[2]]
    assert first_arrivals(redis.read(topic)) == {"a": [0, 1, 3, 4]}


def test_maxlen_trims_the_stream(redis):
    topic = redis.new_topic()
    send(redis.destination(maxlen=10), *(message(topic) for _ in range(500)))
    assert 10 <= redis.count(topic) < 200
