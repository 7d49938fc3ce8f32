"""
Translates the connection arguments of other PostgreSQL drivers for libpq, which psycopg uses.
"""

import math
import os
import re
import socket
import ssl
import struct
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from enum import Enum
from itertools import cycle
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

from .base import CONNECT_TIMEOUT, Untranslatable, current_password

__all__ = ["OF_OTHER_CLIENTS", "for_libpq", "query_for_libpq"]

RENAMED = {
    "database": "dbname",
    "timeout": "connect_timeout",
    "ssl_context": "ssl",
    "startup_params": "server_settings",
}
SHARED = (
    "host",
    "hostaddr",
    "port",
    "dbname",
    "user",
    "password",
    "passfile",
    "service",
    "options",
    "application_name",
    "connect_timeout",
    "target_session_attrs",
    "krbsrvname",
    "gsslib",
    "gssencmode",
    "channel_binding",
    "require_auth",
    "requirepeer",
)
"""libpq's parameters that are kept from asyncpg and pg8000, beside those that begin with `ssl`."""
PSYCOPG_ONLY = ("autocommit", "context", "row_factory", "cursor_factory", "connection_factory", "async", "async_")
OF_OTHER_CLIENTS = ("pgbouncer", "connection_limit", "pool_timeout", "supa", "schema")
"""Options that hosting providers add to URLs for other libraries."""
SSL_MODES = {
    **dict.fromkeys(("true", "1", "required", "no-verify"), "require"),  # libpq itself reads ssl=true so
    **dict.fromkeys(("false", "0", "disabled"), "disable"),
    "preferred": "prefer",
    "verify-identity": "verify-full",
}
SSL_REQUEST = struct.pack("!ii", 8, 80877103)


def query_for_libpq(driver: str, query: Mapping[str, Any]) -> dict[str, Any]:
    """
    Translate a URL's query options for libpq.
    """
    options = {"sslmode" if re.fullmatch(r"(?i)ssl[-_]?mode", name) else name: value for name, value in query.items()}
    if driver in ("asyncpg", "pg8000"):
        options = _translate(driver, options)
    elif "ssl" in options:
        options.setdefault("sslmode", options.pop("ssl"))
    mode = options.get("sslmode")
    if isinstance(mode, str):
        mode = mode.lower().replace("_", "-")
        options["sslmode"] = SSL_MODES.get(mode, mode)
    if options.get("schema", "public") != "public":
        raise Untranslatable("schema is not an option of the driver: use Queue(schema=…) or --schema")
    return {name: value for name, value in options.items() if name not in OF_OTHER_CLIENTS}


