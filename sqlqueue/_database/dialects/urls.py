"""
Maps URLs and dialects to their `Database`, and rewrites URLs for the queue's own drivers.
"""

import os
import re
from importlib.util import find_spec
from pathlib import Path
from urllib.parse import quote

import sqlalchemy as sa
from sqlalchemy.engine import URL, Engine, make_url

from sqlqueue._database.schema import INNODB
from sqlqueue.errors import NotConfigured, OptionError

from .base import Database, Untranslatable
from .libpq_arguments import OF_OTHER_CLIENTS
from .mysql import MySQL
from .postgresql import PostgreSQL
from .sqlite import SQLite

__all__ = [
    "BROKER_SCHEME",
    "OFFLINE_URLS",
    "async_url",
    "broker_label",
    "consumer_url",
    "database_label",
    "database_of",
    "database_place",
    "has_server",
    "missing_file",
    "offline_name",
    "read_url",
    "url_of",
    "with_paths_from",
]

DATABASES: dict[str, Database] = {"postgresql": PostgreSQL(), "mysql": MySQL(), "mariadb": MySQL(), "sqlite": SQLite()}
BROKER_SCHEME = "sqlqueue+"
"""Turns a database URL into a broker URL for Celery."""
SCHEMES = {
    "postgres": "postgresql",
    "pgsql": "postgresql",
    "postgis": "postgresql",
    "mysql2": "mysql",
    "sqlite3": "sqlite",
}
ASYNC_DRIVERS = {
    "postgresql": ("psycopg", "asyncpg"),
    "sqlite": ("aiosqlite",),
    **dict.fromkeys(INNODB, ("asyncmy", "aiomysql")),
}
SEVERAL_HOSTS = re.compile(
    r"(?P<start>postgres[\w+]*://([^@/]*@)?)(?P<hosts>[\w.-]+:\d+(,[\w.-]+(:\d+)?)+)"
    r"(?P<path>/[^?@]*)?(\?(?P<query>.*))?"
)
FILE_OPTIONS = ("sslrootcert", "sslcert", "sslkey", "sslcrl", "passfile", "ssl_ca", "ssl_cert", "ssl_key")
OFFLINE_URLS = {name: f"{name}+{database.driver}://" for name, database in DATABASES.items()}
"""For DDL without a connection: the names that a user may give, and the dialect behind each."""


def database_of(dialect: sa.Dialect | type[sa.Dialect]) -> Database:
    """
    The database that a dialect speaks to.
    """
    return DATABASES[dialect.name]


def url_of(source: URL | sa.Engine) -> URL:
    return source if isinstance(source, URL) else source.url


def offline_name(source: URL | sa.Engine) -> str:
    """
    The backend name, such as `postgresql`, for rendering DDL without a connection.
    """
    return url_of(source).get_backend_name()


def has_server(url: URL) -> bool:
    """
    Whether a URL names a database server and not SQLite. It may be a database that sqlqueue does not support.
    """
    return url.get_backend_name() != "sqlite"


def database_label(connection: sa.Connection) -> str:
    """
    The server with its version, and the database, for display.
    """
    dialect = connection.dialect
    title = "MariaDB" if getattr(dialect, "is_mariadb", False) else database_of(dialect).title
    version = ".".join(str(part) for part in dialect.server_version_info or () if isinstance(part, int))
    place = database_place(connection.engine)
    return f"{title} {version}" + (f" ({place})" if place else "")


def database_place(source: URL | Engine) -> str | None:
    """
    The database's name and host, or the path of its file, for display. It has neither the user nor the password.
    """
    url = url_of(source)
    if not has_server(url) and url.database and not url.database.startswith("file:"):
        return str(Path(url.database).absolute())  # two workers may mean different files by the same relative path
    return f"{url.database} on {url.host}" if url.host else url.database


def broker_label(source: URL | Engine) -> str:
    """
    The database as a broker URL, for display. The query is left out, as it may hold a password too.
    """
    url = url_of(source)
    plain = url.set(drivername=url.get_backend_name(), query={})
    return BROKER_SCHEME + plain.render_as_string(hide_password=True)


def missing_file(source: URL | Engine) -> str | None:
    """
    The path of a SQLite database if the file does not exist. Connecting would create an empty one.
    """
    url = url_of(source)
    is_file = url.get_backend_name() == "sqlite" and url.database and not url.database.startswith((":memory:", "file:"))
    return os.path.abspath(str(url.database)) if is_file and not os.path.exists(str(url.database)) else None


