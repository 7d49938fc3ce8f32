"""
The addresses that `--health-port` and `--metrics-port` listen on.
"""

import re
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from sqlqueue._model.text.parsing import tidy
from sqlqueue.errors import OptionError

from .errors import WrongUsage

__all__ = ["Address", "binding", "parse_address"]

MAX_PORT = 65535
SYNTAX = r"(?:(?:\[ ?(?P<ipv6>[^\s\[\]]*:[^\s\[\]]*) ?\]|(?P<host>[\w.-]+)) ?: ?)?\+?0*(?P<port>\d{1,5})"


class Address(NamedTuple):
    host: str | None
    """None for all IPv4 interfaces."""
    port: int

    def __str__(self) -> str:
        if self.host is None:
            return str(self.port)
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def describe(self, bound_port: int) -> str:
        return f"port {bound_port}" if self.host is None else f"port {bound_port} of {self.host}"


def parse_address(text: str, name: str) -> Address:
    # An empty host is refused: in "$HOST:9000", an unset variable must not open the port to everybody.
    found = re.fullmatch(SYNTAX, tidy(text))
    if found is None or int(found["port"]) > MAX_PORT:
        examples = "as in 9000, 127.0.0.1:9000 or [::1]:9000"
        raise OptionError(f"{name} must be PORT or HOST:PORT with a port up to {MAX_PORT}, {examples}, got {text!r}")
    return Address(found["ipv6"] or found["host"], int(found["port"]))


@contextmanager
def binding(address: Address, option: str) -> Iterator[tuple[socket.AddressFamily, Any]]:
    """
    Yield the family and the socket address to bind, and turn a failure to resolve or bind it into one line.
    """
    try:
        found = socket.getaddrinfo(address.host or "0.0.0.0", address.port, type=socket.SOCK_STREAM)
        # IPv4 comes first, as `localhost` often has ::1 also where IPv6 is turned off.
        family, *_, socket_address = min(found, key=lambda entry: entry[0] != socket.AF_INET)
        yield family, socket_address
    except OSError as error:
        raise WrongUsage(f"{option} {address}: {error.strerror}") from None
    except UnicodeError:
        raise WrongUsage(f"{option} {address}: not a valid host name") from None