@contextmanager
def for_libpq(driver: str, given: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """
    Yield a driver's connect arguments, translated for libpq. They may name a file that exists only inside the block.
    """
    if driver not in ("asyncpg", "pg8000"):
        arguments = {name: value for name, value in given.items() if name not in PSYCOPG_ONLY}
        renamed = {"dsn": "conninfo", "database": "dbname"}
        yield {renamed.get(name, name): value for name, value in arguments.items()}
        return
    arguments = _translate(driver, given)
    if given.get("servicefile") or given.get("sock"):
        raise Untranslatable("psycopg takes neither servicefile nor sock")
    for name in ("host", "port"):
        if isinstance(arguments.get(name), list | tuple):
            arguments[name] = ",".join(map(str, arguments[name]))
    if "password" in arguments:
        arguments["password"] = current_password(arguments["password"])
    context = arguments.pop("ssl", None)
    if context is None:
        yield arguments
        return
    with _like_context(context, arguments) as tls:
        try:
            yield arguments | tls
        except Exception as error:
            if "requires a valid client certificate" in str(error):
                raise Untranslatable(
                    "a client certificate cannot be read from an SSLContext, so name it in sslcert and sslkey"
                ) from error
            raise


def _translate(driver: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """
    Rename the arguments of asyncpg or pg8000. An SSLContext stays under the name `ssl`.
    """
    given = {RENAMED.get(name, name): value for name, value in given.items() if value is not None}
    in_dsn = _parse_dsn(given["dsn"]) if "dsn" in given else {}
    arguments = {name: value for name, value in (in_dsn | given).items() if name in SHARED or name.startswith("ssl")}
    settings = {name: value for name, value in in_dsn.items() if name not in arguments}
    settings.update(given.get("server_settings", {}))
    if "application_name" in settings:
        arguments["application_name"] = settings.pop("application_name")
    settings.pop("jit", None)  # it is always off on the queue's connections
    if settings:
        escaped = {name: re.sub(r"([\\\s])", r"\\\1", str(value)) for name, value in settings.items()}
        flags = [f"-c {name}={value}" for name, value in escaped.items()]
        arguments["options"] = " ".join([arguments.get("options", ""), *flags]).strip()
    if isinstance(arguments.get("connect_timeout"), float):
        arguments["connect_timeout"] = math.ceil(arguments["connect_timeout"])
    if "unix_sock" in given:
        arguments["host"], _, arguments["port"] = given["unix_sock"].rpartition("/.s.PGSQL.")
    if given.get("direct_tls"):
        arguments["sslnegotiation"] = "direct"
    match arguments.pop("ssl", None):
        case None:
            pass
        case True if driver == "asyncpg":
            arguments["ssl"] = ssl.create_default_context()
        case bool(is_on):  # pg8000's True does not verify
            arguments["sslmode"] = "require" if is_on else "disable"
        case str(mode) | Enum(name=mode):
            arguments["sslmode"] = {"true": "verify-full", "false": "disable"}.get(mode.lower(), mode.replace("_", "-"))
        case context:
            arguments["ssl"] = context
    return arguments


def _parse_dsn(dsn: str) -> dict[str, Any]:
    from psycopg import ProgrammingError
    from psycopg.conninfo import conninfo_to_dict

    address, _, query = dsn.partition("?")  # asyncpg allows server settings in the query, and libpq does not
    try:
        return {RENAMED.get(name, name): value for name, value in parse_qsl(query)} | conninfo_to_dict(address)
    except ProgrammingError:
        raise Untranslatable("libpq cannot parse its dsn") from None  # the error may quote the password


@contextmanager
def _like_context(context: ssl.SSLContext, arguments: Mapping[str, Any]) -> Iterator[dict[str, str]]:
    """
    Yield the TLS parameters with which libpq verifies a server as this SSLContext does.
    """
    tls = {"sslmode": "require", "gssencmode": "disable"}  # libpq would prefer GSSAPI to TLS, whatever sslmode says
    if context.minimum_version >= ssl.TLSVersion.TLSv1_3:
        tls["ssl_min_protocol_version"] = "TLSv1.3"
    if context.verify_mode == ssl.CERT_NONE:
        yield tls
        return
    if context.verify_flags & ssl.VERIFY_CRL_CHECK_LEAF:
        raise Untranslatable("revocation lists cannot be read from an SSLContext, so name them in sslcrl")
    with tempfile.TemporaryDirectory(prefix="sqlqueue-") as folder:
        file = Path(folder, "trusted.pem")
        file.write_text("".join(map(ssl.DER_cert_to_PEM_cert, _trusted(context, arguments))))
        yield tls | {"sslmode": "verify-full" if context.check_hostname else "verify-ca", "sslrootcert": str(file)}


def _trusted(context: ssl.SSLContext, arguments: Mapping[str, Any]) -> list[bytes]:
    """
    The certificates that an SSLContext trusts.

    It lists those of a `capath` only after a handshake has used them, and never a pinned certificate that is not a
    CA's. A handshake with the server reveals both.
    """
    try:
        listed = context.get_ca_certs(binary_form=True)
    except NotImplementedError:  # truststore, which asks the operating system
        raise Untranslatable("its SSLContext does not list the certificates that it trusts") from None
    if listed and len(listed) == context.cert_store_stats()["x509"]:
        return listed
    hosts = str(arguments.get("host") or os.environ.get("PGHOST", "localhost")).split(",")
    ports = str(arguments.get("port") or os.environ.get("PGPORT", "")).split(",")
    accepted = []
    failure = None
    for host, port in zip(hosts, cycle(ports)):
        if not host.startswith("/"):  # no TLS on a Unix socket
            try:
                accepted.append(_verified_certificate(context, host, int(port or 5432)))
            except OSError as error:
                failure = error
    if failure is not None and not accepted:
        raise failure
    return [*context.get_ca_certs(binary_form=True), *accepted]


def _verified_certificate(context: ssl.SSLContext, host: str, port: int) -> bytes:
    with socket.create_connection((host, port), CONNECT_TIMEOUT) as plain:
        plain.sendall(SSL_REQUEST)
        if plain.recv(1) != b"S":
            raise ConnectionError(f"{host} has declined TLS")
        with context.wrap_socket(plain, server_hostname=host) as encrypted:
            return encrypted.getpeercert(binary_form=True) or b""