def consumer_url(url: str | URL) -> URL:
    """
    The URL with the driver of the queue's own connections.

    Raises:
        OptionError: not a URL of a database that sqlqueue serves, or an in-memory SQLite, which no worker could share.
    """
    try:
        parsed = read_url(url)
    except sa.exc.ArgumentError as error:  # it may quote the port, which may be a part of the password
        if isinstance(error.__cause__, ValueError):
            raise OptionError("url: the port is not a number; check that the password is URL-encoded") from None
        raise OptionError(
            "url: this is not a database URL; use the form postgresql://user:password@host/database"
        ) from None
    scheme = parsed.get_backend_name().lower()
    backend = SCHEMES.get(scheme, scheme)
    if backend not in DATABASES:
        raise OptionError(f"url: {parsed.drivername} is not supported; use postgresql, mysql, mariadb or sqlite")
    try:
        query = DATABASES[backend].translated_query(parsed.drivername.partition("+")[2], parsed.query)
    except Untranslatable as reason:
        raise OptionError(f"url: {reason}") from None
    parsed = parsed.set(drivername=f"{backend}+{DATABASES[backend].driver}", query=query)
    if isinstance(query.get("password"), str):  # only in its usual place is it hidden when the URL is shown
        parsed = parsed.set(password=query["password"]).difference_update_query(["password"])
    if backend != "sqlite":
        return parsed
    file = parsed.database or ""
    if file in ("", ":memory:") or "mode=memory" in file or parsed.query.get("mode") == "memory":
        raise OptionError(
            "url: an in-memory SQLite database cannot be shared with a worker; name a file, as in sqlite:///queue.db"
        )
    # Absolute: the engine is made when it is first needed, and a daemon or a handler may have changed the folder by
    # then.
    return parsed if file.startswith("file:") else parsed.set(database=os.path.abspath(file))


def read_url(url: str | URL) -> URL:
    """
    Parse a URL, without the line break of a secrets file or the quotes that `docker run --env-file` keeps.
    """
    if isinstance(url, str):
        url = url.strip()
        url = url[1:-1] if url[:1] + url[-1:] in ('""', "''") else url
        url = _hosts_in_query(url.removeprefix(BROKER_SCHEME))
    return make_url(url)


def _hosts_in_query(url: str) -> str:
    """
    Move a list of hosts, as libpq and pydantic write it, to the query. SQLAlchemy would read it as one host and port.
    """
    found = SEVERAL_HOSTS.fullmatch(url)
    if found is None:
        return url
    options = [f"host={host}" for host in found["hosts"].split(",")]
    if found["query"]:
        options.append(found["query"])
    return f"{found['start']}{found['path'] or '/'}?{'&'.join(options)}"


def with_paths_from(directory: Path, text: str) -> URL:
    """
    Parse a URL whose relative paths start at this directory: that of a SQLite file, and those of certificates.

    Raises:
        OptionError: as `consumer_url`.
    """
    is_file = not has_server(consumer_url(text))
    url = read_url(text)
    file = url.database or ""
    if not is_file:
        paths = {name: directory / str(url.query[name]) for name in FILE_OPTIONS if name in url.query}
        # Not each value is a path: sslrootcert may be "system".
        return url.update_query_dict({name: str(path) for name, path in paths.items() if os.path.isfile(path)})
    if not file.startswith("file:"):
        return url.set(database=str(directory / file))
    path = file.removeprefix("file:")
    return url if path.startswith("/") else url.set(database=f"file:{quote(directory.as_posix())}/{path}")


def async_url(given: URL, url: URL) -> URL:
    """
    The URL with the async driver that it names, or with one that is installed.

    Args:
        given, url: as the application has written it, and what `consumer_url` makes of that.

    Raises:
        NotConfigured: no driver is installed, or it would not understand the URL's TLS options.
    """
    backend = url.get_backend_name()
    drivers: tuple[str, ...] = ASYNC_DRIVERS[backend]
    named = given.drivername.partition("+")[2]
    if named == "asyncpg" and _needs_libpq(given):
        drivers = ("psycopg",)
    elif named in drivers:
        drivers = (named,)
        if named == "asyncpg":
            url = url.set(query=given.query).difference_update_query(OF_OTHER_CLIENTS)
    if backend in INNODB and named != "asyncmy" and any(name.startswith("ssl") for name in url.query):
        raise NotConfigured(
            "async MySQL drivers read TLS options differently than PyMySQL: give the queue an AsyncEngine"
        )
    for driver in drivers:
        if find_spec(driver) is not None:
            return url.set(drivername=f"{backend}+{driver}")
    raise NotConfigured(f"async sessions need an async driver: pip install {drivers[0]}")


def _needs_libpq(url: URL) -> bool:
    """
    Whether a URL needs psycopg: asyncpg takes neither libpq's options nor a timeout from a URL, and never gets past an
    unresponsive first host.
    """
    hosts = ",".join(url.normalized_query.get("host", ()))
    options = [name for name in url.query if name != "ssl"]
    has_tls_option = any(name.startswith("ssl") for name in options)
    return "," in hosts or has_tls_option or any(name in ("timeout", "connect_timeout", "options") for name in options)
