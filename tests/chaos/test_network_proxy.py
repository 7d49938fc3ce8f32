"""
The proxy that cuts connections does what the tests of a silent network rely on.
"""

import socket
import sys
import time

import pytest

from tests.support.network import COMMIT, Network
from tests.support.workers import PATIENCE, eventually

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="packets are dropped by a socket option of Linux")


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE)
        yield listener


@pytest.fixture
def network(listener):
    with Network(f"postgresql://127.0.0.1:{listener.getsockname()[1]}/shop") as network:
        yield network


@pytest.fixture
def ends(network, listener):
    """The client's and the server's end of a connection."""
    with socket.create_connection(("127.0.0.1", network.port)) as client, listener.accept()[0] as server:
        eventually(lambda: network.connections)
        yield client, server


def heard(one, seconds=PATIENCE):
    one.settimeout(seconds)
    try:
        return one.recv(1000)
    except TimeoutError as error:
        if error.errno:  # the kernel has given up
            raise
        return None


def give_up_soon(one):
    one.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
        one.setsockopt(socket.IPPROTO_TCP, option, 1)


@pytest.mark.parametrize("way", ["both", "requests", "answers", "swallow"])
def test_what_a_cut_holds_arrives_after_healing(network, ends, way):
    client, server = ends
    network.cut(way)
    client.sendall(b"request")
    server.sendall(b"answer")
    client.shutdown(socket.SHUT_WR)
    held = {server: b"request", client: b"answer"}
    if passing := {"requests": client, "answers": server}.get(way):
        assert heard(passing) == held.pop(passing)
    assert [heard(one, 0.05) for one in held] == [None] * len(held)
    network.heal()
    assert {one: heard(one) for one in held} == held
    assert heard(server) == b""


@pytest.mark.slow
def test_keepalives_fail_on_both_sides_of_a_dark_connection(network, ends):
    network.cut("both")
    for one in ends:
        give_up_soon(one)
    for one in ends:
        with pytest.raises(TimeoutError):
            heard(one)


@pytest.mark.slow
def test_keepalives_are_answered_on_a_swallowed_connection(network, ends):
    network.cut("swallow")
    for one in ends:
        give_up_soon(one)
    assert (heard(ends[0], 3), heard(ends[1], 0.05)) == (None, None)


@pytest.mark.slow
def test_a_client_learns_after_healing_that_the_server_has_given_up(network, ends):
    client, server = ends
    network.cut("both")
    give_up_soon(server)
    with pytest.raises(TimeoutError):
        heard(server)
    network.heal()
    assert heard(client) == b""


def test_new_connections_hang_only_if_the_host_has_vanished(network, listener):
    network.cut("both")
    with pytest.raises(TimeoutError):
        socket.create_connection(("127.0.0.1", network.port), timeout=0.1)
    network.cut("both", new_connections=False)
    with socket.create_connection(("127.0.0.1", network.port)) as client, listener.accept()[0] as server:
        client.sendall(b"request")
        assert heard(server) == b"request"


@pytest.mark.parametrize("forward", [False, True])
def test_an_aimed_cut_waits_for_its_request(network, ends, forward):
    client, server = ends
    fired = network.cut_at(COMMIT, "both", forward=forward, after=b"UPDATE")
    for request in (b"COMMIT", b"UPDATE", b"READ COMMITTED"):
        client.sendall(request)
        assert heard(server) == request
    assert not fired.is_set()
    client.sendall(b"COMMIT")
    assert fired.wait(PATIENCE)
    assert heard(server) == b"COMMIT" if forward else heard(server, 0.05) is None


def test_a_prepared_statement_is_cut_when_it_is_run(network, ends):
    client, server = ends
    fired = network.cut_at(b"UPDATE", "both")
    client.sendall(b"P\0\0\0\x14_pg3_0\0UPDATE\0\0\0")
    assert heard(server)
    client.sendall(b"B\0\0\0\x12\0_pg3_0\0\0\0\0\0\0\0")
    assert fired.wait(PATIENCE)


def test_answers_can_be_delayed(network, ends):
    client, server = ends
    network.delay, began = 0.1, time.monotonic()
    server.sendall(b"answer")
    assert heard(client) == b"answer"
    assert time.monotonic() - began >= 0.1


def test_a_refusing_proxy_resets_its_connections_and_takes_new_ones_after_healing(network, listener, ends):
    network.refuse()
    for end in ends:
        with pytest.raises(ConnectionResetError):
            heard(end)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", network.port))
    network.heal()
    with socket.create_connection(("127.0.0.1", network.port)) as client, listener.accept()[0] as server:
        client.sendall(b"request")
        assert heard(server) == b"request"
