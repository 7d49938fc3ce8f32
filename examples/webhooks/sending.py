"""
One signed request, as https://www.standardwebhooks.com specifies it. Nothing here knows of the queue.
"""

import base64
import hmac
import ipaddress
import os
import socket
import ssl
import time
from contextlib import closing, suppress
from datetime import UTC
from email.utils import parsedate_to_datetime
from http.client import HTTPConnection
from urllib.parse import urlsplit

TIMEOUT = 15
MAX_RETRY_AFTER = 6 * 3600
GLOBAL_UNICAST = ipaddress.ip_network("2000::/3")
NAT64 = ipaddress.ip_network("64:ff9b::/96")  # if your network translates another global prefix, check that one too
ISATAP = (b"\x00\x00\x5e\xfe", b"\x02\x00\x5e\xfe")


class ForbiddenAddress(Exception):
    """Customers choose their URLs, and must not reach your own network with them."""


def sign(secret: str, message_id: str, timestamp: int, body: str) -> str:
    key = base64.b64decode(secret.removeprefix("whsec_"))
    return "v1," + base64.b64encode(hmac.digest(key, f"{message_id}.{timestamp}.{body}".encode(), "sha256")).decode()


def post(url: str, secret: str, message_id: str, body: str) -> tuple[int, float]:
    """Returns the status, and the seconds of `Retry-After`. It follows no redirect, and does not read the answer's body."""
    parts, timestamp = urlsplit(url), int(time.time())  # of this attempt: receivers refuse old ones
    host = parts.hostname or ""
    headers = {
        "host": parts.netloc,
        "content-type": "application/json",
        "webhook-id": message_id,
        "webhook-timestamp": str(timestamp),
        "webhook-signature": sign(secret, message_id, timestamp, body),
    }
    with closing(HTTPConnection(host)) as connection:
        connection.sock = connect(host, parts.port or (443 if parts.scheme == "https" else 80))
        if parts.scheme == "https":
            connection.sock = ssl.create_default_context().wrap_socket(connection.sock, server_hostname=host)
        connection.request("POST", parts._replace(scheme="", netloc="", fragment="").geturl() or "/", body.encode(), headers)
        with connection.getresponse() as response:
            return response.status, retry_after(response.getheader("retry-after", ""))


def connect(host: str, port: int) -> socket.socket:
    """To an address that has been checked. A second lookup of the name could return another."""
    error: Exception = ForbiddenAddress(f"{host} has no public address")
    for *_, (ip, *_) in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        address = ipaddress.ip_address(ip)
        address = getattr(address, "ipv4_mapped", None) or address
        if is_public(str(address)) or (address.is_loopback and os.environ.get("ALLOW_LOOPBACK") == "yes"):
            try:
                return socket.create_connection((str(address), port), TIMEOUT)
            except OSError as failure:
                error = failure
    raise error


def is_public(ip: str) -> bool:
    """An IPv6 address may lead to the IPv4 address in it, which `is_global` does not always look at."""
    address = ipaddress.ip_address(ip)
    if isinstance(address, ipaddress.IPv4Address):
        return address.is_global and not address.is_multicast
    last_four_bytes = str(ipaddress.IPv4Address(address.packed[12:]))
    if address.ipv4_mapped or address in NAT64:
        return is_public(last_four_bytes)
    if address.packed[8:12] in ISATAP and not is_public(last_four_bytes):
        return False
    if address.sixtofour:
        return is_public(str(address.sixtofour))
    return address in GLOBAL_UNICAST and address.is_global and not address.teredo


def retry_after(header: str) -> float:
    """It holds seconds or a date. 0 if it is neither, or in the past."""
    seconds = 0.0
    with suppress(ValueError, OverflowError):
        if header.strip().isdecimal():
            seconds = float(header)
        else:
            date = parsedate_to_datetime(header)
            seconds = date.replace(tzinfo=date.tzinfo or UTC).timestamp() - time.time()
    return min(max(seconds, 0), MAX_RETRY_AFTER)
