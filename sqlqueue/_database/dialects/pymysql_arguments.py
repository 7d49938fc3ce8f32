"""
Translates the connection arguments of other MySQL drivers for PyMySQL.
"""

import re
import ssl
from collections.abc import Mapping
from typing import Any

from .base import Untranslatable, current_password

__all__ = ["for_pymysql", "query_for_pymysql"]

RENAMED = {
    "db": "database",
    "passwd": "password",
    "connection_timeout": "connect_timeout",
    "default_file": "read_default_file",
}
SHARED = (
    "host",
    "port",
    "unix_socket",
    "bind_address",
    "user",
    "password",
    "database",
    "charset",
    "collation",
    "sql_mode",
    "init_command",
    "connect_timeout",
    "read_timeout",
    "write_timeout",
    "max_allowed_packet",
    "read_default_file",
    "read_default_group",
    "program_name",
    "server_public_key",
    "ssl",
    "ssl_ca",
    "ssl_cert",
    "ssl_key",
    "ssl_key_password",
    "ssl_disabled",
    "ssl_verify_cert",
    "ssl_verify_identity",
)
TLS_OPTIONS = {"ca", "capath", "cert", "key", "password", "cipher", "check_hostname", "verify_mode"}
TLS_SWITCHES = ("sslmode", "sslaccept", "ssl", "tls", "usessl", "requiressl")
"""What other clients call the option, without case and separators. The first that a URL has counts."""
TLS_MODES = {
    spelling: mode
    for mode, spellings in {
        "DISABLED": "disabled disable",
        "PREFERRED": "preferred prefer false 0 no off",
        "REQUIRED": "required require skipverify acceptinvalidcerts rejectunauthorizedfalse",
        "VERIFY_CA": "verifyca",
        "VERIFY_IDENTITY": "verifyidentity verifyfull strict true 1 yes on rejectunauthorizedtrue",
    }.items()
    for spelling in spellings.split()
}


def query_for_pymysql(driver: str, query: Mapping[str, Any]) -> dict[str, Any]:
    """
    Translate a URL's query options for PyMySQL.
    """
    options = {name.replace("-", "_") if name.startswith("ssl-") else name: value for name, value in query.items()}
    options.pop("reconnect", None)  # for Ruby's driver; the queue always reconnects
    if driver in ("asyncmy", "aiomysql"):
        is_on = str(options.pop("ssl", "false")).lower() not in ("false", "0")
        wants_tls = is_on or options.keys() & {f"ssl_{name}" for name in TLS_OPTIONS}
        if wants_tls and not options.keys() & {"ssl_ca", "ssl_capath"}:
            options |= {f"ssl_{name}": path for name, path in _system_authorities().items()}
    switches = {_squeezed(name): str(options.pop(name)) for name in list(options) if _squeezed(name) in TLS_SWITCHES}
    switch = next((name for name in TLS_SWITCHES if switches.get(name)), None)
    return options if switch is None else _with_tls_mode(options, switch, switches[switch])


def _with_tls_mode(options: dict[str, Any], switch: str, value: str) -> dict[str, Any]:
    mode = TLS_MODES.get(_squeezed(value))
    if mode is None:
        raise Untranslatable(f"{switch} must be true, false or one of {', '.join(dict.fromkeys(TLS_MODES.values()))}")
    if mode == "PREFERRED":
        return options
    if mode == "DISABLED":
        return options | {"ssl_disabled": "true"}
    # With one of these PyMySQL would drop the CA, and with it the check of the host name.
    identity = _squeezed(str(options.pop("ssl_verify_identity", ""))) in ("true", "1")
    certificate = _squeezed(str(options.pop("ssl_verify_cert", ""))) in ("true", "1")
    if (mode != "REQUIRED" or identity or certificate) and not options.keys() & {"ssl_ca", "ssl_capath"}:
        options |= {f"ssl_{name}": path for name, path in _system_authorities().items()}
    return {"ssl_check_hostname": "true" if mode == "VERIFY_IDENTITY" or identity else "false"} | options


def _squeezed(text: str) -> str:
    return re.sub(r"[^a-z0-9]", "", text.lower())


def for_pymysql(driver: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """
    Translate a driver's connect arguments for PyMySQL.
    """
    if driver == "pymysql":
        return {name: value for name, value in given.items() if name not in ("autocommit", "cursorclass")}
    given = {RENAMED.get(name, name): value for name, value in given.items() if value is not None}
    mode = str(given.pop("ssl_mode", "")).upper()  # mysqlclient
    for name in given:
        if name not in SHARED and name.startswith(("ssl", "tls", "sock", "dsn", "option_files")):
            raise Untranslatable(f"PyMySQL has no argument like {name}")
    arguments = {name: given[name] for name in SHARED if name in given}
    if "password_creator" in given:
        arguments["password"] = current_password(given["password_creator"])
    if driver == "mariadbconnector" and given.get("ssl_verify_cert"):  # there it includes the host name
        arguments["ssl_verify_identity"] = True
    tls = arguments.pop("ssl", False)
    if isinstance(tls, ssl.SSLContext):
        return arguments | {"ssl": tls}
    if mode == "DISABLED":
        return arguments | {"ssl_disabled": True}
    if tls is False and mode in ("", "PREFERRED"):
        return arguments
    options = dict(tls) if isinstance(tls, Mapping) else {}
    return arguments | {"ssl": _tls_options(driver, options, mode, has_option_file="read_default_file" in given)}


def _tls_options(driver: str, options: dict[str, Any], mode: str, *, has_option_file: bool) -> dict[str, Any]:
    if "crl" in options or "crlpath" in options:
        raise Untranslatable("PyMySQL takes revocation lists only in an SSLContext")
    if mode:
        options |= {"verify_mode": mode.startswith("VERIFY"), "check_hostname": mode == "VERIFY_IDENTITY"}
    if options.get("verify_mode") is not None and str(options["verify_mode"]).lower() in ("0", "false", "no", "none"):
        options |= {"verify_mode": False, "check_hostname": False}
    elif not (options.get("ca") or options.get("capath")) and (mode or driver != "mysqldb"):
        # Without a CA these drivers trust the system's, and PyMySQL verifies nothing.
        if has_option_file:
            raise Untranslatable("its TLS settings are split between ssl and read_default_file")
        options |= _system_authorities()
    return options or {"check_hostname": False}  # PyMySQL ignores an empty one


def _system_authorities() -> dict[str, str]:
    paths = ssl.get_default_verify_paths()
    found = {name: path for name, path in (("ca", paths.cafile), ("capath", paths.capath)) if path}
    return found or {"capath": paths.openssl_capath}
