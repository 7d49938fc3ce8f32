"""
`--health-port` and `--metrics-port`: on which addresses they listen.
"""

import socket
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.support.cli import refused

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

either_option = pytest.mark.parametrize("option", ["--health-port", "--metrics-port"])


def can_bind(address, port=0):
    try:
        socket.create_server((address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET).close()
    except OSError:
        return False
    return True


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "address", "options"),
    [
        ("", "127.0.0.2", ""),
        ("127.0.0.1:", "127.0.0.1", ""),
        ("localhost:", "127.0.0.1", "--processes 2"),
        ("[::1]:", "::1", "--processes 1"),
    ],
)
def test_a_port_is_open_on_its_host_alone_and_a_bare_one_everywhere(host, given, address, options):
    if not (can_bind(address) and can_bind("127.0.0.2")):
        pytest.skip("this computer lacks the address")
    worker = host.work(f"--health-port {given}0 --metrics-port {given}0 {options}")
    for what, path in (("/ready", "/live"), ("metrics", "/metrics")):
        [port] = map(int, worker.await_log(rf"{what} are served on port (\d+)"))
        with closing(HTTPConnection(address, port)) as connection:
            connection.request("GET", path)
            assert connection.getresponse().status == 200
        assert can_bind("127.0.0.2", port) == bool(given)
    worker.await_workers(1)
    assert worker.stop() == 0


@either_option
@pytest.mark.parametrize(
    "text", ["", ":9000", "localhost", "localhost:", "::1:9000", "[::1]", "[]:80", "65536", "-1", "a b:80", "http://localhost:80"]
)
def test_a_malformed_address_is_refused_before_the_application_is_imported(option, text):
    assert refused(2, "work", "--app", "missing:queue", f"{option}={text}").startswith(f"{option} must be PORT or HOST:PORT")


@either_option
def test_an_address_that_cannot_be_bound_is_named(host, option):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        worker = host.work(f"{option} {address}")
        assert worker.wait() == 2
    assert f"{option} {address}: Address already in use" in worker.log


@either_option
def test_spaces_are_ignored_and_an_impossible_name_is_refused(host, option):
    worker = host.python("-m", "sqlqueue", "work", "--app", "tests.processes.celery_shop:queue", option, " a..b : 80\n")
    assert worker.wait() == 2
    assert f"{option} a..b:80: not a valid host name" in worker.log
